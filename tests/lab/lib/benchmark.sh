# shellcheck shell=bash
# Sourced by the benchmarks, which time Kit and an operator's own script in turn. They need an idle machine and a release build.
# $KIT_LAB_RUNS: the number of runs of each side; default: 3.

# timed COMMAND... : the part of a run that counts.
timed() {
  local started
  started=$(now_ms)
  "$@"
  echo $(($(now_ms) - started)) >>"$timings"
}

median() { sort -n "$1" | awk '{ ms[NR] = $1 } END { print (ms[int((NR + 1) / 2)] + ms[int(NR / 2) + 1]) / 2000 }'; }
each_run() { awk '{ printf " %.2f", $1 / 1000 }' "$1"; }

# compare TITLE TARGET KIT_FUNCTION OTHER_FUNCTION : prints the medians and their ratio. Each function runs in a subshell, and calls `timed`.
compare() {
  local results
  results=$(mktemp -d)
  for _ in $(seq "${KIT_LAB_RUNS:-3}"); do
    (timings=$results/kit && "$3")
    (timings=$results/other && "$4")
  done
  awk -v title="$1" -v target="$2" -v kit="$(median "$results/kit")" -v other="$(median "$results/other")" \
    'BEGIN { printf "%s: %.2f s against %.2f s: %.2f × (target: %s ×)\n", title, kit, other, kit / other, target }'
  echo "  runs:$(each_run "$results/kit") against$(each_run "$results/other")"
  rm -r "$results"
}
