//! The running `kitc`: its file and its hash. Managers send it to new machines.

use std::fs::File;
use std::io;
use std::sync::OnceLock;

use sha2::{Digest as _, Sha256};

/// Path of the running program, even if its file was replaced since.
pub const OWN_PROGRAM: &str = "/proc/self/exe";

/// Path of `kitc` on a machine.
pub(crate) const KITC: &str = kit_docker::KITC;

/// Shell script that replaces the `kitc` at `$1` by the file on standard input, if that has the SHA-256 `$2` and runs. The controller ends
/// when its program was replaced ([`is_replaced`]), the machine's service manager starts it again, and the script waits for that unless
/// `$3` is `no-controller`. Without single quotes, because a login shell gets it between them.
pub(crate) const INSTALL: &str = r#"
new=$1.new
runs() {
  for process in /proc/[0-9]*; do
    [ "$(readlink "$process/exe")" = "$1" ] || continue
    tr "\0" " " <"$process/cmdline" | grep -q "apply --watch" && return
  done
  return 1
}
if [ "$(sha256sum <"$1" | cut -c1-64)" = "$2" ]; then
  # The sender waits until all is read.
  cat >/dev/null
else
  trap "rm -f $new" EXIT
  mkdir -p "${1%/*}" && cat >"$new" && chmod 755 "$new" || exit
  [ "$(sha256sum <"$new" | cut -c1-64)" = "$2" ] || { echo "the file was damaged on the way" >&2; exit 1; }
  "$new" --version >/dev/null || exit
  mkdir -p /var/lib/kit && echo "$2" >/var/lib/kit/kitc.sha256 && sync && mv "$new" "$1" || exit
fi
[ "$3" != no-controller ] || exit 0
for second in $(seq 60); do
  runs "$1" && exit
  sleep 1
done
echo "kitc was replaced, but the controller did not start; see the log of the service kit" >&2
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
    let mut hash = Sha256::new();
    io::copy(&mut File::open(OWN_PROGRAM)?, &mut hash)?;
    let digits = hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
    Ok(KNOWN.get_or_init(|| digits))
}

/// True if the file of the running program was replaced, as `kitc upgrade` does.
#[must_use]
pub fn is_replaced() -> bool {
    std::fs::read_link(OWN_PROGRAM).is_ok_and(|path| path.to_string_lossy().ends_with(DELETED))
}
