#!/usr/bin/env bash
# Checks formatting, lints and the tests of the library. Needs no root and installs nothing.
# With --all also every other test, simulated clusters and the README's tour: that needs what
# .ci/run installs (Docker, Chromium, Go, python-nomad). --build only compiles and lints for --all.
set -euo pipefail
cd "$(dirname "$0")/.."

mode=${1-}
case "$mode" in
  '' | --build | --all) ;;
  *) echo "usage: scripts/check.sh [--all | --build]" >&2; exit 2 ;;
esac

# `cargo test` for all packages. Clippy is the compiler, so that the code is checked only once.
cargo_test() {
  CLIPPY_ARGS=-Dwarnings cargo --config 'build.rustc-workspace-wrapper="clippy-driver"' \
    test --workspace --profile sim --features bugs "$@"
}

# Prints the flags that select the integration tests in a directory.
tests_in() {
  local file
  for file in "$1"/*.rs "$1"/*/main.rs; do
    [ ! -f "$file" ] || echo "--test=$(basename "${file%/main.rs}" .rs)"
  done
}

# Runs tests. Those that fail run once more, alone: on a busy machine, a test of real processes
# may be too slow. One that passes then is reported, because its next failure may be a real one.
run_tests() {
  local log program name failed=
  log=$(mktemp)
  if ! cargo_test --no-fail-fast "$@" 2>&1 | tee "$log"; then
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

if [ -z "$mode" ]; then
  step 'lints'
  cargo clippy --workspace --all-targets --quiet -- -D warnings
  step 'tests'
  cargo test --quiet --lib --test layering --test http_dto
  step 'done'
  exit
fi

# This builds the programs, too, which all further steps run. `cargo run` would build them again,
# without the features that only the tests need.
step 'build and lints'
cargo_test --all-targets --no-run --quiet
[ "$mode" = --all ] || exit 0

# Simulations use the processor time that the other steps leave, which mostly wait for processes.
# In a process group of their own, they can be stopped together.
simulations_log=$(mktemp)
set -m
(
  renice -n 19 "$BASHPID" >/dev/null
  cargo_test --no-fail-fast $(tests_in sim/tests)
  target/sim/tumen-sim --from 1000 --seeds 20
) </dev/null >"$simulations_log" 2>&1 &
simulations=$!
set +m
trap 'kill -- "-$simulations" 2>/dev/null || true; rm -f "$simulations_log"' EXIT

step 'tests'
RUST_TEST_THREADS=$(($(nproc) * 2)) run_tests --lib --bins $(tests_in tests)

step 'overloaded clients'
target/sim/tumen testnet run testnet/scenarios/overload.hcl

step 'the tour of the README, against the built binary'
tests/workshop.sh target/sim/tumen

step 'one server and three clients'
tests/cluster.sh target/sim/tumen

step 'simulated clusters'
status=0
wait "$simulations" || status=$?
cat "$simulations_log"
[ "$status" = 0 ] || exit "$status"

step 'done'
