//! `kitc test --conformance`: runs the conformance tests against the plugin of a file.

use std::io::Write as _;

use kit_plugin::conformance::Suite;
use kit_provider::Revision;
use kit_system::codes::{CANNOT_APPLY, PROVIDER_FAILED, PROVIDER_NOT_SERVED};

use crate::data_sources::DataSourceResolver;
use crate::input::Input;
use crate::output::printable::printable_line;
use crate::{Console, Exit, Failure, codes, plugins};

/// Runs the tests with `filter` in their names one at a time, and prints a line for each.
pub(super) async fn run(
    input: &Input,
    filter: &str,
    console: &mut Console,
) -> Result<Exit, Failure> {
    let mut promises = Suite::promises();
    promises.retain(|(name, _)| name.contains(&filter.replace(' ', "_")));
    if promises.is_empty() {
        let why = format!("no test has \"{}\" in its name", printable_line(filter));
        return Err(Failure::new(codes::NOTHING_THERE, why));
    }
    let suite = suite(input, console)?;
    clean(&suite).await?;
    let mut broken = 0;
    for promise in &promises {
        let name = promise.0.replace('_', " ");
        match suite.run(*promise).await {
            Ok(()) => writeln!(console.out(), "ok     {name}")?,
            Err(finding) => {
                broken += 1;
                let finding = finding.to_string();
                let finding = printable_line(&finding);
                writeln!(console.out(), "BROKEN {name}\n       {finding}")?;
            }
        }
        console.flush()?;
        clean(&suite).await?;
    }
    let passed = promises.len() - broken;
    writeln!(console.out(), "{passed} kept, {broken} broken")?;
    Ok(Exit::problem_if(broken > 0))
}

fn suite(input: &Input, console: &mut Console) -> Result<Suite, Failure> {
    let mut resolver = DataSourceResolver::for_file(&input.file);
    let compiled = input.built(&mut resolver, console)?;
    let cluster = &compiled.graph.cluster;
    if cluster.provider.plugin().is_none() {
        let why = format!(
            "expected a plugin as the provider, found {}",
            cluster.provider.kind
        );
        return Err(Failure::new(PROVIDER_NOT_SERVED, why));
    }
    plugins::add_secrets(&compiled.secrets);
    let spec = Revision::of(&compiled.graph)?.spec;
    let plugin = plugins::for_operator(&Suite::cluster_name(&spec), &cluster.provider)?;
    Suite::new(plugin, &spec).map_err(|error| Failure::new(CANNOT_APPLY, error))
}

/// Deletes the objects of the tests. The next test cannot run with them.
async fn clean(suite: &Suite) -> Result<(), Failure> {
    suite.clean().await.map_err(|error| {
        let why = format!("cannot list and delete the objects of the tests: {error}");
        Failure::new(PROVIDER_FAILED, why)
            .with_help("correct the plugin, and run this command again: it deletes them first")
    })
}
