//! The running `kitc`: its file and its hash. Managers send it to new machines.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::sync::OnceLock;

use ring::digest::{Context, SHA256};

/// Path of the running program, even if its file was replaced since.
pub const OWN_PROGRAM: &str = "/proc/self/exe";

/// Path of `kitc` on a machine.
pub const KITC: &str = "/usr/local/bin/kitc";

/// Shell script that replaces the `kitc` at `$1` by the file on standard input, if that has the
/// SHA-256 `$2` and runs. The controller ends when its program was replaced ([`is_replaced`]), and
/// the machine's service manager starts it again.
///
/// Unless `$3` is `no-controller`, the script keeps the former program as `$1.old`, and waits until
/// one process of the controller has run for ten seconds. If `/healthz` was fine before, it must be
/// again: a machine may have neither curl nor wget, and an upgrade may be the repair. After 90 s it
/// restores the former program. Without single quotes, because a login shell gets it between them.
pub const INSTALL: &str = r#"
new=$1.new$$ old=$1.old state=${KIT_INSTALL_STATE:-/var/lib/kit} health=http://127.0.0.1:24864/healthz
former= was_healthy= last= stable=0
controller() {
  for process in /proc/[0-9]*; do
    [ "$(readlink "$process/exe")" = "$1" ] || continue
    tr "\0" " " <"$process/cmdline" | grep -q "apply --watch" && echo "$process" && return
  done 2>/dev/null
}
is_healthy() {
  { no_proxy=127.0.0.1 curl -fs -m 5 $health || no_proxy=127.0.0.1 timeout 5 wget -q -O - $health; } >/dev/null 2>&1
}
activate() {
  mkdir -p "$state" && echo "$3" >"$state/kitc.sha256" && sync "$state/kitc.sha256" "$state" "$1" && mv "$1" "$2"
}
installed=$(sha256sum <"$1" | cut -c1-64)
if [ "$installed" = "$2" ]; then
  # The sender waits until all is read.
  cat >/dev/null
else
  trap "rm -f $new" EXIT
  # A power cut leaves the file of its upload behind.
  find "$1".new* -mmin +60 -exec rm -f {} + 2>/dev/null
  mkdir -p "${1%/*}" && cat >"$new" && chmod 755 "$new" || exit
  [ "$(sha256sum <"$new" | cut -c1-64)" = "$2" ] || { echo "the file was damaged on the way" >&2; exit 1; }
  "$new" --version >/dev/null || exit
  if [ "$3" != no-controller ] && [ -e "$1" ]; then
    rm -f "$old" && cp -p "$1" "$old" || exit
    former=$installed
    ! is_healthy || was_healthy=yes
  fi
  activate "$new" "$1" "$2" || exit
fi
[ "$3" != no-controller ] || exit 0
for second in $(seq 90); do
  now=$(controller "$1")
  if [ -n "$now" ] && [ "$now" = "$last" ]; then stable=$((stable + 1)); else stable=0; fi
  last=$now
  [ $stable -ge 10 ] && { [ -z "$was_healthy" ] || is_healthy; } && exit
  sleep 1
done
why="the controller does not keep running"
[ $stable -lt 10 ] || why="the controller fails its health check"
[ -n "$former" ] && activate "$old" "$1" "$former" && why="$why with the new kitc, so the former one is installed again"
echo "$why; see the log of the service kit" >&2
exit 1
"#;

/// Suffix that the kernel adds to the path of a program whose file was replaced or deleted.
const DELETED: &str = " (deleted)";

/// Returns the SHA-256 of the running program in hexadecimal digits. Reads the file once.
///
/// # Errors
/// If the file cannot be read.
pub fn own_sha256() -> io::Result<&'static str> {
    static KNOWN: OnceLock<String> = OnceLock::new();
    if let Some(known) = KNOWN.get() {
        return Ok(known);
    }
    let digits = sha256_of_file(Path::new(OWN_PROGRAM))?;
    Ok(KNOWN.get_or_init(|| digits))
}

pub(crate) fn sha256_of_file(path: &Path) -> io::Result<String> {
    sha256_of(BufReader::with_capacity(1 << 16, File::open(path)?))
}

/// Returns the SHA-256 of a program in hexadecimal digits. A plan for new machines waits for it, and
/// `sha2` takes most of a second on a processor without instructions for SHA.
pub(crate) fn sha256_of(mut program: impl BufRead) -> io::Result<String> {
    let mut hash = Context::new(&SHA256);
    while let bytes @ [_, ..] = program.fill_buf()? {
        hash.update(bytes);
        let length = bytes.len();
        program.consume(length);
    }
    Ok(hex::encode(hash.finish()))
}

/// True if the file of the running program was replaced, as `kitc upgrade` does.
#[must_use]
pub fn is_replaced() -> bool {
    std::fs::read_link(OWN_PROGRAM).is_ok_and(|path| path.to_string_lossy().ends_with(DELETED))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// Prepares a machine in the current directory, and upgrades it. The new `kitc` is a copy of
    /// bash. `sleep` takes no time, and is the service manager: it starts the controller in the
    /// first second, and kills it in the second `$ENDS`. `curl` succeeds while `$HEALTHY` does.
    const UPGRADE: &str = r#"
mkdir bin && echo former >kitc && echo 0 >second
cat >bin/sleep <<'END'
#!/bin/bash
read -r second <second; echo $((++second)) >second
if [ $second = 1 ]; then
  mkfifo started input
  ./kitc -c 'echo >started; read -r _ <>input' 'apply --watch' >/dev/null 2>&1 &
  echo $! >pid; read -r _ <started
fi
[ $second != "$ENDS" ] || kill "$(<pid)"
END
printf '#!/bin/sh\neval "$HEALTHY"\n' | tee bin/curl >bin/wget
# Only the controller is looked at, however many processes this machine has.
script=$(printf %s "$INSTALL" | sed 's#/proc/\[0-9\]\*#/proc/$(cat pid 2>/dev/null)#')
ln -s /bin/true bin/sync && chmod +x bin/sleep bin/curl bin/wget
PATH=$PWD/bin:$PATH KIT_INSTALL_STATE=$PWD sh -c "$script" sh "$PWD/kitc" "$(sha256sum </bin/bash | cut -c1-64)" </bin/bash 2>&1
echo "exit code $?"
kill "$(cat pid)" 2>/dev/null
sha256sum <kitc | grep -qf kitc.sha256 && grep -lx former kitc kitc.old 2>/dev/null
"#;

    /// Returns the output of the upgrade, its exit code, and the file that has the former program
    /// afterwards.
    fn upgrade(ends_in_second: &str, health_check: &str) -> String {
        let directory = tempfile::tempdir().unwrap();
        let mut shell = Command::new("sh");
        shell
            .args(["-c", UPGRADE])
            .current_dir(std::fs::canonicalize(&directory).unwrap());
        shell.envs([
            ("INSTALL", INSTALL),
            ("ENDS", ends_in_second),
            ("HEALTHY", health_check),
        ]);
        String::from_utf8(shell.output().unwrap().stdout).unwrap()
    }

    #[test]
    fn hash_is_that_of_sha256sum() {
        let printed = Command::new("sha256sum").arg("/bin/bash").output().unwrap();
        let hash = sha256_of_file(Path::new("/bin/bash")).unwrap();
        assert_eq!(printed.stdout, format!("{hash}  /bin/bash\n").as_bytes());
    }

    #[test]
    fn script_fits_between_single_quotes_and_asks_the_controller() {
        assert!(!INSTALL.contains('\'') && INSTALL.contains(crate::machine::CONTROLLER_LISTENS));
    }

    #[test]
    fn controller_that_keeps_running_ends_the_upgrade() {
        assert_eq!(upgrade("never", "true"), "exit code 0\nkitc.old\n");
        assert_eq!(
            upgrade("never", "false"),
            "exit code 0\nkitc.old\n",
            "it was not healthy before either"
        );
    }

    #[test]
    fn controller_that_ends_after_two_seconds_is_taken_back() {
        let output = upgrade("3", "true");
        assert!(
            output.contains("does not keep running") && output.ends_with("exit code 1\nkitc\n"),
            "{output}"
        );
    }

    #[test]
    fn controller_that_is_no_longer_healthy_is_taken_back() {
        let output = upgrade("never", "grep -qx former kitc");
        assert!(
            output.contains("fails its health check") && output.ends_with("exit code 1\nkitc\n"),
            "{output}"
        );
    }
}
