//! `meta.terraform`: outputs of Terraform or OpenTofu, from a state file or from the result of
//! `terraform output -json`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use kit_model::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource, MetadataValue};
use serde::Deserialize;
use serde_json::Value as Json;

use super::{MAX_ANSWER_BYTES, argument, file};

/// Maximum size of a file. A state also has all resources.
const MAX_FILE_BYTES: usize = 128 << 20;

/// Data source for outputs. Paths are relative to `directory`.
#[derive(Debug)]
pub(crate) struct TerraformSource {
    pub(crate) directory: PathBuf,
}

#[derive(Deserialize)]
struct Output {
    value: Json,
    #[serde(default)]
    sensitive: bool,
}

/// State file since Terraform 0.12.
#[derive(Deserialize)]
struct State {
    version: u32,
    outputs: BTreeMap<String, Output>,
}

impl MetadataSource for TerraformSource {
    fn name(&self) -> &'static str {
        "terraform"
    }

    fn look_up(&self, question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
        let path = self.directory.join(argument(&question.arguments)?);
        let unreadable = |why: &str| {
            MetadataError::new(format!("cannot read `{}`: {why}", path.display())).with_help(
                "write the result of `terraform output -json` to a new file, and use its path",
            )
        };
        let text = file::read(&path, MAX_FILE_BYTES).map_err(|why| unreadable(&why.to_string()))?;
        // Otherwise a wrong path would turn optional outputs into `none`.
        let text = text.ok_or_else(|| unreadable("it does not exist"))?;
        let mut outputs = match serde_json::from_str(&text) {
            Ok(State {
                version: 4,
                outputs,
            }) => outputs,
            _ => serde_json::from_str(&text)
                .map_err(|_| unreadable("expected outputs or an unencrypted state"))?,
        };
        let name = question.path.rsplit('.').next().unwrap_or_default();
        // Names in expressions cannot have a hyphen.
        let with_hyphens = outputs
            .keys()
            .find(|key| key.replace('-', "_") == name)
            .cloned();
        let Some(Output { value, sensitive }) = outputs
            .remove(name)
            .or_else(|| outputs.remove(&with_hyphens?))
        else {
            let names = if outputs.is_empty() {
                "none".to_owned()
            } else {
                Vec::from_iter(outputs.into_keys()).join(", ")
            };
            return Ok(MetadataAnswer::absent(format!(
                "`{}` has no output `{name}`; it has {names}",
                path.display()
            )));
        };
        let json = value.to_string();
        if json.len() > MAX_ANSWER_BYTES {
            return Err(MetadataError::new(format!(
                "the output is larger than {MAX_ANSWER_BYTES} bytes"
            )));
        }
        let value = match value {
            Json::String(text) if sensitive => {
                MetadataValue::Secret(kit_graph::SecretText::new(text))
            }
            _ if sensitive => MetadataValue::Secret(kit_graph::SecretText::new(json)),
            _ => MetadataValue::Data(serde_json::from_str(&json).map_err(|_| {
                MetadataError::new(
                    "the output has a value that Kit does not support, such as a fraction",
                )
                .with_help("convert it in Terraform, with `tostring` or `jsonencode`")
            })?),
        };
        Ok(MetadataAnswer {
            value,
            by: format!("the outputs in {}", path.display()),
        })
    }
}
