//! Completes suggested commands, so that they reach the same cluster when they are pasted.

use itertools::Itertools as _;

/// Commands that act on one cluster.
const OF_A_CLUSTER: &str = "apply backup docker drain events exec history pause plan reboot recover replace restore resume rollback ssh status upgrade";

/// Words that select a cluster, quoted for a shell.
#[derive(Clone, Debug, Default)]
pub(crate) struct Suggestions {
    /// The cluster's file, for the placeholder `FILE`.
    pub(crate) file: Option<String>,
    /// True if that is an environment file, which each command then gets.
    pub(crate) is_environment: bool,
    /// `--via` and `--state-dir`, each with a space before it.
    pub(crate) options: String,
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
        // `kitc apply` alone is the name of the command, and another manager needs other options.
        if command == "kitc apply" || command.contains("--via") {
            return command.to_owned();
        }
        if takes_options && self.is_environment && !words.contains(&"FILE") {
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
            command += &self.options;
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
mod tests {
    use super::*;

    #[test]
    fn options_come_before_the_words_of_another_program() {
        let suggestions = Suggestions {
            cluster: Some("prod".to_owned()),
            ..Suggestions::default()
        };
        assert_eq!(
            suggestions.in_text("`kitc ssh db.a -- df -h`, `kitc docker node ls`"),
            "`kitc ssh db.a --cluster prod -- df -h`, `kitc docker --cluster prod node ls`"
        );
    }

    #[test]
    fn commands_get_the_environment_or_the_name() {
        let mut suggestions = Suggestions {
            file: Some("envs/prod.kit".to_owned()),
            is_environment: true,
            options: " --state-dir s".to_owned(),
            cluster: Some("prod".to_owned()),
        };
        assert_eq!(
            suggestions.in_text("`kitc resume db.a`, see `kitc explain KIT7001`"),
            "`kitc resume envs/prod.kit db.a --state-dir s`, see `kitc explain KIT7001`"
        );
        suggestions.is_environment = false;
        assert_eq!(
            suggestions.complete("kitc resume"),
            "kitc resume --state-dir s --cluster prod"
        );
    }
}
