//! `kitc aws export`: a CloudFormation template that creates a cluster.

use std::cell::RefCell;
use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use itertools::Itertools as _;
use kit_aws::cloudformation::{
    FileParameter, ProgramSource, Stack, StackParameter, stack_parameters,
};
use kit_compiler::{Compiled, Inputs, Sources, Step};
use kit_lang::SourceId;
use kit_model::Generation;
use kit_system::stack::UNKNOWN_UID;

use super::cannot;
use crate::data_sources::DataSourceResolver;
use crate::input::Input;
use crate::output::findings::Findings;
use crate::{Console, Exit, Failure};

/// Maximum size of the template in a request to CloudFormation. A larger one must be in S3.
const MAX_BODY_BYTES: usize = 51_200;

/// Print a CloudFormation template that creates the cluster
#[derive(Args)]
#[command(after_help = "Examples:
  kitc aws export cluster.kit --kitc-url https://example.com/kitc -o stack.json
  kitc aws export cluster.kit --image-has-kitc -o stack.json

The stack creates the role, the network, the managers' volumes and the first manager, which creates
the rest. It asks for each parameter that sets only a number of workers, an instance type, a key
pair or an image. The values of the export are the defaults.")]
pub(crate) struct Export {
    #[command(flatten)]
    input: Input,

    /// URL at which you serve this kitc for the first manager; a release needs none
    #[arg(long, value_name = "URL")]
    kitc_url: Option<String>,

    /// Download no kitc, because the managers' image has this version
    #[arg(long, conflicts_with = "kitc_url")]
    image_has_kitc: bool,

    /// Read the image from this SSM parameter when the stack is created, such as
    /// /aws/service/debian/release/13/latest/amd64
    #[arg(long, value_name = "NAME")]
    image_parameter: Option<String>,

    /// Write to this file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl Export {
    /// Compiles the file, writes the template, and says what the stack asks for.
    pub(crate) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let (mut findings, mut resolver) = (
            Findings::default(),
            DataSourceResolver::for_file(&self.input.file),
        );
        let built = self
            .input
            .read(&mut findings)
            .and_then(|(root, mut inputs)| {
                let compiled =
                    findings.compile(root, &mut inputs, |lookups| resolver.answer(lookups))?;
                Some((compiled, root, inputs))
            });
        findings.show(console);
        let (compiled, root, inputs) = built.ok_or(Failure::Reported)?;
        let cluster = &compiled.graph.cluster;
        if cluster.provider.kind != kit_aws::PROVIDER {
            return Err(cannot(format!(
                "cluster {} runs on {}, which CloudFormation does not support",
                cluster.name, cluster.provider.kind
            )));
        }
        let account = kit_aws::Account::of(&cluster.name, &cluster.provider)?;
        let parameters = self.parameters(&compiled, &mut findings.sources, root, &inputs)?;
        let is_asked = |name: &String| parameters.iter().any(|it| it.name.as_ref() == Some(name));
        let recorded = compiled
            .parameters
            .iter()
            .filter(|it| it.source.is_some() || is_asked(&it.name));
        let graph = compiled.graph.with_parameters(
            recorded
                .map(|it| (it.name.clone(), it.value.clone()))
                .collect(),
        );
        let spec = kit_provider::Revision::of(&graph)?.spec;
        let first_manager = spec
            .seed()
            .and_then(|seed| {
                kit_planner::leader_request(
                    &UNKNOWN_UID.into(),
                    &spec,
                    &seed.address,
                    Generation(0),
                )
            })
            .ok_or_else(|| cannot("the cluster has no group of managers"))?;
        let source = match &self.kitc_url {
            Some(url) => ProgramSource::Url(url),
            None if self.image_has_kitc => ProgramSource::Image,
            None => ProgramSource::Release,
        };
        let program = account
            .program_of_stack(&first_manager.machine, source)
            .await
            .map_err(cannot)?;
        let stack = Stack {
            account: &account,
            graph: &graph,
            spec: &spec,
            first_manager: &first_manager,
            program: program.as_ref(),
            parameters: &parameters,
        };
        let template = stack.template().await.map_err(cannot)?;
        for warning in stack.warnings() {
            console.warn(&warning);
        }
        let mut text = format!("{template:#}\n");
        if text.len() > MAX_BODY_BYTES {
            text = format!("{template}\n");
        }
        console.write_output(self.output.as_deref(), text.as_bytes())?;

        let ids = template["Parameters"]
            .as_object()
            .into_iter()
            .flat_map(|it| it.keys())
            .join(", ");
        let fixed = compiled
            .parameters
            .iter()
            .map(|it| &it.name)
            .filter(|it| !is_asked(it))
            .join(", ");
        let sha256 = program
            .as_ref()
            .filter(|_| self.kitc_url.is_some())
            .map_or("", |it| it.sha256());
        for (what, values) in [
            ("The stack asks for", ids.as_str()),
            ("These parameters keep their values", &fixed),
            ("The URL must serve the kitc with this SHA-256", sha256),
        ] {
            if !values.is_empty() {
                writeln!(console.err(), "{what}: {values}")?;
            }
        }
        if text.len() > MAX_BODY_BYTES {
            console.warn(&format!("the template has {} bytes, and --template-body takes {MAX_BODY_BYTES}: upload it in the console, or to S3", text.len()));
        }
        Ok(Exit::Success)
    }

    /// Returns the parameters that the stack can ask for. `inputs` has the answers of data sources.
    fn parameters(
        &self,
        compiled: &Compiled,
        sources: &mut Sources,
        root: SourceId,
        inputs: &Inputs,
    ) -> Result<Vec<StackParameter>, Failure> {
        let schema = kit_compiler::parameter_schema(sources, root).unwrap_or_default();
        let of_file = Vec::from_iter(compiled.parameters.iter().map(|it| FileParameter {
            name: &it.name,
            value: &it.value,
            schema: &schema["properties"][&it.name],
        }));
        let sources = RefCell::new(sources);
        let compile = |values: &[(&str, &str)]| {
            let (mut sources, mut inputs) = (sources.borrow_mut(), inputs.clone());
            for (name, text) in values {
                inputs.set(&mut sources, &format!("{name}={text}")).ok()?;
            }
            match kit_compiler::compile(&mut sources, root, &inputs) {
                Step::Done(compiled) => Some(compiled.graph),
                Step::Need(_) | Step::Failed(_) => None,
            }
        };
        stack_parameters(
            &compiled.graph,
            &of_file,
            self.image_parameter.as_deref(),
            &compile,
        )
        .map_err(cannot)
    }
}
