# shellcheck shell=bash
# Sourced by lab.sh: questions to `kitc status --format json`. Each is false if kitc prints no status.

# Runs kitc on the operator's computer. A script redefines it if that is another computer.
kit() { "${kitc:?}" "$@"; }
status_json() { kit status --format json; }

# Prints the result of a jq filter, and fails if that is false, null or missing. Without `input`, jq 1.6 succeeds if its input is empty.
status_field() { { status_json || true; } | jq -cenr "${@:2}" "input | $1"; } # FILTER [OPTION OF JQ...]
status_is() { status_field "$@" >/dev/null; }                                # FILTER [OPTION OF JQ...]

health_is() { status_is ".health == \"$1\""; }
healthy() { status_is ".health == \"healthy\" ${1:+and (.members | length) == $1}"; } # [NODES]
up_to_date() { status_is .converged; }
# A healthy cluster may have a service that lacks some of its tasks.
is_complete() { status_is '.health == "healthy" and (.services.lacking // []) == []'; }
member_is() { status_is "any(.members[]; .address == \"$1\" and .state == \"$2\")"; } # ADDRESS STATE
has_failed_member() { status_is 'any(.members[]; .state == "not-ready")'; }
floating_ip_holder() { status_field ".floating_ips[] | select(.ip == \"$1\") | .holders | select(length == 1)[0]"; } # IP

CONDITIONS='(.conditions[], .members[].conditions[])'
# has_condition PATTERN [FILTER] : true if the regular expression matches a condition, as "ADDRESS: MESSAGE [CODE]", and the filter accepts it.
has_condition() {
  status_is "any($CONDITIONS; (\"\(.address // \"cluster\"): \(.message) [\(.code)]\" | test(\$pattern)) and (${2:-true}))" --arg pattern "$1"
}
requires_action() { has_condition "$1" .action_required; } # PATTERN
suggests() { status_is "any($CONDITIONS; .command // \"\" | startswith(\$command))" --arg command "$1"; }
has_warning() { status_is 'any(.warnings[]?; test($pattern))' --arg pattern "$1"; }
reports() { has_condition "$1" || has_warning "$1"; } # PATTERN
