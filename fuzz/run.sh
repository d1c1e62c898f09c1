#!/usr/bin/env bash
# Fuzzes the parsers. Needs a nightly toolchain and `cargo install cargo-fuzz`.
# usage: fuzz/run.sh [SECONDS [TARGET...]]   By default every target, for five minutes each.
#
# An input that panics, hangs or uses up memory is saved in fuzz/artifacts/TARGET. Once it is fixed,
# move it to tests/fixtures/fuzz/TARGET, which the tests of tumen-sim replay.
set -euo pipefail
cd "$(dirname "$0")/.."

seconds=${1-300}
targets=("${@:2}")
[ "${#targets[@]}" != 0 ] || mapfile -t targets < <(cargo fuzz list)

# Copies valid inputs into a corpus: the fuzzer would take hours to find them.
seed() { # TARGET CORPUS
  local file line count=0
  case "$1" in
    job_file) cp examples/*.nomad.hcl tests/fixtures/{jobs,parse}/*.hcl "$2" ;;
    agent_file) cp examples/*.agent.hcl tests/fixtures/agent/*.hcl "$2" ;;
    template) grep '^| `' docs/reference/template-functions.md | split -l 1 - "$2/line-" ;;
    proxy_header)
      printf 'PROXY TCP6 2001:db8::1 ::1 1 2\r\n' >"$2/text"
      printf '\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0caaaabbbbccdd' >"$2/binary"
      ;;
    route_tags)
      grep -rhoE '"(traefik\.|urlprefix-)[^"]*"' docs examples src/proxy | tr -d '"' |
        sed '1~6i traefik.enable=true' | split -l 7 - "$2/tags-"
      ;;
    job_request)
      for file in tests/fixtures/parse/*.json; do
        echo "{\"Job\": $(<"$file")}" >"$2/${file##*/}"
      done
      ;;
    frame_and_messages | saved_state)
      cp tests/golden/*.bin "$2"
      tar -xzOf tests/golden/cluster-a0a4178.snap state.bin >"$2/state-level-5"
      # The first byte of a command is its level.
      while read -r line; do
        { printf '\5' && base64 -d <<<"$line" | tail -c +2; } >"$2/command-$((count += 1))"
      done < <(sed -n 's/^command: //p' tests/golden/bytes-level-5.txt)
      ;;
    docker_response) grep -oP 'r#"\K.*(?="#)' sim/tests/simulations/garbage.rs | split -l 1 - "$2/json-" ;;
  esac
  # The fuzzer does not find long chains by itself.
  if [ -d "tests/fixtures/fuzz/$1" ]; then cp "tests/fixtures/fuzz/$1"/* "$2"; fi
}

status=0
for target in "${targets[@]}"; do
  mkdir -p "fuzz/corpus/$target"
  seed "$target" "fuzz/corpus/$target"
  RUSTFLAGS='--cfg tokio_unstable' cargo +nightly fuzz run --sanitizer none --codegen-units 16 \
    "$target" -- -max_total_time="$seconds" -timeout=30 -max_len=20000 || status=1
done
exit "$status"
