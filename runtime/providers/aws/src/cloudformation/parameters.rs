//! `Parameters` of a template: numbers of workers, instance types, key pairs and images.
//!
//! The first manager has a graph, and no compiler. So a parameter of the file becomes one of the
//! template only if other values change nothing but such a field of the graph. Compilations with
//! other values show that.

use kit_graph::{Binding, Graph, Value as Field};
use serde::Serialize;
use serde_json::Value;

use super::template::logical_id;
use super::{Result, TemplateError};
use crate::machines::has_root_disk;

/// Number of smaller and of larger values of an `int` that a template offers.
const SPREAD: i64 = 50;

/// Values that represent any string: instance types that differ in all their parts, or else images.
const SAMPLES: [&[&str]; 2] = [
    &["t3.nano", "c6i.large", "m7g.16xlarge"],
    &["ami-00000000000000001", "ami-fffffffffffffffff"],
];

/// Compiles the file with other values for some parameters, by name. None after an error.
pub type Compile<'a> = &'a dyn Fn(&[(&str, &str)]) -> Option<Graph>;

/// Parameter of a file.
#[derive(Debug)]
pub struct FileParameter<'a> {
    pub name: &'a str,
    /// The value in the compiled graph.
    pub value: &'a Field,
    /// Its JSON Schema, for `description` and `enum`.
    pub schema: &'a Value,
}

/// Parameter of a template.
#[derive(Debug)]
pub struct StackParameter {
    /// Logical ID, such as `SshKey`.
    pub id: String,
    /// Its name in the file, which the graph must record. None for the answer of a data source.
    pub name: Option<String>,
    pub(super) definition: Definition,
    pub(super) binding: Binding,
    field: GroupField,
    /// The values that were compiled. Numbers are in ascending order.
    tested: Vec<String>,
}

/// Entry in `Parameters`.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Definition {
    r#type: &'static str,
    description: Option<String>,
    default: String,
    allowed_values: Option<Vec<String>>,
    allowed_pattern: Option<&'static str>,
}

/// Field of a group that a stack can choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GroupField {
    Count,
    Image,
    Key,
    Type,
}

/// Returns the parameters that a template of `graph` can ask for. With `ssm_name`, the managers' image
/// is the value of an SSM parameter, by default that one.
///
/// # Errors
/// With `ssm_name`, if the template cannot ask for the managers' image.
pub fn stack_parameters(
    graph: &Graph,
    of_file: &[FileParameter<'_>],
    ssm_name: Option<&str>,
    compile: Compile<'_>,
) -> Result<Vec<StackParameter>> {
    let mut parameters: Vec<StackParameter> = Vec::new();
    let candidates = of_file
        .iter()
        .filter_map(|it| StackParameter::of_file(graph, it, compile));
    for new in candidates.chain(StackParameter::of_image_lookup(graph)) {
        let overlaps = parameters.iter().any(|other| {
            new.binding
                .0
                .keys()
                .any(|place| other.binding.0.contains_key(place))
        });
        // The template has the name of the root device, which depends on the image.
        let is_fixed = new.sets_first_manager(graph, "image") && describes_root_disk(graph);
        parameters.push(new);
        if overlaps || is_fixed || !are_independent(graph, &parameters, compile) {
            parameters.pop();
        }
    }
    for parameter in &mut parameters {
        // A later `kitc apply` keeps the recorded value.
        let place = parameter
            .name
            .as_ref()
            .map(|name| (format!("/lookups/param/{name}"), 0));
        parameter.binding.0.extend(place);
    }
    if let Some(name) = ssm_name {
        let image = parameters.iter_mut().find(|it| {
            it.sets_first_manager(graph, "image") && it.definition.allowed_values.is_none()
        });
        image.ok_or(TemplateError::FixedImage)?.definition = Definition {
            r#type: "AWS::SSM::Parameter::Value<AWS::EC2::Image::Id>",
            description: Some("Name of the SSM parameter with the AMI of the machines.".to_owned()),
            default: name.to_owned(),
            ..Definition::default()
        };
    }
    Ok(parameters)
}

impl StackParameter {
    fn of_file(graph: &Graph, parameter: &FileParameter<'_>, compile: Compile<'_>) -> Option<Self> {
        let FileParameter {
            name,
            value,
            schema,
        } = *parameter;
        let compile = |text: &str| compile(&[(name, text)]);
        let (mut values, is_list): (Vec<String>, _) = match (schema["enum"].as_array(), value) {
            (Some(choices), _) => (choices.iter().map(plain).collect(), true),
            // A list, because the type `Number` also accepts fractions.
            (None, Field::Int(number)) => {
                let numbers = number.saturating_sub(SPREAD).max(0)..=number.saturating_add(SPREAD);
                (numbers.map(|number| number.to_string()).collect(), true)
            }
            (None, Field::String(_)) => {
                let samples = SAMPLES.iter().find(|it| compile(it[0]).is_some())?;
                (samples.iter().map(ToString::to_string).collect(), false)
            }
            _ => return None,
        };
        let default = plain(&serde_json::json!(value));
        // The nearest value is the least likely to have other effects.
        let at = values.iter().position(|it| *it == default).unwrap_or(0);
        let mut nearest =
            Vec::from_iter(values.iter().enumerate().filter(|(_, it)| **it != default));
        nearest.sort_by_key(|(index, _)| index.abs_diff(at));
        let (field, binding) = nearest.iter().take(4).find_map(|(_, text)| {
            let binding = Binding::between(graph, &compile(text)?, value);
            Some((GroupField::at(binding.0.keys())?, binding))
        })?;
        let count = values.len();
        values.retain(|text| is_same(compile(text), graph.with_value(&binding, text).ok()));
        if !values.contains(&default) && is_list || values.len() < if is_list { 2 } else { count } {
            return None;
        }
        let definition = Definition {
            r#type: match field {
                GroupField::Image => "AWS::EC2::Image::Id",
                GroupField::Key => "AWS::EC2::KeyPair::KeyName",
                GroupField::Count | GroupField::Type => "String",
            },
            description: schema["description"]
                .as_str()
                .and_then(|it| it.lines().next())
                .map(str::to_owned),
            default,
            allowed_values: is_list.then(|| values.clone()),
            allowed_pattern: (field == GroupField::Type && !is_list)
                .then_some("[a-z0-9-]+[.][a-z0-9-]+"),
        };
        Some(Self {
            id: logical_id(name),
            name: Some(name.to_owned()),
            definition,
            binding,
            field,
            tested: values,
        })
    }

    /// Returns the parameter `Image`, if the managers' image is the answer of a data source. A later
    /// `kitc apply` keeps that answer, but would undo a change of a literal.
    fn of_image_lookup(graph: &Graph) -> Option<Self> {
        let document = serde_json::json!(graph);
        let image = document
            .pointer(&place_of_first_manager(graph, "image")?)?
            .as_str()?;
        let binding = Binding::of_string(graph, image);
        let (answers, fields): (Vec<_>, Vec<_>) = binding
            .0
            .keys()
            .partition(|it| it.starts_with("/lookups/aws.image("));
        let field = GroupField::at(fields).filter(|_| !answers.is_empty())?;
        let definition = Definition {
            r#type: "AWS::EC2::Image::Id",
            description: Some("AMI of the machines, with the architecture of the default. Kit installs Docker if it has none.".to_owned()),
            default: image.to_owned(),
            ..Definition::default()
        };
        Some(Self {
            id: "Image".to_owned(),
            name: None,
            definition,
            binding,
            field,
            tested: Vec::new(),
        })
    }

    pub(super) fn is_instance_type(&self) -> bool {
        self.field == GroupField::Type
    }

    /// True if it sets this field of the first manager's machine.
    pub(super) fn sets_first_manager(&self, graph: &Graph, field: &str) -> bool {
        place_of_first_manager(graph, field)
            .is_some_and(|place| self.binding.0.contains_key(&place))
    }
}

impl GroupField {
    /// Returns the one field that all these JSON pointers into a graph name.
    fn at<'p>(places: impl IntoIterator<Item = &'p String>) -> Option<Self> {
        let mut fields =
            places
                .into_iter()
                .map(|place| match Vec::from_iter(place.split('/'))[..] {
                    ["", "groups", _, "count"] => Some(Self::Count),
                    ["", "groups", _, "machine", "properties", field]
                    | ["", "groups", _, "members", _, "machine", field] => match field {
                        "image" => Some(Self::Image),
                        "key" => Some(Self::Key),
                        "type" => Some(Self::Type),
                        _ => None,
                    },
                    _ => None,
                });
        let first = fields.next()??;
        fields.all(|field| field == Some(first)).then_some(first)
    }
}

/// True if the file accepts the parameters together, as far as the ends of their lists show: the
/// newest one at each end, with all others at each end. A rule may limit the sum of two groups.
fn are_independent(graph: &Graph, parameters: &[StackParameter], compile: Compile<'_>) -> bool {
    [(false, false), (false, true), (true, false), (true, true)]
        .into_iter()
        .all(|(others, newest)| {
            let (mut values, mut bound) = (Vec::new(), Some(graph.clone()));
            for (index, parameter) in parameters.iter().enumerate() {
                let takes_last = if index + 1 == parameters.len() {
                    newest
                } else {
                    others
                };
                let value = if takes_last {
                    parameter.tested.last()
                } else {
                    parameter.tested.first()
                };
                if let Some((name, value)) = parameter.name.as_deref().zip(value) {
                    values.push((name, value.as_str()));
                    bound =
                        bound.and_then(|graph| graph.with_value(&parameter.binding, value).ok());
                }
            }
            is_same(compile(&values), bound)
        })
}

fn is_same(compiled: Option<Graph>, bound: Option<Graph>) -> bool {
    compiled
        .zip(bound)
        .is_some_and(|(compiled, bound)| compiled.hash == bound.hash)
}

/// Returns the JSON pointer of a field of the first manager's machine: its own, or its group's.
fn place_of_first_manager(graph: &Graph, field: &str) -> Option<String> {
    let leader = graph.cluster.leader.as_ref()?;
    let index = graph.groups.iter().position(|it| it.name == *leader)?;
    Some(
        match graph.groups[index]
            .members()
            .first()?
            .machine
            .contains_key(field)
        {
            true => format!("/groups/{index}/members/0/machine/{field}"),
            false => format!("/groups/{index}/machine/properties/{field}"),
        },
    )
}

fn describes_root_disk(graph: &Graph) -> bool {
    let mut managers = graph
        .groups
        .iter()
        .filter(|it| Some(&it.name) == graph.cluster.leader.as_ref());
    managers.any(|group| group.all_properties().any(has_root_disk))
}

fn plain(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}
