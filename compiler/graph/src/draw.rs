//! Diagrams of a graph for Graphviz and Mermaid.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::graph::{Graph, Group, Population};
use crate::value::Value;

/// Maximum number of members drawn per group. The rest is shown as a number.
const MAX_DRAWN_MEMBERS: usize = 24;

/// A box with an address and lines of text.
struct Node {
    address: String,
    lines: Vec<String>,
}

/// A group, drawn as a frame around its members.
struct Frame {
    address: String,
    title: String,
    nodes: Vec<Node>,
}

struct Drawing {
    title: String,
    nodes: Vec<Node>,
    frames: Vec<Frame>,
}

fn drawing(graph: &Graph) -> Drawing {
    let nodes = graph.resources.iter().map(|resource| Node {
        address: resource.address.clone(),
        lines: vec![resource.address.clone(), resource.kind.clone()],
    });
    let frames = graph
        .groups
        .iter()
        .map(|group| frame(group, graph.cluster.leader.as_deref()));
    Drawing {
        title: graph.cluster.name.clone(),
        nodes: nodes.collect(),
        frames: frames.collect(),
    }
}

/// The arrows, each from a dependent to its dependency.
fn edges(graph: &Graph) -> impl Iterator<Item = (&String, &String)> {
    let resources = graph
        .resources
        .iter()
        .map(|resource| (&resource.address, &resource.depends_on));
    let groups = graph
        .groups
        .iter()
        .map(|group| (&group.name, &group.depends_on));
    resources
        .chain(groups)
        .flat_map(|(from, dependencies)| dependencies.iter().map(move |to| (from, to)))
}

/// The component instance that contains a resource or group: the address without its last part.
fn instance(address: &str) -> &str {
    address
        .rsplit_once('.')
        .map_or("", |(instance, _)| instance)
}

/// Boxes and groups by component instance. The top level comes first.
fn by_instance(drawing: &Drawing) -> BTreeMap<&str, (Vec<&Node>, Vec<&Frame>)> {
    let mut all: BTreeMap<&str, (Vec<&Node>, Vec<&Frame>)> = BTreeMap::new();
    for node in &drawing.nodes {
        all.entry(instance(&node.address)).or_default().0.push(node);
    }
    for frame in &drawing.frames {
        all.entry(instance(&frame.address))
            .or_default()
            .1
            .push(frame);
    }
    all
}

fn frame(group: &Group, leader: Option<&str>) -> Frame {
    let leads = if leader == Some(group.name.as_str()) {
        ", leads"
    } else {
        ""
    };
    let mut nodes = Vec::new();
    let mut add = |name: &str, lines| {
        let address = format!("{}.{name}", group.name);
        nodes.push(Node { address, lines });
    };
    match &group.population {
        Population::Members(members) => {
            for member in members.iter().take(MAX_DRAWN_MEMBERS) {
                let mut lines = vec![member.id.clone()];
                lines.extend(member.ip.map(|ip| ip.to_string()));
                if let Some(volume) = &member.volume {
                    let size = volume.get("size").and_then(Value::as_str);
                    lines.push(
                        size.map_or_else(|| "volume".to_owned(), |size| format!("volume {size}")),
                    );
                }
                add(&member.id, lines);
            }
            if members.len() > MAX_DRAWN_MEMBERS {
                let rest = members.len() - MAX_DRAWN_MEMBERS;
                add("…", vec![format!("and {rest} more")]);
            }
        }
        Population::Count(1) => add("count", vec!["1 machine".to_owned()]),
        Population::Count(count) => add("count", vec![format!("{count} machines")]),
        Population::Range { min, max } => add("count", vec![format!("{min} to {max} machines")]),
    }
    Frame {
        address: group.name.clone(),
        title: format!("{} ({}{leads})", group.name, group.role.kind),
        nodes,
    }
}

/// Returns the graph in the DOT language of Graphviz.
#[must_use]
pub fn dot(graph: &Graph) -> String {
    let drawing = drawing(graph);
    let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
    let quoted = |text: &str| format!("\"{}\"", escaped(text));
    let cluster = |address: &str| quoted(&format!("cluster_{address}"));
    let mut out = String::new();
    // Writing to a String cannot fail.
    let _ = writeln!(out, "digraph {} {{", quoted(&drawing.title));
    out.push_str("  compound=true;\n  rankdir=LR;\n  node [shape=box, fontname=\"sans-serif\"];\n");
    let node = |out: &mut String, indent: &str, node: &Node| {
        let label: Vec<String> = node.lines.iter().map(|line| escaped(line)).collect();
        let _ = writeln!(
            out,
            "{indent}{} [label=\"{}\"];",
            quoted(&node.address),
            label.join("\\n")
        );
    };
    for (instance, (nodes, frames)) in by_instance(&drawing) {
        let indent = if instance.is_empty() { "  " } else { "    " };
        if !instance.is_empty() {
            let _ = writeln!(out, "  subgraph {} {{", cluster(instance));
            let _ = writeln!(out, "    label={};\n    style=dashed;", quoted(instance));
        }
        for one in nodes {
            node(&mut out, indent, one);
        }
        for frame in frames {
            let _ = writeln!(out, "{indent}subgraph {} {{", cluster(&frame.address));
            let _ = writeln!(out, "{indent}  label={};", quoted(&frame.title));
            if !instance.is_empty() {
                let _ = writeln!(out, "{indent}  style=solid;");
            }
            for one in &frame.nodes {
                node(&mut out, &format!("{indent}  "), one);
            }
            let _ = writeln!(out, "{indent}}}");
        }
        if !instance.is_empty() {
            out.push_str("  }\n");
        }
    }
    // Graphviz edges connect nodes, not clusters. The edge of a group starts at its first node and
    // is clipped at the frame.
    for (from, to) in edges(graph) {
        let mut attributes = Vec::new();
        let mut end = |address: &str, attribute: &str| -> Option<String> {
            let Some(frame) = drawing.frames.iter().find(|frame| frame.address == address) else {
                return Some(quoted(address));
            };
            attributes.push(format!("{attribute}={}", cluster(address)));
            frame.nodes.first().map(|node| quoted(&node.address))
        };
        let (Some(tail), Some(head)) = (end(from, "ltail"), end(to, "lhead")) else {
            continue;
        };
        let attributes = if attributes.is_empty() {
            String::new()
        } else {
            format!(" [{}]", attributes.join(", "))
        };
        let _ = writeln!(out, "  {tail} -> {head}{attributes};");
    }
    out.push_str("}\n");
    out
}

/// Returns the graph as a Mermaid flowchart.
#[must_use]
pub fn mermaid(graph: &Graph) -> String {
    let drawing = drawing(graph);
    let text = |text: &str| text.replace('"', "&quot;");
    let mut names: Vec<&str> = Vec::new();
    for frame in &drawing.frames {
        names.push(&frame.address);
        names.extend(frame.nodes.iter().map(|node| node.address.as_str()));
    }
    names.extend(drawing.nodes.iter().map(|node| node.address.as_str()));
    let instances = by_instance(&drawing);
    names.extend(
        instances
            .keys()
            .copied()
            .filter(|instance| !instance.is_empty()),
    );
    // Mermaid IDs allow only few characters, so use numbers.
    names.sort_unstable();
    let id = |address: &str| {
        names
            .binary_search(&address)
            .map_or_else(|_| "n".to_owned(), |index| format!("n{index}"))
    };
    let mut out = String::from("flowchart LR\n");
    let node = |out: &mut String, indent: &str, node: &Node| {
        let label: Vec<String> = node.lines.iter().map(|line| text(line)).collect();
        let _ = writeln!(
            out,
            "{indent}{}[\"{}\"]",
            id(&node.address),
            label.join("<br/>")
        );
    };
    for (instance, (nodes, frames)) in &instances {
        let indent = if instance.is_empty() { "  " } else { "    " };
        if !instance.is_empty() {
            let _ = writeln!(out, "  subgraph {}[\"{}\"]", id(instance), text(instance));
        }
        for one in nodes {
            node(&mut out, indent, one);
        }
        for frame in frames {
            let _ = writeln!(
                out,
                "{indent}subgraph {}[\"{}\"]",
                id(&frame.address),
                text(&frame.title)
            );
            for one in &frame.nodes {
                node(&mut out, &format!("{indent}  "), one);
            }
            let _ = writeln!(out, "{indent}end");
        }
        if !instance.is_empty() {
            out.push_str("  end\n");
        }
    }
    for (from, to) in edges(graph) {
        let _ = writeln!(out, "  {} --> {}", id(from), id(to));
    }
    out
}
