//! The labels with which a service chooses how its data is copied.

use std::time::Duration;

use kit_model::{BACKUP_LABEL, DataService};

use crate::{Error, Result};

pub(crate) const DUMP: &str = "kit.backup.dump";
pub(crate) const LOAD: &str = "kit.backup.load";
pub(crate) const CHECK: &str = "kit.backup.check";
const MAX_STOP: &str = "kit.backup.max-stop";

const DEFAULT_MAX_STOP: Duration = Duration::from_mins(15);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method<'a> {
    /// The output of this shell code.
    Dump(&'a str),
    /// Files, during a stop of at most this time.
    Stop(Duration),
    Live,
    /// Files of a service that does not run.
    Idle,
}

impl<'a> Method<'a> {
    /// Reads the labels. A typo is an error, because the default would be a live copy.
    pub(crate) fn of(service: &'a DataService) -> Result<Self> {
        let mut max_stop = DEFAULT_MAX_STOP;
        for (name, value) in &service.labels {
            let invalid = |expected| Error::Label(name.clone(), value.clone(), expected);
            match name.as_str() {
                BACKUP_LABEL if value == "stop" || value == "live" => {}
                BACKUP_LABEL => return Err(invalid("stop, live or none")),
                MAX_STOP => {
                    max_stop = kit_graph::parse_duration(value)
                        .map_err(|_| invalid("a time, such as 30min"))?
                }
                DUMP | LOAD | CHECK if value.trim().is_empty() => return Err(invalid("a command")),
                DUMP | LOAD | CHECK => {}
                // The value may have a password.
                _ => {
                    return Err(Error::Label(
                        name.clone(),
                        "…".to_owned(),
                        "kit.backup.dump, .load, .check or .max-stop",
                    ));
                }
            }
        }
        match [BACKUP_LABEL, DUMP, LOAD].map(|name| service.labels.get(name).map(String::as_str)) {
            _ if service.is_idle => Ok(Self::Idle),
            [None, Some(dump), Some(_)] => Ok(Self::Dump(dump)),
            [Some("stop"), None, None] => Ok(Self::Stop(max_stop)),
            [_, None, None] => Ok(Self::Live),
            _ => Err(Error::HalfDump),
        }
    }
}

/// Returns the command that runs the shell code of a label. `pg_dump | gzip` would succeed with half
/// a dump, and the `sh` of Debian 12 has no `pipefail`.
pub(crate) fn shell(code: &str) -> [&str; 5] {
    const STRICT: &str = r#"for shell in bash sh; do ! $shell -o pipefail -c : 2>/dev/null || exec $shell -eo pipefail -c "$1"; done; exec sh -ec "$1""#;
    ["sh", "-c", STRICT, "sh", code]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistake_in_a_label_gives_no_live_copy() {
        for (name, value) in [
            (BACKUP_LABEL, "stopp"),
            ("kit.backup.dumb", "x"),
            (DUMP, "x"),
            (LOAD, "x"),
            (MAX_STOP, "5"),
        ] {
            let service = DataService {
                labels: [(name.to_owned(), value.to_owned())].into(),
                ..DataService::default()
            };
            assert!(Method::of(&service).is_err(), "{name}={value}");
        }
    }

    #[test]
    fn command_fails_if_any_part_fails() {
        let succeeds = |code| {
            std::process::Command::new("env")
                .args(shell(code))
                .status()
                .unwrap()
                .success()
        };
        assert_eq!(
            ["false | cat", "false; true", "true | cat"].map(succeeds),
            [false, false, true]
        );
    }
}
