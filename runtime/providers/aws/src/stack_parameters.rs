//! `Parameters` of a CloudFormation template: the number of workers, instance types, key pairs and
//! the image.
//!
//! The template has a compiled graph. A parameter of the file becomes one of the template if other
//! values change only these fields of the graph. The first manager reads the values from its user
//! data and puts them there.

use kit_graph::{Binding, Graph, Value as Field};
use serde_json::{Value, json};

use crate::cloudformation::logical;

/// Number of larger values of an `int` that are compiled and allowed.
const LARGER: i64 = 50;

/// Parameter of a template.
#[derive(Debug, Clone)]
pub struct StackParameter {
    /// Logical ID, such as `SshKey`.
    pub(crate) id: String,
    /// Entry in `Parameters`.
    pub(crate) definition: Value,
    pub(crate) binding: Binding,
}

impl StackParameter {
    /// Returns the file's parameter `name`, or `None` if a template cannot ask for it.
    ///
    /// `graph` was compiled with `value`, and `compile` compiles the file with another one.
    /// `schema` is the parameter's JSON Schema. The graph of the template must record the
    /// parameter.
    #[must_use]
    pub fn of_file(
        graph: &Graph,
        name: &str,
        value: &Field,
        schema: &Value,
        compile: &dyn Fn(&str) -> Option<Graph>,
    ) -> Option<Self> {
        let choices = schema["enum"]
            .as_array()
            .map(|all| all.iter().map(plain).collect::<Vec<_>>());
        let others = match (&choices, value) {
            (Some(choices), _) => choices.clone(),
            (None, Field::Int(number)) => vec![
                number.checked_add(1)?.to_string(),
                number.checked_sub(1)?.to_string(),
            ],
            (None, Field::String(_)) => vec!["t3.nano".to_owned(), "t3.micro".to_owned()],
            _ => return None,
        };
        let differs = |text: &String| {
            Some((
                text.clone(),
                compile(text).filter(|other| other.hash != graph.hash)?,
            ))
        };
        let (text, other) = others.iter().find_map(differs)?;
        let mut binding = Binding::between(graph, &other, value);
        let is_exact = |text: &String| {
            compile(text).is_some_and(|real| {
                graph
                    .with_value(&binding, text)
                    .is_ok_and(|it| it.hash == real.hash)
            })
        };
        let field = field_of(graph, binding.0.keys()).filter(|_| is_exact(&text))?;
        let mut definition = json!({ "Type": "String", "Default": value });
        match (choices, value.as_int(), field) {
            (Some(choices), ..) => {
                definition["AllowedValues"] = choices.into_iter().filter(is_exact).collect()
            }
            // A list, because the type `Number` also accepts fractions.
            (None, Some(number), _) => {
                let numbers = number.saturating_sub(LARGER).max(0)..=number.saturating_add(LARGER);
                definition["AllowedValues"] = numbers
                    .map(|number| number.to_string())
                    .filter(is_exact)
                    .collect();
            }
            (None, None, "key") => definition["Type"] = "AWS::EC2::KeyPair::KeyName".into(),
            (None, None, "type") => definition["AllowedPattern"] = "[a-z0-9-]+[.][a-z0-9-]+".into(),
            // The parameter `Image` has it.
            _ => return None,
        }
        definition["Default"] = plain(&definition["Default"]).into();
        if let Some(description) = schema["description"].as_str() {
            definition["Description"] = description.lines().next().into();
        }
        binding.0.insert(format!("/lookups/param/{name}"), 0);
        Some(Self {
            id: logical(name),
            definition,
            binding,
        })
    }

    /// Returns the parameter `Image` for all machines with the managers' image. With `ssm`, it is
    /// the name of an SSM parameter with that default.
    #[must_use]
    pub fn of_image(graph: &Graph, ssm: Option<&str>) -> Option<Self> {
        let image = graph
            .group(graph.cluster.leader.as_ref()?)?
            .machine
            .properties
            .get("image")?
            .as_str()?;
        let binding = Binding::of_string(graph, image);
        field_of(
            graph,
            binding
                .0
                .keys()
                .filter(|pointer| !pointer.starts_with("/lookups/")),
        )?;
        let definition = match ssm {
            Some(name) => {
                json!({ "Type": "AWS::SSM::Parameter::Value<AWS::EC2::Image::Id>", "Default": name })
            }
            None => json!({ "Type": "AWS::EC2::Image::Id", "Default": image }),
        };
        Some(Self {
            id: "Image".to_owned(),
            definition,
            binding,
        })
    }

    /// True if a template cannot have both, because they have the same name or set the same field.
    #[must_use]
    pub fn conflicts_with(&self, other: &Self) -> bool {
        self.id == other.id
            || self
                .binding
                .0
                .keys()
                .any(|pointer| other.binding.0.contains_key(pointer))
    }

    pub(crate) fn reference(&self) -> Value {
        json!({ "Ref": self.id })
    }
}

fn plain(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Returns the one field of groups that all pointers name, if a stack can choose it.
fn field_of<'p>(graph: &Graph, pointers: impl Iterator<Item = &'p String>) -> Option<&'p str> {
    let mut fields = pointers.map(|pointer| match pointer.split('/').collect::<Vec<_>>()[..] {
        ["", "groups", _, field @ "count"] => Some(field),
        [
            "",
            "groups",
            number,
            "machine",
            "properties",
            field @ ("image" | "key" | "type"),
        ] => {
            // The first manager's tags have the hash of the defaults, so another value replaces it
            // once. An only manager would need an outage.
            let group = graph.groups.get(number.parse::<usize>().ok()?)?;
            (graph.cluster.leader.as_ref() != Some(&group.name) || group.count() > 1)
                .then_some(field)
        }
        _ => None,
    });
    let first = fields.next()??;
    fields.all(|field| field == Some(first)).then_some(first)
}
