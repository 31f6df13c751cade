//! Data source for CloudFormation stacks: their outputs and parameters.

use kit_graph::Value;
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery};

use crate::connection::Connection;
use crate::errors::Failure;
use crate::metadata::{argument, cannot, region_of};

/// CloudFormation's error code for an invalid request. A stack that does not exist has it, too.
const INVALID: &str = "ValidationError";

/// Answers a question below `meta.aws.stack`.
pub(crate) async fn look_up(
    path: &str,
    question: &MetadataQuery,
) -> Result<MetadataAnswer, MetadataError> {
    let (stack, name) = (argument(question, "stack")?, argument(question, "name")?);
    let region = &region_of(question).await?;
    let client = Connection::to(region).await.stacks;
    let by = format!("CloudFormation stack {stack} in {region}");
    let response = client.describe_stacks().stack_name(stack).send().await;
    let stacks = match response.map_err(Failure::from) {
        Ok(answer) => answer.stacks,
        Err(Failure::Answered { code, message, .. }) if code == INVALID => {
            return Ok(MetadataAnswer::absent(message));
        }
        Err(failure) => return Err(cannot(&format!("read stack {stack} in {region}"), failure)),
    };
    let Some(described) = stacks.into_iter().flatten().next() else {
        return Ok(MetadataAnswer::absent(format!(
            "no stack {stack} in {region}"
        )));
    };
    let found = match path {
        "output" => {
            let outputs = described.outputs.unwrap_or_default().into_iter();
            outputs
                .filter(|output| output.output_key() == Some(name))
                .find_map(|output| output.output_value)
        }
        "parameter" => {
            let parameters = described.parameters.unwrap_or_default().into_iter();
            let mut matching =
                parameters.filter(|parameter| parameter.parameter_key() == Some(name));
            // For a parameter of an SSM type, the resolved value is the one that the stack uses.
            matching.find_map(|parameter| parameter.resolved_value.or(parameter.parameter_value))
        }
        other => {
            return Err(MetadataError::new(format!(
                "unknown data source `stack.{other}`"
            )));
        }
    };
    Ok(match found {
        // CloudFormation masks a parameter that the template declares with `NoEcho`.
        Some(text) if !text.is_empty() && text.bytes().all(|byte| byte == b'*') => {
            MetadataAnswer::absent(format!(
                "{by} does not show its {path} {name}, because of `NoEcho`"
            ))
        }
        Some(text) => MetadataAnswer::data(Value::String(text), by),
        None => MetadataAnswer::absent(format!("{by} has no {path} {name}")),
    })
}
