//! `kitc aws iam`: IAM policies for a cluster on EC2, and its managers' role.

use std::io::Write as _;

use clap::{Args, ValueEnum};

use super::cannot;
use crate::input::Input;
use crate::{Console, Exit, Failure};

/// Print the IAM policies that a cluster on EC2 needs, or create its managers' role
#[derive(Args)]
#[command(after_help = "Examples:
  kitc aws iam cluster.kit                                  policy for apply and destroy
  kitc aws iam cluster.kit --of administrator               policy for `kitc aws iam --apply`
  kitc aws iam cluster.kit --of managers                    policy of the managers' role
  kitc aws iam cluster.kit --apply                          create or update the managers' role

Set up IAM once, as an administrator: `kitc aws iam FILE --apply`. After that, operators need no
permission to change IAM. Run it again if the file has other instance types. The administrator's
policy is as strong as full access to the account, unless the file names a permissions boundary:
aws.Provider { permissions_boundary = \"arn:aws:iam::ACCOUNT:policy/NAME\" }.")]
pub(crate) struct Iam {
    #[command(flatten)]
    input: Input,

    /// Policy to print: operator, administrator or managers
    #[arg(
        long,
        value_name = "WHO",
        value_enum,
        default_value_t,
        hide_possible_values = true
    )]
    of: Principal,

    /// Create the managers' role and instance profile, or add missing permissions
    #[arg(long, conflicts_with = "of")]
    apply: bool,
}

/// Holder of a policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Principal {
    /// A user who applies, commits and destroys
    #[default]
    Operator,
    /// A user who creates the managers' role
    Administrator,
    /// The managers' machines
    Managers,
}

impl Iam {
    /// Compiles the file, and prints the policy or creates the role.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let graph = self.input.graph(console)?;
        let kind = &graph.cluster.provider.kind;
        if kind != kit_aws::PROVIDER {
            return Err(cannot(format!(
                "cluster {} runs on {kind}, which has no IAM",
                graph.cluster.name
            )));
        }
        let spec = kit_provider::Revision::of(&graph)?.spec;
        if self.apply {
            let line = apply(&spec).await?;
            writeln!(console.out(), "{line}")?;
            return Ok(Exit::Success);
        }
        let policy = match self.of {
            Principal::Operator => kit_aws::of_operator(&graph),
            Principal::Administrator => kit_aws::of_administrator(&spec, &graph.lookups),
            Principal::Managers => kit_aws::of_managers(&spec),
        };
        writeln!(console.out(), "{policy:#}")?;
        Ok(Exit::Success)
    }
}

/// Creates the managers' role and instance profile if they are missing, and adds missing
/// permissions.
async fn apply(spec: &kit_model::Spec) -> Result<String, Failure> {
    use kit_provider::{Cloud as _, CloudProvider};

    let account = kit_aws::Account::of(&spec.cluster, &spec.provider)?;
    let provider = CloudProvider::for_operator(&spec.cluster, account.clone()).provider;
    let uid = kit_system::random::random_uid().map_err(cannot)?;
    if provider
        .cluster_claim(&spec.cluster)
        .await
        .map_err(cannot)?
        .is_none()
    {
        provider
            .claim_cluster(&spec.cluster, uid)
            .await
            .map_err(cannot)?;
    }
    account.finish_claim(spec, None).await.map_err(cannot)?;
    Ok(format!(
        "the managers of {} have an IAM role with all permissions that they need",
        spec.cluster
    ))
}
