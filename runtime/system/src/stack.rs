//! Values that CloudFormation gives the first manager of a stack.
//!
//! CloudFormation can join texts, but cannot escape, compress or hash them. So the boot document and
//! the first revision have defaults, and one more file has the real values: a [`StackRecord`] as one
//! line of JSON, and then one line with the value of each parameter.

use std::io;
use std::path::Path;

use kit_graph::{Binding, Graph};
use kit_model::ClusterUid;
use serde::{Deserialize, Serialize};

use crate::atomic_file;

/// Name of the file, in the directory of the boot document.
pub const STACK: &str = "stack";

/// The cluster's ID in a template. It is as long as a real one.
pub const UNKNOWN_UID: &str = "@ID-OF-THE-STACK-IN-CLOUD-FORMATION@";

/// Maximum size of the file in bytes: that of EC2's user data.
const MAX_BYTES: usize = 16 << 10;

/// First line of the file.
#[derive(Serialize, Deserialize)]
pub struct StackRecord {
    /// The cluster's ID, which is that of the stack.
    pub uid: ClusterUid,
    /// Serial number of the first manager's disk.
    pub serial: String,
    /// Presigned URL of the wait condition. It expires with that.
    pub signal_url: String,
    /// Places of each parameter in the first revision.
    pub bindings: Vec<Binding>,
}

/// Contents of the file.
pub struct StackValues {
    pub record: StackRecord,
    /// One value for each binding.
    values: Vec<String>,
}

impl StackValues {
    /// Reads the file next to the boot document at `document`. None unless a stack has created this
    /// machine.
    ///
    /// # Errors
    /// If the file cannot be read, or is invalid.
    pub fn read(document: &Path) -> io::Result<Option<Self>> {
        let path = document.with_file_name(STACK);
        let Some(bytes) = atomic_file::read_limited(&path, MAX_BYTES)? else {
            return Ok(None);
        };
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = text.lines();
        let record: StackRecord = serde_json::from_str(lines.next().unwrap_or_default())?;
        let values = Vec::from_iter(lines.map(str::to_owned));
        if values.len() != record.bindings.len() {
            let (path, found, expected) = (path.display(), values.len(), record.bindings.len());
            return Err(io::Error::other(format!(
                "{path} has {found} values for {expected} parameters"
            )));
        }
        Ok(Some(Self { record, values }))
    }

    /// Returns the graph with the values of the parameters.
    pub(crate) fn apply_to(&self, graph: Graph) -> io::Result<Graph> {
        let mut parameters = self.record.bindings.iter().zip(&self.values);
        parameters
            .try_fold(graph, |graph, (binding, value)| {
                graph.with_value(binding, value)
            })
            .map_err(io::Error::other)
    }
}
