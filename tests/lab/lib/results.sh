# shellcheck shell=bash
# Sourced by tests/lab/all: the record of the drills' results, and the order that follows from it.
# A line of the record is NAME RESULT COMMIT START SECONDS PROGRAM. START is in UTC, and PROGRAM is the start of the SHA-256 of kitc.
RESULTS=${KIT_LAB_RESULTS:-$LAB_DIR/drills/results}
declare -A last_result last_commit last_start passed_seconds

# Prints the commit of the working tree, with "-dirty" if a tracked file has changed.
current_commit() { git describe --always --dirty --abbrev=12 --exclude='*' 2>/dev/null || echo unknown; }

read_results() {
  local name result commit start seconds
  [ -e "$RESULTS" ] || return 0
  while read -r name result commit start seconds _; do
    [ -n "$name" ] || continue
    last_result[$name]=$result last_commit[$name]=$commit last_start[$name]=$start
    [ "$result" != passed ] || passed_seconds[$name]=$seconds
  done <"$RESULTS"
}

record() { mkdir -p "$(dirname "$RESULTS")" && echo "$*" >>"$RESULTS"; }
last_run() { echo "${last_result[$1]:-never} ${last_commit[$1]:--} ${last_start[$1]:--}"; } # NAME
has_passed_on() { [[ ${last_result[$1]:-} = passed && ${last_commit[$1]} = "$2" && $2 =~ ^[0-9a-f]+$ ]]; } # NAME COMMIT

# Prints the seconds of a drill's last pass. Before the first one, it prints a rough estimate for two cores.
expected_seconds() { # NAME
  local minutes
  case $1 in
    release) minutes=120 ;;
    failpoints | quiet-hour) minutes=75 ;;
    data-kills | engines | first-app | hetzner-idle | machines | mesh-*) minutes=40 ;;
    runner | cfn-lint | other-tools | restic-download) minutes=1 ;;
    *) minutes=15 ;;
  esac
  echo "${passed_seconds[$1]:-$((minutes * 60))}"
}

# Sorts lines that begin with a drill's name: first the drills that failed on another commit, then those that never ran, then the
# others by their last start. A failure on this commit is not first, so that a run in pieces does not repeat it in each piece.
# Neither is an unfinished drill: if it hangs, no other one would ever run.
stalest_first() { # COMMIT
  local name rest rank
  while read -r name rest; do
    rank=${last_start[$name]:-1}
    [[ ${last_result[$name]:-} != FAILED || ${last_commit[$name]} = "$1" ]] || rank=0
    echo "$rank $name $rest"
  done | LC_ALL=C sort --stable --key=1,1 | cut -d' ' -f2-
}
