#!/usr/bin/env bash
# Runs the program for arm64 under qemu-user: an agent places a job, runs it, and takes it over after
# a restart. For a run by hand; it needs qemu-user-static, libc6-arm64-cross and Linux 6.7.
# usage: tests/arm64.sh PROGRAM_FOR_ARM64
set -euo pipefail

fail() {
  printf 'FAILED: %s\n' "$1" >&2
  [ -z "${work-}" ] || tail -n 25 "$work/agent.log" >&2
  exit 1
}

[ -x "${1-}" ] || fail 'usage: tests/arm64.sh PROGRAM_FOR_ARM64'
tumen=$(realpath "$1")
[ "$(od -A n -t x1 -j 18 -N 2 "$tumen")" = ' b7 00' ] || fail "$1 is not a program for arm64"

# The agent starts itself again, so the kernel must know the emulator. Only a user namespace of our
# own does, whose ports, mounts and processes end with this script.
if [ "$$" != 1 ]; then
  exec unshare --map-root-user --mount --net --pid --mount-proc --kill-child "$0" "$tumen"
fi
mount -t binfmt_misc none /proc/sys/fs/binfmt_misc || fail 'a private binfmt_misc needs Linux 6.7'
cat /usr/lib/binfmt.d/qemu-aarch64.conf >/proc/sys/fs/binfmt_misc/register
ip link set lo up
# This also hides the machine's container engines.
mount -t tmpfs none /run
# Supervisors start without variables, so the libraries must be at the emulator's default prefix.
prefix=$(qemu-aarch64-static -h | sed -n 's/^QEMU_LD_PREFIX *= //p')
above=$(dirname "$(dirname "$prefix")")
mkdir -p "/run/layer/$(dirname "${prefix#"$above"}")"
ln -s /usr/aarch64-linux-gnu "/run/layer${prefix#"$above"}"
mount -t overlay overlay -o "lowerdir=/run/layer:$above" "$above"
unset DOCKER_HOST "${!NOMAD_@}"
work=$(mktemp -d -p /run)
export TUMEN_PANIC_LOG=$work/panics

await() { # DESCRIPTION COMMAND…
  local deadline=$((SECONDS + 300))
  until "${@:2}" >/dev/null 2>&1; do
    [ "$SECONDS" -lt "$deadline" ] || fail "$1"
    sleep 1
  done
  echo "ok: $1"
}
prints() { # TEXT ARGUMENT…
  [[ $("$tumen" "${@:2}") = *"$1"* ]]
}
start_agent() {
  "$tumen" agent -config="$work/agent.hcl" >>"$work/agent.log" 2>&1 &
  agent=$!
  await 'the node is ready' prints ready node status
}

cat >"$work/agent.hcl" <<END
data_dir  = "$work/data"
bind_addr = "127.0.0.1"

server {
  enabled          = true
  bootstrap_expect = 1
}

client {
  enabled = true
}

plugin "raw_exec" {
  config {
    enabled = true
  }
}
END
cat >"$work/job.hcl" <<END
job "hello" {
  type = "batch"

  constraint {
    attribute = "\${attr.cpu.arch}"
    value     = "arm64"
  }

  task "hello" {
    driver = "raw_exec"

    config {
      command = "/bin/sh"
      args    = ["-c", "cat local/greeting; until [ -e $work/go ]; do sleep 1; done"]
    }

    template {
      data        = "hello from {{ env \"attr.kernel.arch\" }}"
      destination = "local/greeting"
    }
  }
}
END

start_agent
"$tumen" job run -detach "$work/job.hcl" >/dev/null
await 'the job is placed on arm64, and runs' prints 'hello from aarch64' alloc logs -job hello

kill "$agent"
wait "$agent"
start_agent
touch "$work/go"
await 'the task completes after a restart of the agent' prints '"ClientStatus":"complete"' \
  operator api /v1/job/hello/allocations
[ "$("$tumen" alloc logs -job hello)" = 'hello from aarch64' ] || fail 'the task ran twice'

kill "$agent"
wait "$agent"
[ ! -s "$TUMEN_PANIC_LOG" ] || fail "$(cat "$TUMEN_PANIC_LOG")"
echo passed
