//! Completes suggested commands, so that they reach the same cluster when they are pasted.

use itertools::Itertools as _;
use kit_model::Kitc;

/// Commands that act on one cluster.
const OF_A_CLUSTER: &str = "apply backup destroy docker drain events exec history pause plan reboot recover replace restore resume rollback ssh status upgrade";

/// Words that select a cluster, quoted for a shell.
#[derive(Clone, Debug, Default)]
pub(crate) struct Suggestions {
    /// The cluster's file, for the placeholder `FILE`.
    pub(crate) file: Option<String>,
    /// True if that is an environment file, which each command then gets.
    pub(crate) is_environment: bool,
    /// `--via` with a space before it, or empty.
    pub(crate) via: String,
    /// The same for `--state-dir`.
    pub(crate) state_dir: String,
    /// Name of the cluster, if a command without a file needs it.
    pub(crate) cluster: Option<String>,
}

impl Suggestions {
    /// Returns `command` with the words that select the cluster.
    pub(crate) fn complete(&self, command: &str) -> String {
        let mut words = Vec::from_iter(command.split(' '));
        let ["kitc", verb, ..] = words[..] else {
            return command.to_owned();
        };
        let takes_options = OF_A_CLUSTER.split(' ').contains(&verb);
        // The name of a command is no suggestion, and another manager needs other options.
        let names = [Kitc::Apply, Kitc::Destroy, Kitc::Plan].map(|it| it.name());
        if names.contains(&command.to_owned())
            || command.contains("--via")
            || command == Kitc::ReleaseOther.to_string()
        {
            return command.to_owned();
        }
        let names_file =
            matches!(words[1..], ["apply" | "plan", file, ..] if !file.starts_with('-'));
        if takes_options && self.is_environment && !words.contains(&"FILE") && !names_file {
            words.insert(2, "FILE");
        }
        let name = self.cluster.as_ref().filter(|_| !words.contains(&"FILE"));
        let file = self.file.as_deref().unwrap_or("FILE");
        // The words from there on belong to another program.
        let end = match verb {
            "docker" => 2 + usize::from(words.get(2) == Some(&"FILE")),
            _ => words.iter().take_while(|word| **word != "--").count(),
        };
        let mut own = words[..end]
            .iter()
            .map(|word| if *word == "FILE" { file } else { word });
        let mut command = own.join(" ");
        if takes_options {
            // The restore of an archive creates the Swarm, so it goes through no manager.
            if !words.contains(&"--identity") {
                command += &self.via;
            }
            command += &self.state_dir;
            command.extend(name.map(|name| format!(" --cluster {name}")));
        }
        command.extend(words[end..].iter().flat_map(|word| [" ", word]));
        command
    }

    /// Completes each command between backticks.
    pub(crate) fn in_text(&self, text: &str) -> String {
        let parts = text.split('`').enumerate();
        parts
            .map(|(index, part)| match index % 2 {
                1 => self.complete(part),
                _ => part.to_owned(),
            })
            .join("`")
    }
}

#[cfg(test)]
mod tests;
