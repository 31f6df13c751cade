//! `meta.env`: environment variables of kitc.

use kit_graph::SecretText;
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource, MetadataValue};

use crate::input::arguments::is_private_variable;

/// The environment of this process.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct EnvSource;

impl MetadataSource for EnvSource {
    fn name(&self) -> &'static str {
        "env"
    }

    fn look_up(&self, question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
        let name = &question.path;
        match std::env::var(name) {
            Ok(text) if is_private_variable(name) => Ok(MetadataAnswer {
                value: MetadataValue::Secret(SecretText::new(text)),
                by: "a variable for a parameter".to_owned(),
            }),
            Ok(text) => Ok(MetadataAnswer::text(text, "the environment")),
            Err(std::env::VarError::NotPresent) => Ok(MetadataAnswer::absent(format!(
                "the variable {name} is not set in the environment"
            ))),
            Err(std::env::VarError::NotUnicode(_)) => Err(MetadataError::new(format!(
                "the environment variable {name} is not valid UTF-8"
            ))),
        }
    }
}
