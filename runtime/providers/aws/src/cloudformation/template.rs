//! The format of a template: its entries, and its intrinsic functions.

use std::collections::{BTreeMap, BTreeSet};

use aws_sdk_ec2::types::Tag;
use kit_graph::Value as Field;
use kit_system::stack::UNKNOWN_UID;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{Result, TemplateError};
use crate::references::referenced;

/// Parameters and resources by their logical IDs, which share one namespace.
#[derive(Default)]
pub(super) struct Template {
    pub(super) parameters: Map<String, Value>,
    pub(super) resources: BTreeMap<String, Resource>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Resource {
    r#type: &'static str,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    depends_on: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deletion_policy: Option<Retention>,
    #[serde(skip_serializing_if = "Option::is_none")]
    update_replace_policy: Option<Retention>,
    properties: Value,
}

#[derive(Serialize)]
enum Retention {
    Retain,
    RetainExceptOnCreate,
}

impl Template {
    pub(super) fn add_parameter(&mut self, id: &str, definition: Value) -> Result {
        self.check_free(id)?;
        self.parameters
            .insert(id.to_owned(), without_nulls(definition));
        Ok(())
    }

    /// Adds a resource. Properties that are null are left out.
    pub(super) fn add(
        &mut self,
        id: &str,
        kind: &'static str,
        properties: Value,
    ) -> Result<&mut Resource> {
        self.check_free(id)?;
        Ok(self.resources.entry(id.to_owned()).or_insert(Resource {
            r#type: kind,
            depends_on: BTreeSet::new(),
            deletion_policy: None,
            update_replace_policy: None,
            properties: without_nulls(properties),
        }))
    }

    pub(super) fn resource_ids(&self) -> BTreeSet<String> {
        self.resources.keys().cloned().collect()
    }

    fn check_free(&self, id: &str) -> Result {
        match self.parameters.contains_key(id) || self.resources.contains_key(id) {
            true => Err(TemplateError::NameTaken(id.to_owned())),
            false => Ok(()),
        }
    }
}

impl Resource {
    /// Creates it after these resources, and deletes it before them.
    pub(super) fn after(&mut self, ids: impl IntoIterator<Item = impl Into<String>>) -> &mut Self {
        // A reference has the same effect, and cfn-lint warns of both together.
        let ids = ids.into_iter().map(Into::<String>::into);
        self.depends_on
            .extend(ids.filter(|id| !refers_to(&self.properties, id)));
        self
    }

    /// Prevents that CloudFormation ever deletes it.
    pub(super) fn retain(&mut self) {
        self.deletion_policy = Some(Retention::Retain);
        self.update_replace_policy = Some(Retention::Retain);
    }

    /// Lets CloudFormation delete it only in the rollback of a failed creation.
    pub(super) fn retain_once_complete(&mut self) {
        self.deletion_policy = Some(Retention::RetainExceptOnCreate);
        self.update_replace_policy = Some(Retention::Retain);
    }
}

fn refers_to(value: &Value, id: &str) -> bool {
    match value {
        Value::Object(fields) => {
            value["Ref"] == id
                || value["Fn::GetAtt"][0] == id
                || fields.values().any(|field| refers_to(field, id))
        }
        Value::Array(items) => items.iter().any(|item| refers_to(item, id)),
        _ => false,
    }
}

fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .into_iter()
            .filter(|(_, field)| !field.is_null())
            .map(|(name, field)| (name, without_nulls(field)))
            .collect(),
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        other => other,
    }
}

/// Returns the logical ID of an address or a name, which may have only letters and digits.
pub(super) fn logical_id(address: &str) -> String {
    let mut id = String::new();
    for word in address.split(|letter: char| !letter.is_ascii_alphanumeric()) {
        let mut letters = word.chars();
        id.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        id.extend(letters);
    }
    id
}

pub(super) fn reference(id: &str) -> Value {
    json!({ "Ref": id })
}

pub(super) fn attribute(id: &str, name: &str) -> Value {
    json!({ "Fn::GetAtt": [id, name] })
}

pub(super) fn join(parts: impl Into<Value>) -> Value {
    json!({ "Fn::Join": ["", parts.into()] })
}

pub(super) fn split(separator: &str, text: Value) -> Value {
    json!({ "Fn::Split": [separator, text] })
}

/// Returns the ID in a field of the file: that of a declared resource, or a literal one.
pub(super) fn id_in(field: &Field) -> Value {
    match field {
        Field::Ref(address) => reference(&logical_id(referenced(address).as_str())),
        literal => json!(literal),
    }
}

/// Returns the cluster's ID: the UUID in the stack's ARN, which ends with `stack/NAME/UUID`.
pub(super) fn cluster_uid() -> Value {
    json!({ "Fn::Select": [2, split("/", reference("AWS::StackId"))] })
}

/// Converts tags, and replaces [`UNKNOWN_UID`] at the start of their values.
pub(super) fn tag_list(tags: &[Tag]) -> Value {
    let value = |text: &str| match text.strip_prefix(UNKNOWN_UID) {
        None => text.into(),
        Some("") => cluster_uid(),
        Some(rest) => join([cluster_uid(), rest.into()]),
    };
    tags.iter()
        .map(|tag| json!({ "Key": tag.key(), "Value": tag.value().map(value) }))
        .collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn logical_ids_are_letters_and_digits() {
        assert_eq!(super::logical_id("net.vpc"), "NetVpc");
        assert_eq!(super::logical_id("a.zones[\"eu-1\"].lan"), "AZonesEu1Lan");
    }
}
