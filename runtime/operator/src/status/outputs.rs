//! Outputs of a cluster, with the values of runtime fields.

use kit_graph::{Graph, Properties, Value};
use kit_model::{Address, Inventory};

use crate::Operator;

impl Operator {
    /// Returns the outputs of `graph`. A runtime field stays a reference if the provider has no
    /// value for it, or does not answer.
    pub async fn outputs(&self, graph: &Graph) -> Properties {
        let mut has_reference = false;
        graph
            .outputs
            .values()
            .for_each(|value| value.each_ref(&mut |_| has_reference = true));
        let mut inventory = Inventory::default();
        if has_reference {
            inventory = self.try_list(None).await.unwrap_or_default();
        }
        resolve_all(&graph.outputs, &inventory)
    }
}

fn resolve_all(fields: &Properties, inventory: &Inventory) -> Properties {
    fields
        .iter()
        .map(|(name, value)| (name.clone(), resolve(value, inventory)))
        .collect()
}

fn resolve(value: &Value, inventory: &Inventory) -> Value {
    match value {
        Value::Ref(field) if let Some(text) = runtime_field(field, inventory) => {
            Value::String(text)
        }
        Value::List(items) => {
            Value::List(items.iter().map(|item| resolve(item, inventory)).collect())
        }
        Value::Map(fields) => Value::Map(resolve_all(fields, inventory)),
        Value::Concat(parts) => {
            let texts = parts
                .iter()
                .map(|part| resolve(part, inventory).as_str().map(str::to_owned));
            texts
                .collect::<Option<String>>()
                .map_or_else(|| value.clone(), Value::String)
        }
        _ => value.clone(),
    }
}

/// Returns the value of a field such as `net.vpc.id`, `managers.m1.volume.id` or
/// `managers.m1.machine.public_ip`.
fn runtime_field(field: &str, inventory: &Inventory) -> Option<String> {
    let (owner, name) = field.rsplit_once('.')?;
    if let Some(resource) = inventory.resource(&owner.into()) {
        return (name == "id").then(|| resource.id.to_string());
    }
    let (member, part) = owner.rsplit_once('.')?;
    let member = Address::from(member);
    let machine = || inventory.running_machine_of(&member);
    match (part, name) {
        ("volume", "id") => Some(inventory.volume_of(&member)?.id.to_string()),
        ("machine", "id") => Some(machine()?.id.to_string()),
        ("machine", "public_ip") => Some(
            inventory
                .details
                .get(machine()?.id.as_str())?
                .public_ip?
                .to_string(),
        ),
        _ => None,
    }
}
