//! Words for machines and volumes in messages. The planner has one set of terms; a provider
//! declares what they mean on its platform.

/// Words that a provider's users know.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Wording {
    /// Kit creates and terminates machines and volumes.
    #[default]
    Machines,
    /// The hosts exist without Kit, which sets them up, and starts and stops Docker on them.
    Hosts,
}

/// Phrases of the planner, and what they mean on a host. `*` matches an ID or a number. A phrase
/// comes before the shorter ones that it contains.
const ON_HOSTS: &[(&str, &str)] = &[
    ("create machine and volume", "set up host"),
    ("create machine", "set up host"),
    ("terminate machine", "stop Docker"),
    ("start machine", "start Docker"),
    ("reboot machine", "reboot host"),
    ("replace machine", "stop Docker and set up host"),
    ("update machine", "update host"),
    ("create volume", "register host"),
    ("mark volume formed", "record Swarm state"),
    ("retire volume", "move Swarm state aside"),
    ("delete * machines,", "stop Docker on * hosts, delete"),
    ("delete 1 machine,", "stop Docker on 1 host, delete"),
    ("1 machine terminated", "Docker stopped on 1 host"),
    ("* machines terminated", "Docker stopped on * hosts"),
    (" WITH ALL ITS DATA", ": its Swarm state is moved aside"),
    (
        "will get a new machine",
        "will be set up again, with a restart of Docker",
    ),
    ("keeps volume *", "keeps Docker's data"),
    ("none exists yet", "it is new in the cluster"),
    ("none exists", "it is new in the cluster"),
    ("volume has the state of a manager", "the host is a manager"),
    (
        "replacing the volume was approved",
        "joining as a new node was approved",
    ),
    (
        "replacing its volume with an empty one was approved",
        "joining as a new node was approved",
    ),
    (
        "volume was deleted. Its replacement starts with an empty volume",
        "the host has lost its Swarm state. It can join as a new node",
    ),
    (
        "machine does not use its volume",
        "the host does not use its Swarm state",
    ),
    (
        "the provider does not report the state of machine *",
        "the host does not answer",
    ),
    (
        "the provider does not report the state of volume *",
        "the host does not answer",
    ),
    (
        "the provider returned an incomplete list of machines and volumes",
        "some hosts of managers do not answer",
    ),
    ("cannot list machines and volumes", "cannot ask the hosts"),
    (
        "the node of machine * did not join",
        "its node did not join",
    ),
    (
        "the first manager * was terminated",
        "Docker was stopped on the first manager",
    ),
    (
        "machine * was created only recently",
        "the host was set up only recently",
    ),
    ("machine * must be terminated", "Docker must stop"),
    (
        "machine * of the only manager must be replaced",
        "Docker must restart on the only manager",
    ),
    (
        "machine * ended before it was ready",
        "Docker was stopped before its node was ready",
    ),
    ("machine * is being removed", "the host is being removed"),
    ("machine * is terminated", "Docker is stopped"),
    ("machine * is gone", "Docker is stopped"),
    ("machine * is stopped", "Docker is stopped"),
    ("machine * is outdated", "its setup is outdated"),
    ("machine is gone", "Docker is stopped"),
    ("machine is outdated", "its setup is outdated"),
    ("machine is running;", "the host is being set up;"),
    (
        "machine was rebooted; it is replaced",
        "host was rebooted; Kit stops Docker and sets it up again",
    ),
    (
        "* is terminated and the Swarm has no leader",
        "Docker is stopped and the Swarm has no leader",
    ),
    ("before its machine is replaced", "before Docker stops"),
    (
        "an operator wants a new machine for it",
        "an operator wants it set up again",
    ),
    (
        "an operator wants a new one",
        "an operator wants it set up again",
    ),
    (
        "starts stopped managers and replaces missing ones",
        "starts Docker on the managers where Kit stopped it",
    ),
    ("no machine", "Kit has not started Docker on it"),
];

impl Wording {
    /// Returns a message of the planner in these words.
    #[must_use]
    pub fn translate(self, message: &str) -> String {
        let phrases = match self {
            Self::Machines => &[],
            Self::Hosts => ON_HOSTS,
        };
        phrases
            .iter()
            .fold(message.to_owned(), |message, (phrase, words)| {
                replace(&message, phrase, words)
            })
    }
}

/// Replaces each occurrence of `phrase`, in which one `*` matches an ID or a number. A `*` in
/// `words` repeats it.
fn replace(message: &str, phrase: &str, words: &str) -> String {
    let Some((before, after)) = phrase.split_once('*') else {
        return message.replace(phrase, words);
    };
    let is_in_id = |character: char| character.is_ascii_alphanumeric() || ".:-".contains(character);
    let mut translated = String::new();
    let mut rest = message;
    while let Some(first) = rest.chars().next() {
        let from_id = rest.strip_prefix(before).unwrap_or_default();
        let (id, after_id) =
            from_id.split_at(from_id.len() - from_id.trim_start_matches(is_in_id).len());
        match after_id.strip_prefix(after).filter(|_| !id.is_empty()) {
            Some(remainder) => {
                translated.push_str(&words.replace('*', id));
                rest = remainder;
            }
            None => {
                translated.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
    }
    translated
}

#[cfg(test)]
mod tests {
    use super::Wording;

    #[test]
    fn hosts_are_set_up_and_docker_is_stopped() {
        for (message, on_hosts) in [
            (
                "terminate machine: machine is outdated",
                "stop Docker: its setup is outdated",
            ),
            (
                "create machine: machine 10.0.0.1-3fa is gone",
                "set up host: Docker is stopped",
            ),
            (
                "m.a: create volume (none exists yet)",
                "m.a: register host (it is new in the cluster)",
            ),
            (
                "(fd00::1-3fa is terminated and the Swarm has no leader)",
                "(Docker is stopped and the Swarm has no leader)",
            ),
            (
                "shop is destroyed: 12 machines terminated",
                "shop is destroyed: Docker stopped on 12 hosts",
            ),
            (
                "setup: this machine läuft nicht",
                "setup: this machine läuft nicht",
            ),
        ] {
            assert_eq!(Wording::Hosts.translate(message), on_hosts);
            assert_eq!(Wording::Machines.translate(message), message);
        }
    }
}
