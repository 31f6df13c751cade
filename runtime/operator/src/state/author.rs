//! Author of a commit, for information only: it grants no rights.

/// Maximum length of a name. The cluster state is small, and contains up to ten of them.
const MAX_CHARS: usize = 40;

/// Returns the user and the host, as `ops@bastion`. With sudo, the user is the one who called it.
pub(crate) fn author() -> String {
    let named = ["SUDO_USER", "USER", "LOGNAME"]
        .into_iter()
        .find_map(|name| {
            let value = std::env::var(name).ok()?;
            (!value.is_empty()).then_some(value)
        });
    let uid = rustix::process::getuid().as_raw().to_string();
    let user = named
        .or_else(|| name_of(&uid, &std::fs::read_to_string("/etc/passwd").ok()?))
        .unwrap_or(uid);
    let host = rustix::system::uname();
    let text = format!("{user}@{}", host.nodename().to_string_lossy());
    text.chars()
        .filter(|character| !character.is_control())
        .take(MAX_CHARS)
        .collect()
}

/// Returns a user's name from the lines of `passwd(5)`: `NAME:PASSWORD:UID:`.
fn name_of(uid: &str, passwd: &str) -> Option<String> {
    let mut users = passwd
        .lines()
        .map(|line| line.split(':').collect::<Vec<_>>());
    users
        .find(|fields| fields.get(2) == Some(&uid))
        .map(|fields| fields[0].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_name_comes_from_passwd() {
        let passwd =
            "root:x:0:0:root:/root:/bin/bash\nbroken\nops:x:1000:1000::/home/ops:/bin/sh\n";
        assert_eq!(name_of("1000", passwd).as_deref(), Some("ops"));
        assert_eq!(name_of("7", passwd), None);
    }
}
