# shellcheck shell=bash disable=SC2034  # the drills read the variables
# Sourced by the lab's scripts: paths, polling, results, access to the Docker Engine, and the options of machine containers.
LAB_HOME=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
LAB_DIR=${KIT_LAB_DIR:-/var/tmp/kit-lab}
LAB_IMAGE=${KIT_LAB_IMAGE:-kit-lab/node}

# shellcheck source=lib/status.sh
. "$LAB_HOME/lib/status.sh"

# `SCRIPT --help` prints the comment at the start of the script.
case ${1:-} in -h | --help) sed -n '2,/^[^#]/s/^# \{0,1\}//p' "$0"; exit 0 ;; esac

say() { printf '%s %s\n' "$(date +%H:%M:%S)" "$*" >&2; }
die() { say "error: $*"; exit 1; }

# Otherwise `set -e` would end a drill without a word.
set -E
trap '[[ $- != *e* ]] || say "error: a command failed in ${BASH_SOURCE[0]##*/}:$LINENO: $BASH_COMMAND"' ERR

# apt_need PROGRAM=PACKAGE... : installs the packages of missing programs.
apt_need() (
  local want=() pair
  for pair; do command -v "${pair%%=*}" >/dev/null || want+=("${pair#*=}"); done
  [ ${#want[@]} -eq 0 ] && return
  [ "$(id -u)" = 0 ] || die "the lab needs root, to install ${want[*]} and to create machines"
  say "apt: ${want[*]}"
  # Drills may run at the same time, and `apt-get update` waits for no lock.
  mkdir -p /run/lock
  exec 9>/run/lock/kit-lab-apt
  flock 9
  apt-get update -q >/dev/null
  # Prevents packages from starting services.
  local policy=/usr/sbin/policy-rc.d made=
  [ -e $policy ] || { printf '#!/bin/sh\nexit 101\n' >$policy; chmod +x $policy; made=1; }
  local rc=0
  DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends -o DPkg::Lock::Timeout=600 "${want[@]}" >/dev/null 9>&- || rc=$?
  [ -z "$made" ] || rm -f $policy
  return $rc
)

# Creates a virtual environment of Python. Debian ships the module for that in a package of its own.
new_venv() { # DIRECTORY
  python3 -c 'import ensurepip' 2>/dev/null || apt_need no-such-program=python3-venv
  python3 -m venv "$1"
}

# Prints the first Debian archive in the apt configuration of this host.
debian_mirror() {
  # shellcheck disable=SC2016  # apt expands it
  first() { apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' | sed -n 1p | grep .; }
  first || { apt-get update -q >/dev/null && first; } || die "the apt configuration of this host has no Debian archive"
}

# Sets $root to the repository, and $kitc to the program to test: $KITC, or the debug build.
need_kitc() { # [OPTION OF CARGO...] : for the message if it is missing
  root=$(cd "$LAB_HOME/../.." && pwd)
  kitc=${KITC:-$root/target/x86_64-unknown-linux-gnu/debug/kitc}
  [ -x "$kitc" ] || die "no kitc at $kitc: cargo build${*:+ $*}"
}

# Lets the command `kitc` run $kitc, whose file may have another name, as in a release. Needs $dir.
put_kitc_on_path() {
  mkdir -p "${dir:?}/bin"
  ln -sf "$(realpath "$kitc")" "$dir/bin/kitc"
  export PATH=$dir/bin:$PATH
}

# Ends a drill that would wait in vain for a failpoint. Only a program that has them contains the name of their variable.
need_failpoints() { grep -q KIT_FAILPOINTS "$kitc" || die "$kitc has no failpoints: this drill needs a debug build in \$KITC"; }

# Ends a drill that has no such step, before it creates any machine.
need_functions() { # NAME...
  local name
  for name; do declare -F -- "$name" >/dev/null || die "unknown step ${name#scenario_}; see $0 --help"; done
}

# alive PIDFILE NAME : true if the process of the PID file runs and has this name.
alive() {
  local pid
  pid=$(cat "$1" 2>/dev/null) && [ -n "$pid" ] &&
    [ "$(cat "/proc/$pid/comm" 2>/dev/null)" = "$2" ]
}

# Selects the lab's engine for the docker client, and starts it if necessary.
use_engine() {
  "$LAB_HOME/machines/engine" start >/dev/null
  DOCKER_HOST=$(cat "$LAB_DIR/engine/host")
  export DOCKER_HOST
}

# daemon COMMAND... & : runs a command that outlives its caller. Closes the caller's open files, because a lock among them would stay locked.
daemon() {
  local fd
  for fd in /proc/self/fd/*; do
    fd=${fd##*/}
    [ "$fd" -le 2 ] || exec {fd}>&-
  done
  exec setsid "$@" </dev/null
}

# within SECONDS COMMAND... : repeats a command without its output until it succeeds, with pauses of $LAB_POLL_S seconds.
within() {
  local end=$((SECONDS + $1))
  shift
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || return 1
    sleep "${LAB_POLL_S:-0.5}"
  done
}

# throughout SECONDS COMMAND... : the opposite of `within`, for what must not happen: fails as soon as the command does.
throughout() {
  local end=$((SECONDS + $1))
  shift
  while "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || return 0
    sleep "${LAB_POLL_S:-0.5}"
  done
  return 1
}
not() { ! "$@"; }
# Replaces `grep -q` in a pipeline. That exits at the first match, and with `pipefail` the writer's SIGPIPE then turns a match into a failure.
finds() { grep "$@" >/dev/null; }

now_ms() { date +%s%3N; }
secs() { awk -v a="$1" -v b="$2" 'BEGIN { printf "%.1f", (b - a) / 1000 }'; }

row() { printf '%-66s %6s s\n' "$1" "$2"; } # TEXT SECONDS
# lap TEXT : prints the time since $t0, and sets $t0 to the current time.
lap() { row "$1" "$(secs "${t0:?}" "$(now_ms)")"; t0=$(now_ms); }
# passed TEXT : prints "ok" and the time since $begun, and sets $begun to the current time.
passed() { row "ok    $1" "$(secs "${begun:?}" "$(now_ms)")"; begun=$(now_ms); }

# fail TEXT : ends a drill. A drill redefines `diagnose` to print the logs that explain a failure.
fail() {
  echo "FAIL  $*"
  diagnose || true
  exit 1
}
diagnose() { :; }

# lists_ready MANAGERS NODES COMMAND... : true if the command lists so many reachable managers, and so many Ready nodes in all.
# Its lines end with {{.Status}} {{.ManagerStatus}} of `docker node ls`.
lists_ready() {
  local seen
  seen=$("${@:3}") || return 1
  [ "$(grep -cE '(^| )Ready (Leader|Reachable)' <<<"$seen")" = "$1" ] && [ "$(grep -cE '(^| )Ready' <<<"$seen")" = "$2" ]
}

# Sets MACHINE_FLAGS: the same permissions as --privileged, except capabilities that this host lacks. With those, --privileged fails.
machine_flags() {
  local names n=0 name bound
  names="chown dac_override dac_read_search fowner fsetid kill setgid setuid setpcap linux_immutable \
net_bind_service net_broadcast net_admin net_raw ipc_lock ipc_owner sys_module sys_rawio sys_chroot \
sys_ptrace sys_pacct sys_admin sys_boot sys_nice sys_resource sys_time sys_tty_config mknod lease \
audit_write audit_control setfcap mac_override mac_admin syslog wake_alarm block_suspend audit_read \
perfmon bpf checkpoint_restore"
  bound=$((0x$(awk '/^CapBnd/ { print $2 }' /proc/self/status)))
  MACHINE_FLAGS=(--label kit.lab=machine --cap-add ALL --security-opt seccomp=unconfined
    --security-opt apparmor=unconfined --security-opt systempaths=unconfined
    --device-cgroup-rule 'a *:* rwm' --tmpfs '/run:exec,mode=755' --cgroupns private --dns 127.0.0.1)
  for name in $names; do
    [ $((bound >> n & 1)) = 1 ] || MACHINE_FLAGS+=(--cap-drop "$name")
    n=$((n + 1))
  done
}

# as_operator COMMAND... : runs a command on the operator's computer of the hypervisor, which cannot reach private addresses.
as_operator() { "$LAB_HOME/hypervisor" operator "$@"; }

# Gives the operator's ssh a jump host, or Session Manager for a pattern of instance IDs.
use_proxy_for() { # PATTERN
  printf 'Host %s\n  ProxyCommand %s jump %%h %%p\n' "$1" "$LAB_HOME/hypervisor" >"$LAB_DIR/hypervisor/ssh/config"
}

# Limits the lab's access key to the policies that `kitc aws iam` prints for the operator and the administrator. The key `root` has no limit.
use_policies_of() { # FILE ARGUMENT... : needs $kitc and $dir
  local who
  for who in operator administrator; do AWS_ACCESS_KEY_ID=root "${kitc:?}" aws iam "$@" --of $who >"${dir:?}/$who.json" || return; done
  "$LAB_HOME/hypervisor" ctl policies lab "$dir/operator.json" "$dir/administrator.json" >/dev/null
}

# Prints the calls that IAM has denied, and fails if there are any. `kitc destroy` tries to delete secrets even if the file has none.
no_call_denied() {
  ! "$LAB_HOME/hypervisor" ctl denied | grep 'not authorized' | grep -v 'user/lab .* secretsmanager:DeleteSecret' | sort -u | grep .
}

# The parameters that drills set with KIT_PARAM_NAME, and that are no secrets.
export KIT_PUBLIC_PARAMS=name,ssh_key,admins,image,manager_image,directory,registry,ca
