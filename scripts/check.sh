#!/usr/bin/env bash
# Checks formatting and lints, and runs the unit tests. Needs only Rust, and installs nothing.
#   --all     also the end-to-end tests, the simulations and the README's tours; these need what
#             .ci/run installs
#   --build   only compiles for --all
set -euo pipefail
cd "$(dirname "$0")/.."

mode=${1-}
case "$mode" in
  '' | --build | --all) ;;
  *) echo "usage: scripts/check.sh [--all | --build]" >&2; exit 2 ;;
esac

# More tests than this that pass only at their second try fail the run.
RETRIED_MAX=2

programs=${CARGO_TARGET_DIR:-target}/debug
scratch=$(mktemp -d)
background=
export TUMEN_SKIPPED=$scratch/skipped
retried=()

step() { printf '\n== %s (%ss)\n' "$1" "$SECONDS"; }

lint() { cargo clippy --all-targets --quiet -- -D warnings; }

# Runs the test programs that the arguments select. A test that fails runs once more, alone: on a
# busy machine, a test of real processes may be too slow.
run_tests() {
  local log=$scratch/tests failed name
  cargo test --no-fail-fast "$@" 2>&1 | tee "$log" && return
  # Each program that failed has told which tests did, or it did not compile or crashed.
  grep -qE "^error: $(grep -c '^test result: FAILED' "$log") targets? failed:$" "$log"
  failed=$(awk '/^failures:$/ { names = "" } /^    [a-z_0-9:]+$/ { names = names $0 }
    /^test result: FAILED/ { print names }' "$log")
  [ -n "$failed" ]
  for name in $failed; do
    step "second try: $name"
    cargo test --quiet "$@" -- --exact "$name" 2>&1 | sed '/^$/d; /^running 0 /d; / 0 passed; 0 failed/d'
    retried+=("$name")
  done
}

summary() {
  step 'summary'
  [ "$mode" = --all ] ||
    echo 'Left out: the end-to-end tests, the simulations and the tours. --all runs them.'
  if [ -s "$TUMEN_SKIPPED" ]; then
    echo 'Skipped, with what this machine lacks:'
    sort -u "$TUMEN_SKIPPED" | sed 's/^/  /'
  else
    echo 'Skipped: none.'
  fi
  echo "Passed only at the second try: ${#retried[@]} (at most $RETRIED_MAX may)."
  [ "${#retried[@]}" = 0 ] || printf '  %s\n' "${retried[@]}"
}

finish() {
  local status=$?
  [ -z "$background" ] || kill -- "-$background" 2>/dev/null || true
  [ "${#retried[@]}" -le "$RETRIED_MAX" ] || status=1
  if [ "$mode" != --build ]; then
    summary
    [ "$status" = 0 ] && echo 'The check passed.' || echo 'The check FAILED.'
  fi
  rm -rf "$scratch"
  exit "$status"
}

trap finish EXIT

step 'format'
cargo fmt --all --check

if [ -z "$mode" ]; then
  step 'unit tests'
  run_tests --workspace --exclude tumen-sim --lib --test layering --test released --test threats
  step 'lints'
  lint
  exit
fi

step 'build'
cargo test --no-run --quiet
[ "$mode" = --all ] || exit 0

# Simulations and lints use the CPU time that the other steps leave, which mostly wait for
# processes. In a process group of their own, they can be stopped together.
set -m
(
  renice -n 19 "$BASHPID" >/dev/null
  cargo test --package tumen-sim
  "$programs/tumen-sim" --from 1000 --seeds 20
  lint
) </dev/null >"$scratch/background" 2>&1 &
background=$!
set +m

step 'tests'
RUST_TEST_THREADS=$(($(nproc) * 2)) run_tests --workspace --exclude tumen-sim

step 'overloaded clients'
"$programs/tumen" testnet run testnet/scenarios/overload.hcl

step 'the tour of the README'
tests/workshop.sh "$programs/tumen"

step 'one server and three clients'
tests/cluster.sh "$programs/tumen"

step 'simulations and lints'
status=0
wait "$background" || status=$?
background=
cat "$scratch/background"
exit "$status"
