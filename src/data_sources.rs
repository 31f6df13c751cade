//! Data sources that kitc can query from the machine it runs on.
//!
//! - A query changes nothing. Its time and the size of its answer are limited.
//! - A missing value is an answer; a failed query is an error.
//! - Errors never contain answers, because an answer may be a secret.

mod env;
mod file;
mod http;
mod resolver;
mod terraform;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

pub(crate) use env::EnvSource;
pub(crate) use file::FileSource;
pub(crate) use http::HttpSource;
use kit_graph::Value;
use kit_loader::Limits;
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource};
pub(crate) use resolver::*;
pub(crate) use terraform::TerraformSource;

/// Timeout of one query. A healthy server answers within seconds.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum size of one value. The resource graph contains the values and is stored on every
/// manager.
const MAX_ANSWER_BYTES: usize = 1 << 20;

/// Limits of one HTTP request.
const FETCH_LIMITS: Limits = Limits {
    time: QUERY_TIMEOUT,
    bytes: MAX_ANSWER_BYTES,
};
/// Maximum number of concurrent queries, low enough for the rate limits of one server.
const MAX_CONCURRENT: usize = 8;

/// Result of one query.
type Answer = Result<MetadataAnswer, MetadataError>;

/// Sends each question to its source and returns the results in the same order. A query without an
/// answer within `time` fails; its thread is abandoned.
pub(crate) fn query(
    questions: Vec<(Arc<dyn MetadataSource>, MetadataQuery)>,
    time: Duration,
) -> Vec<Answer> {
    let mut answers = Vec::with_capacity(questions.len());
    for batch in questions.chunks(MAX_CONCURRENT) {
        let deadline = Instant::now() + time;
        let receivers: Vec<Receiver<Answer>> = batch.iter().cloned().map(start).collect();
        for ((source, _), receiver) in batch.iter().zip(receivers) {
            let received =
                receiver.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            answers.push(received.unwrap_or_else(|error| {
                Err(MetadataError::new(match error {
                    RecvTimeoutError::Timeout => {
                        format!("no answer within {} s", time.as_secs_f32())
                    }
                    // The panic hook has reported the bug.
                    RecvTimeoutError::Disconnected => {
                        format!(
                            "internal error: data source `{}` panicked. This is a bug in Kit",
                            source.name()
                        )
                    }
                }))
            }));
        }
    }
    answers
}

fn start((source, question): (Arc<dyn MetadataSource>, MetadataQuery)) -> Receiver<Answer> {
    let (sender, receiver) = mpsc::channel();
    // After a timeout there is no receiver.
    thread::spawn(move || drop(sender.send(source.look_up(&question))));
    receiver
}

/// Removes one trailing line break, as editors and `echo` add it.
pub(crate) fn without_line_break(text: &str) -> &str {
    let text = text.strip_suffix('\n').unwrap_or(text);
    text.strip_suffix('\r').unwrap_or(text)
}

/// Returns the argument of a data source that takes one string.
fn argument(arguments: &[(String, Value)]) -> Result<&str, MetadataError> {
    match arguments {
        [(_, Value::String(text))] => Ok(text),
        _ => Err(MetadataError::new("expected one string argument")),
    }
}
