//! `kitc aws import`: adopts existing EC2 resources into a cluster.

use std::io::Write as _;

use clap::Args;
use kit_model::Address;
use kit_provider::Revision;

use crate::cluster::ClusterArgs;
use crate::input::Input;
use crate::input::arguments::Expected;
use crate::output::confirm;
use crate::output::printable::printable;
use crate::{Console, Exit, Failure};

/// Adopt existing EC2 resources into a cluster
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc aws import cluster.kit net.vpc=vpc-0123 net.gateway=igw-0456 net.lan=subnet-0789
  kitc aws import cluster.kit managers.m1=vol-0abc     the volume of a member
  kitc aws import cluster.kit zookeeper.z1=i-0abc      a machine outside the Swarm, with its volume

The command shows the resources and prompts for confirmation. It changes only their tags; `kitc
apply FILE` then creates the rest of the cluster. `kitc destroy` keeps adopted networks and
volumes, and terminates adopted machines like all others.")]
pub(crate) struct Import {
    #[command(flatten)]
    input: Input,

    /// Resources to adopt: an address in the file and its EC2 ID
    #[arg(value_name = "ADDRESS=ID", required = true, value_parser = adoption)]
    resources: Vec<(Address, String)>,

    #[command(flatten)]
    cluster_args: ClusterArgs,

    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
}

/// Parses `ADDRESS=ID`.
pub(crate) fn adoption(text: &str) -> Result<(Address, String), Expected> {
    match text.split_once('=') {
        Some((address, id)) if !address.is_empty() && !id.is_empty() => {
            Ok((address.into(), id.to_owned()))
        }
        _ => Err(Expected("ADDRESS=ID, such as net.vpc=vpc-0123")),
    }
}

impl Import {
    /// Shows the resources, prompts and adopts them.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let graph = self
            .input
            .cluster_graph(&self.cluster_args, console)
            .await?;
        let cluster = &graph.cluster;
        let failure = |why: String| Failure::new(kit_system::codes::CANNOT_ADOPT, why);
        let provider = kit_aws::AwsProvider::of(&cluster.name, &cluster.provider);
        let provider = provider.map_err(|why| failure(format!("{}: {why}", cluster.name)))?;
        let spec = Revision::of(&graph)?.spec;
        let mut wanted = kit_aws::Adoptions::new();
        for (address, id) in self.resources {
            if let Some(other) = wanted.insert(address.first(&spec.moves), id.clone()) {
                return Err(failure(format!(
                    "{address} cannot be both {other} and {id}"
                )));
            }
        }
        let operator = self.cluster_args.create_operator(&graph).await?;
        let is_resource = |address: &Address| {
            spec.resources
                .iter()
                .any(|resource| resource.address == *address)
        };
        let of_machines: Vec<&Address> = wanted
            .keys()
            .filter(|address| !is_resource(address))
            .collect();

        // Managers terminate machines that the committed revision does not contain.
        if !of_machines.is_empty() && operator.is_formed().await? {
            let committed = Revision::of(&operator.committed_graph().await?.1)?.spec;
            if let Some(new) = of_machines
                .iter()
                .find(|address| !committed.contains(address))
            {
                let why = format!(
                    "the committed revision does not contain {new}, so the managers would terminate its machine"
                );
                let help =
                    "run `kitc apply FILE --no-wait` first; the managers then wait for the import";
                return Err(failure(why).with_help(help));
            }
        }
        let cluster_claim = operator.cluster_claim().await?;
        let uid = cluster_claim
            .as_ref()
            .map(|cluster_claim| &cluster_claim.uid);
        let found = provider
            .check_adoptions(uid, &spec, &wanted)
            .await
            .map_err(|error| failure(error.message))?;
        for (address, what) in &found {
            let line = format!("= {address:<16} adopt {}, {what}", wanted[address]);
            writeln!(console.out(), "  {}", printable(&line))?;
        }
        confirm::confirm(console, "Adopt these resources?", self.yes)?;
        let uid = operator.claim().await?.uid;
        provider
            .adopt(&uid, &spec, &wanted)
            .await
            .map_err(|error| failure(error.message))?;
        writeln!(
            console.out(),
            "cluster {} has adopted them; `kitc apply FILE` creates the rest",
            printable(&cluster.name)
        )?;
        Ok(Exit::Success)
    }
}
