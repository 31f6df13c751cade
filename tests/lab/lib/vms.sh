# shellcheck shell=bash
# Sourced by the drills on virtual machines. Creates $dir, with a copy of kitc that machines can download. At the end, stops the machines and removes $dir.
need_kitc --features aws
apt_need jq=jq
vm=$LAB_HOME/vm
dir=$(mktemp -d)
# The log of the lab says why a machine has ended, and the next start overwrites it.
trap '[ $? = 0 ] || tail -n 80 "${KIT_VM_DIR:-/var/tmp/kit-vm}/log" || true; "$vm" stop; rm -rf "$dir"' EXIT
mkdir "$dir/share"
# Debug information is most of a debug build.
objcopy --strip-debug "$kitc" "$dir/share/kitc"
kitc=$dir/share/kitc

# shellcheck disable=SC2086  # several options
start_vms() { "$vm" start --share "$dir/share" ${KIT_VM_START:-}; }
# lab [VERB/ID] : the lab's own API; without a verb its state.
lab() { "$vm" exec curl -sf "http://127.0.0.1:4566/_lab/${1:-}"; }
