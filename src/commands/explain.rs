//! `kitc explain`: describes error codes and invariants, and shows where the values at an address
//! come from.

mod declaration;
mod guarantees;

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use itertools::Itertools as _;
use kit_graph::{Explained, Graph, OriginKind, Population};
use kit_model::Kitc;

use self::declaration::Declaration;
use crate::input::Input;
use crate::input::arguments::InputArgs;
use crate::output::formats::json_line;
use crate::output::printable::printable;
use crate::{Console, Exit, Failure, codes};

/// Maximum width of the column of values. Longer ones do not move the second column.
const MAX_ALIGNED: usize = 60;

/// Explain an error code, an invariant or a module, or where a value comes from
#[derive(Args)]
#[command(after_help = "Examples:
  kitc explain                            list all codes
  kitc explain KIT5002                    describe a code, with a wrong and a correct example
  kitc explain I21                        describe an invariant that `kitc simulate` checks
  kitc explain std/aws                    print a standard module, with all types and fields
  kitc explain managers.m1 cluster.kit    show the values of a member, and the lines that set them
  kitc explain size cluster.kit           show a parameter, its value, and where it is used
  kitc explain managers cluster.kit --set size=5")]
pub(crate) struct Explain {
    /// Code, such as KIT5002, an invariant, such as I21, a module, such as std/swarm, or an address,
    /// a parameter or a `let` in FILE; without it, all codes are listed
    subject: Option<String>,

    /// File that contains the address
    #[arg(requires = "subject")]
    file: Option<PathBuf>,

    #[command(flatten)]
    input_args: InputArgs,
}

impl Explain {
    /// Prints the page of a code, the values at an address, or the list of all codes.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        if self.file.is_none() {
            self.input_args.check_unused()?;
        }
        match (self.subject, self.file) {
            (None, _) => list(console),
            (Some(code), None) => page(&code, console),
            (Some(address), Some(file)) => {
                values(&address, Input::new(file, self.input_args), console)
            }
        }
    }
}

fn list(console: &mut Console) -> Result<Exit, Failure> {
    for info in codes::all() {
        writeln!(console.out(), "{}  {}", info.code, info.title)?;
    }
    Ok(Exit::Success)
}

fn page(subject: &str, console: &mut Console) -> Result<Exit, Failure> {
    let number = format!("KIT{subject}");
    let named = |code: &str| code.eq_ignore_ascii_case(subject) || code == number;
    if let Some(info) = codes::all().find(|info| named(info.code)) {
        console
            .out()
            .write_all(info.page.trim_start_matches("# ").as_bytes())?;
        return Ok(Exit::Success);
    }
    if let Some(module) = kit_compiler::stdlib::module(subject) {
        console.out().write_all(module.text.as_bytes())?;
        return Ok(Exit::Success);
    }
    if let Some(section) = guarantees::section(subject) {
        let common = guarantees::common_assumptions();
        writeln!(
            console.out(),
            "{}\n\nAll invariants also assume:\n\n{common}",
            section.trim_end()
        )?;
        return Ok(Exit::Success);
    }
    let why = format!(
        "{} is no error code, invariant or module",
        printable(subject)
    );
    let modules = kit_compiler::stdlib::MODULES
        .iter()
        .map(|module| module.path)
        .join(", ");
    Err(
        Failure::new(codes::NOTHING_TO_EXPLAIN, why).with_help(format!(
            "`{}` lists the codes, and an address needs its file. The modules are {modules}",
            Kitc::Codes
        )),
    )
}

fn values(address: &str, input: Input, console: &mut Console) -> Result<Exit, Failure> {
    let declared = Declaration::find(address, &input.file);
    let compiled = input.compile_offline(console);
    if let Some(declared) = &declared {
        // The declaration also helps if the compilation lacks just this parameter.
        let parameters = compiled.as_ref().map(|it| it.parameters.as_slice());
        declared.write(parameters.unwrap_or_default(), console.out())?;
    }
    let graph = compiled?.graph;
    let moves = graph.moves();
    let address = &moves.current(&moves.first(address));
    let graph = graph.as_written();
    let mut found = graph.explain(address);
    found.extend(of_the_group(&graph, address, &found));
    if found.is_empty() {
        // Outputs have a short name: `entry` is `outputs.entry`.
        found = graph.explain(&format!("outputs.{address}"));
    }
    let resources = graph.resources.iter().map(|one| one.address.as_str());
    let mut roots = resources.chain(graph.groups.iter().map(|one| one.name.as_str()));
    if let Some(declared) = &declared {
        let taken = roots
            .chain(["cluster", "outputs"])
            .flat_map(|root| graph.explain(root))
            .filter(|one| one.origin.as_ref().is_some_and(|it| declared.is_origin(it)));
        found = taken
            .chain(found)
            .unique_by(|one| one.address.clone())
            .collect();
    } else if found.is_empty() {
        let known = roots.join(", ");
        let why = format!("the file has no address {}", printable(address));
        return Err(
            Failure::new(codes::NOTHING_TO_EXPLAIN, why).with_help(format!(
                "these addresses show all values: {known}, cluster, outputs"
            )),
        );
    }
    let value = |one: &Explained| format!("{} = {}", one.address, json_line(&one.value));
    let widths = found.iter().map(|one| value(one).chars().count());
    let width = widths
        .filter(|width| *width <= MAX_ALIGNED)
        .max()
        .unwrap_or(0);
    for one in &found {
        writeln!(
            console.out(),
            "{:width$}  {}",
            printable(&value(one)),
            printable(&why(one))
        )?;
    }
    Ok(Exit::Success)
}

/// Returns the values that a member or slot inherits from the `machine` of its group.
fn of_the_group(graph: &Graph, address: &str, own: &[Explained]) -> Vec<Explained> {
    // In a component, the name of a group begins with the address of the component.
    let found = graph
        .groups
        .iter()
        .find_map(|one| Some((one, address.strip_prefix(&one.name)?.strip_prefix('.')?)));
    let Some((group, id)) = found else {
        return Vec::new();
    };
    let id = id
        .strip_prefix("members[\"")
        .and_then(|id| id.strip_suffix("\"]"))
        .unwrap_or(id);
    let is_one = match &group.population {
        Population::Members(members) => members.iter().any(|member| member.id == id),
        Population::Count(count) | Population::Range { max: count, .. } => id
            .parse::<u32>()
            .is_ok_and(|slot| (1..=*count).contains(&slot)),
    };
    if !is_one {
        return Vec::new();
    }
    let of_group = graph
        .explain(&format!("{}.machine", group.name))
        .into_iter();
    of_group
        .map(|one| {
            let rest = one
                .address
                .strip_prefix(group.name.as_str())
                .unwrap_or_default()
                .to_owned();
            Explained {
                address: format!("{}.{id}{rest}", group.name),
                ..one
            }
        })
        .filter(|one| !own.iter().any(|own| own.address == one.address))
        .collect()
}

fn why(explained: &Explained) -> String {
    let Some(origin) = &explained.origin else {
        return String::new();
    };
    let location = format!("{}:{}:{}", origin.file, origin.line, origin.column);
    match &origin.kind {
        OriginKind::Literal => format!("written at {location}"),
        OriginKind::Computed => format!("computed at {location}"),
        OriginKind::Default => format!("default at {location}"),
        OriginKind::Param(name) => format!("parameter {name}, set by {location}"),
        OriginKind::Lookup(key) => format!("data source meta.{key} at {location}"),
    }
}
