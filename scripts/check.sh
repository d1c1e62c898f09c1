#!/usr/bin/env bash
# Checks formatting, lints and the tests of the library. Needs no root and installs nothing.
# With --all also every other test, simulated clusters and the README's tour: that needs what
# .ci/run installs (Docker, Chromium, Go, python-nomad).
set -euo pipefail
cd "$(dirname "$0")/.."

# Lints use the profile of the tests, so that macros and build scripts are compiled once.
case "${1-}" in
  '') all= profile=dev ;;
  --all) all=1 profile=sim ;;
  *) echo "usage: scripts/check.sh [--all]" >&2; exit 2 ;;
esac

# Runs all tests. Those that fail run once more, alone: on a busy machine, a test of real processes
# may be too slow. One that passes then is reported, because its next failure may be a real one.
run_tests() {
  local log program name failed=
  log=$(mktemp)
  if ! cargo test --no-fail-fast "$@" 2>&1 | tee "$log"; then
    # Each program that failed has told which tests did, or it did not compile or crashed.
    grep -qE "^error: $(grep -c '^test result: FAILED' "$log") targets? failed:$" "$log" || return 1
    # Lines of `program test`.
    failed=$(awk '/^ +Running .*\(.*\)$/ { program = substr($NF, 2, length($NF) - 2) }
      /^test .* \.\.\. FAILED$/ { print program, $2 }' "$log")
    while read -r program name; do
      printf '\n== once more: %s\n' "$name"
      "$program" --exact "$name" </dev/null || return 1
      echo "UNRELIABLE: $name failed beside other tests, and passed alone"
    done <<<"$failed"
  fi
  rm "$log"
}

step() { printf '\n== %s (%ss)\n' "$1" "$SECONDS"; }

step 'format'
cargo fmt --all --check

step 'lints'
cargo clippy --profile "$profile" --workspace --all-targets --quiet -- -D warnings

if [ -z "$all" ]; then
  step 'tests'
  cargo test --quiet --lib --test layering --test http_dto
  step 'done'
  exit
fi

# This builds the programs, too, which all further steps run. `cargo run` would build them again,
# without the features that only the tests need.
step 'tests'
# Most of the time goes to tests that wait for processes.
RUST_TEST_THREADS=$(($(nproc) * 2)) run_tests --workspace --profile "$profile" --features bugs

# Beside the next steps, which wait most of the time.
nice -n 19 target/sim/tumen-sim --from 1000 --seeds 20 &
simulator=$!
trap 'kill "$simulator" 2>/dev/null || true' EXIT

step 'overloaded clients'
target/sim/tumen testnet run testnet/scenarios/overload.hcl

step 'the tour of the README, against the built binary'
tests/workshop.sh target/sim/tumen

step 'one server and three clients'
tests/cluster.sh target/sim/tumen

step 'simulated clusters'
wait "$simulator"
trap - EXIT

step 'done'
