//! `meta.file`: contents of files. Paths are relative to the directory of the `.kit` file.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use kit_graph::SecretText;
use kit_model::{MetadataAnswer, MetadataError, MetadataQuery, MetadataSource, MetadataValue};

use super::{MAX_ANSWER_BYTES, argument, without_line_break};

/// Data source for files of this machine.
#[derive(Debug, Clone)]
pub(crate) struct FileSource {
    /// Start of relative paths.
    pub(crate) directory: PathBuf,
}

impl MetadataSource for FileSource {
    fn name(&self) -> &'static str {
        "file"
    }

    fn look_up(&self, question: &MetadataQuery) -> Result<MetadataAnswer, MetadataError> {
        let path = argument(&question.arguments)?;
        if path.is_empty() {
            return Err(MetadataError::new("the path is empty"));
        }
        if path.starts_with("~/") {
            return Err(MetadataError::new("`~` is not expanded in paths")
                .with_help("write the absolute path, or build it from meta.env.HOME"));
        }
        let path = self.directory.join(path);
        match read(&path, MAX_ANSWER_BYTES) {
            Ok(Some(text)) if crate::files::has_secrets(&path) => Ok(MetadataAnswer {
                value: MetadataValue::Secret(SecretText::new(without_line_break(&text).to_owned())),
                by: format!("the file {}, which only its owner can read", path.display()),
            }),
            Ok(Some(text)) => Ok(MetadataAnswer::text(
                without_line_break(&text),
                format!("the file {}", path.display()),
            )),
            Ok(None) => Ok(MetadataAnswer::absent(format!(
                "there is no file `{}`",
                path.display()
            ))),
            Err(why) => Err(MetadataError::new(format!(
                "cannot read `{}`: {why}",
                path.display()
            ))),
        }
    }
}

/// Reason why a file has no text.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("it is not a regular file")]
    NotAFile,
    #[error("it is larger than {0} bytes")]
    TooLarge(usize),
    #[error("invalid UTF-8 at byte {}", .0.utf8_error().valid_up_to())]
    NotUtf8(#[from] std::string::FromUtf8Error),
}

/// Returns the text of a regular file, or `None` if it does not exist.
pub(super) fn read(path: &Path, max_bytes: usize) -> Result<Option<String>, ReadError> {
    // Prevents blocking on a named pipe without a writer.
    let nonblock = i32::try_from(rustix::fs::OFlags::NONBLOCK.bits()).unwrap_or(0);
    let file = match OpenOptions::new()
        .read(true)
        .custom_flags(nonblock)
        .open(path)
    {
        Ok(file) => file,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        Err(error) => return Err(error.into()),
    };
    if !file.metadata()?.is_file() {
        return Err(ReadError::NotAFile);
    }
    let mut bytes = Vec::new();
    // Reads one byte more than allowed, to detect larger files.
    file.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > max_bytes {
        return Err(ReadError::TooLarge(max_bytes));
    }
    Ok(Some(String::from_utf8(bytes)?))
}
