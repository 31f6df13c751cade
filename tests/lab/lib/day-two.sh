# shellcheck shell=bash
# Changes of a running cluster that work alike in all clouds. The drill sets $dir and $file, and defines `kit`, `apply [OPTION...]`
# and `running`, which prints the IDs of the running machines.
: "${dir:?}" "${file:?}"

plan() { kit plan "$file" "$@" >"$dir/plan.log" 2>&1; }

# Applies the file, and fails if that has replaced a machine, or has left something to do.
apply_in_place() { # WHAT [OPTION...]
  local before
  # shellcheck disable=SC2034  # `passed` reads it
  before=$(running) begun=$(now_ms)
  apply "${@:2}"
  plan --exit-code || fail "$1: the next plan has changes: $(cat "$dir/plan.log")"
  [ "$(running)" = "$before" ] || fail "$1: machines were replaced"
  passed "$1: in place"
}

# Fails unless the status and the plan name each setting that a person has changed, and `apply` corrects them.
correct_drift() { # SETTING...
  local setting
  ! status_json >"$dir/drift.log" 2>&1 || fail "the status exits with 0"
  plan || fail "no plan: $(cat "$dir/plan.log")"
  for setting; do
    requires_action "$setting" || fail "the status hides $setting: $(cat "$dir/drift.log")"
    grep -qF -- "$setting" "$dir/plan.log" || fail "the plan hides $setting: $(cat "$dir/plan.log")"
  done
  apply_in_place "drift"
  healthy || fail "the cluster is not healthy after the correction"
}

change_labels() { # COMMAND... : prints the labels of a machine
  sed -i 's/^let node = .*/&\n  labels = { team = "shop", rack = "r1" }/' "$file"
  apply_in_place "new labels"
  sed -i 's/team = "shop", rack = "r1"/team = "blog"/' "$file"
  apply_in_place "a changed and a removed label"
  [[ $("$@") = *blog* && $("$@") != *rack* ]] || fail "the labels are $("$@")"
}

# Adds the key $dir/colleague-key, and removes it again.
change_keys() { # COMMAND... : succeeds if the member in its last argument accepts that key
  local member
  ssh-keygen -qt ed25519 -N '' -C colleague -f "$dir/colleague-key"
  sed -i "s|^group managers: .*|&\n  authorized_keys = [\"$(cat "$dir/colleague-key.pub")\"]|" "$file"
  apply_in_place "a colleague's key"
  for member in managers.m2 workers.1; do within 120 "$@" $member || fail "$member refuses the key"; done
  passed "  it works"
  sed -i /authorized_keys/d "$file"
  apply_in_place "its removal"
  for member in managers.m2 workers.1; do within 120 not "$@" $member || fail "$member still accepts the key"; done
  passed "  it has stopped working"
}

# shellcheck disable=SC2034  # the drills run it on the operator's computer
colleague_ssh=(ssh -F none -i "$dir/colleague-key" -o IdentitiesOnly=yes -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null)

# Leaves a firewall that allows only another address, as after the operator has moved.
change_admins() { # COMMAND... : gives the firewall's rule for port 22 the source 198.51.100.0/24
  "$@"
  within 30 not plan || fail "the operator reaches a manager through a closed firewall"
  apply_in_place "a new address of the operator" --set admins=203.0.113.7/32
}
