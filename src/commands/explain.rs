//! `kitc explain`: describes error codes and invariants, and shows where the values at an address
//! come from.

mod guarantees;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use itertools::Itertools as _;
use kit_compiler::Compiled;
use kit_graph::{Explained, Graph, OriginKind, Population};

use crate::data_sources::AnswerOrigin;
use crate::input::arguments::InputArgs;
use crate::input::{Declared, Input};
use crate::output::formats::{column_width, json_line};
use crate::output::printable::printable;
use crate::{Console, Exit, Failure, codes};

/// Explain an error code, an invariant or a module, or where a value comes from
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc explain                            list all codes
  kitc explain KIT5002                    describe a code, with a wrong and a correct example
  kitc explain I21                        describe an invariant that `kitc simulate` checks
  kitc explain std/aws                    print a standard module, with all types and fields
  kitc explain managers.m1 cluster.kit    show the values of a member, and the lines that set them
  kitc explain machine_type cluster.kit   show a parameter and the values that depend on it
  kitc explain managers cluster.kit --set size=5")]
pub(crate) struct Explain {
    /// Code, such as KIT5002, an invariant, such as I21, a module, such as std/swarm, or an address
    /// in FILE; without it, all codes are listed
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
    let subject_text = printable(subject);
    let unknown = |why: String| Failure::new(codes::NOTHING_TO_EXPLAIN, why);
    if subject
        .strip_prefix(['I', 'i'])
        .is_some_and(|number| number.parse::<u32>().is_ok())
    {
        let names = guarantees::sections()
            .filter_map(|section| section.split(':').next())
            .join(", ");
        let failure = unknown(format!("unknown invariant {subject_text}"));
        return Err(failure.with_help(format!("the invariants are {names}")));
    }
    if subject.split('/').next() == Some("std") {
        let modules = kit_compiler::stdlib::MODULES
            .iter()
            .map(|module| module.path)
            .join(", ");
        let failure = unknown(format!("{subject_text} is no module"));
        return Err(failure.with_help(format!("the modules are {modules}")));
    }
    let digits = subject.chars().all(|character| character.is_ascii_digit());
    let is_code = digits
        || subject
            .get(..3)
            .is_some_and(|start| start.eq_ignore_ascii_case("KIT"));
    Err(if is_code {
        unknown(format!("unknown code {subject_text}")).with_help("`kitc explain` lists all codes")
    } else {
        unknown(format!("{subject_text} is not a code")).with_help(format!(
            "if it is an address, add its file: kitc explain {subject_text} FILE"
        ))
    })
}

fn values(address: &str, input: Input, console: &mut Console) -> Result<Exit, Failure> {
    let (Compiled { graph, .. }, origins) = input.compile_offline(console)?;
    let moves = graph.moves();
    let address = &moves.current(&moves.first(address));
    let graph = graph.as_written();
    let mut found = graph.explain(address);
    found.extend(of_the_group(&graph, address, &found));
    if found.is_empty() {
        // Outputs have a short name: `entry` is `outputs.entry`.
        found = graph.explain(&format!("outputs.{address}"));
    }
    let declared = input.declaration(address);
    if let Some(declared) = &declared {
        let location = format!("{}:{}:{}", declared.file, declared.line, declared.column);
        writeln!(
            console.out(),
            "{}  declared at {location}",
            printable(&declared.text)
        )?;
        found.extend(values_of(&graph, declared));
    }
    if found.is_empty() && declared.is_none() {
        let outputs = graph.outputs.keys().map(String::as_str);
        let known = resources_and_groups(&graph).chain(outputs).join(", ");
        return Err(Failure::new(
            codes::NOTHING_TO_EXPLAIN,
            format!("the file has no address {}", printable(address)),
        )
        .with_help(
            group_hint(&graph, address)
                .unwrap_or_else(|| format!("addresses begin with {known}, cluster or outputs")),
        ));
    }
    let lines: Vec<(String, String)> = found
        .iter()
        .map(|one| {
            (
                format!("{} = {}", one.address, json_line(&one.value)),
                why(one, &origins),
            )
        })
        .collect();
    let width = column_width(&lines);
    for (value, why) in lines {
        writeln!(
            console.out(),
            "{:width$}  {}",
            printable(&value),
            printable(&why)
        )?;
    }
    Ok(Exit::Success)
}

/// Returns a hint for an unknown address in a group. None if the address is not in a group.
fn group_hint(graph: &Graph, address: &str) -> Option<String> {
    let is_in = |name: &str| {
        address
            .strip_prefix(name)
            .is_some_and(|rest| rest.starts_with(['.', '[']))
    };
    let group = graph.groups.iter().find(|group| is_in(&group.name))?;
    let name = printable(&group.name);
    Some(match &group.population {
        Population::Members(members) if !members.is_empty() => {
            let ids = members
                .iter()
                .take(MAX_LISTED)
                .map(|member| &member.id)
                .join(", ");
            let more = if members.len() > MAX_LISTED {
                ", …"
            } else {
                ""
            };
            format!("`kitc explain {name}.ID FILE` shows all values of a member: {ids}{more}")
        }
        Population::Members(_) | Population::Count(0) => format!("{name} has no machines"),
        Population::Count(last) | Population::Range { max: last, .. } => {
            format!("the last machine of {name} is {name}.{last}")
        }
    })
}

/// Maximum number of members that a hint lists.
const MAX_LISTED: usize = 12;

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

/// Returns the values of the graph that come from a declaration.
fn values_of(graph: &Graph, declared: &Declared) -> Vec<Explained> {
    let comes_from = |one: &Explained| {
        one.origin
            .as_ref()
            .is_some_and(|origin| match &origin.kind {
                OriginKind::Param(name) => declared.is_param && *name == declared.name,
                _ => {
                    *origin.file == *declared.file
                        && (declared.line..=declared.last_line).contains(&origin.line)
                }
            })
    };
    let roots = resources_and_groups(graph).chain(["cluster", "outputs"]);
    roots
        .flat_map(|root| graph.explain(root))
        .filter(comes_from)
        .collect()
}

/// Returns the addresses of the resources, and then the names of the groups.
fn resources_and_groups(graph: &Graph) -> impl Iterator<Item = &str> {
    let resources = graph.resources.iter().map(|one| one.address.as_str());
    resources.chain(graph.groups.iter().map(|one| one.name.as_str()))
}

fn why(explained: &Explained, origins: &BTreeMap<String, AnswerOrigin>) -> String {
    let Some(origin) = &explained.origin else {
        return String::new();
    };
    let location = format!("{}:{}:{}", origin.file, origin.line, origin.column);
    match &origin.kind {
        OriginKind::Literal => format!("written at {location}"),
        OriginKind::Computed => format!("computed at {location}"),
        OriginKind::Default => format!("default at {location}"),
        OriginKind::Param(name) => format!("parameter {name}, set by {location}"),
        OriginKind::Lookup(key) => {
            let answered = origins
                .get(key)
                .map_or_else(String::new, |origins| match &origins.at {
                    Some(at) => format!(", answered by {} at {at}", origins.by),
                    None => format!(", answered by {}", origins.by),
                });
            format!("data source meta.{key} at {location}{answered}")
        }
    }
}
