# shellcheck shell=bash
# What the cases share. A case runs as root in a guest of its own, so it cleans nothing up; it fails with its first
# failed command. /opt/tumen has tumen.deb, examples/ and tests/.
set -Eeuo pipefail
trap 'echo "FAILED at ${BASH_SOURCE[0]##*/}:$LINENO: $BASH_COMMAND" >&2' ERR
mkdir -p /root/case
cd /root/case

# Seconds of the guest until `await` gives up.
PATIENCE=${PATIENCE:-180}

say() { printf -- '-- %s (%s s)\n' "$1" "$SECONDS"; }

fail() {
  echo "FAILED: $1" >&2
  exit 1
}

# Repeats a command until it succeeds.
await() { # COMMAND…
  local deadline=$((SECONDS + PATIENCE)) output
  until output=$("$@" 2>&1); do
    [ "$SECONDS" -lt "$deadline" ] || fail "never true: $*"$'\n'"$output"
    sleep 2
  done
}

# Whether a command succeeds and prints a matching line. Also for `await`.
prints() { # REGEX COMMAND…
  local output
  output=$("${@:2}" 2>&1) && grep -qE -- "$1" <<<"$output" && return
  printf "expected '%s' from: %s\n%s\n" "$1" "${*:2}" "$output" >&2
  return 1
}

same() { # WHAT EXPECTED FOUND
  [ "$2" = "$3" ] || fail "$1: expected '$2', found '$3'"
}

# Ends the case, reboots, and runs the case again, in which `rebooted` is true.
reboot_machine() { exit 194; }
rebooted() { [ "${BOOTS:-0}" -gt 0 ]; }

install_package() { dpkg --install /opt/tumen/tumen.deb >/dev/null; }

# Asks the agent with busybox, which starts much faster than the program or curl.
get() { # PATH
  busybox wget -q -O - --header "X-Nomad-Token: ${NOMAD_TOKEN-}" "${NOMAD_ADDR:-http://127.0.0.1:4646}/v1/$1"
}

api() { # PATH [JQ_FILTER]
  get "$1" | jq -r "${2:-.}"
}

node_is_ready() { prints '^ready$' api nodes '.[].Status'; }

# The guest boots with one of its two cores, as a second one slows emulation down.
use_both_cores() { echo 1 >/sys/devices/system/cpu/cpu1/online; }

# Installs the package and starts the service, with the files that the case has put into /etc/tumen.d.
start_service() {
  [ -x /usr/bin/tumen ] || install_package
  systemctl enable --quiet --now tumen
  await node_is_ready
}

# Adds stdin to the configuration of the service.
configure() { # NAME
  install -D -m 640 /dev/stdin "/etc/tumen.d/zz-$1.hcl"
}

# Submits the job on stdin.
submit() { tumen job run -detach - >/dev/null 2>submit.log || fail "$(cat submit.log)"; }

# The id of the newest allocation of a job.
alloc_of() { # JOB
  api "job/$1/allocations" 'max_by(.CreateIndex).ID'
}

# Whether the newest allocation of a job has a status; if not, prints the events of its tasks.
job_is() { # JOB STATUS
  prints "^($2)\$" api "job/$1/allocations" \
    'max_by(.CreateIndex) | .ClientStatus, (.TaskStates[]?.Events[]? | "  \(.Type): \(.DisplayMessage)")'
}

# The output of a task in the newest allocation of a job.
logs_of() { # JOB TASK [stderr]
  get "client/fs/logs/$(alloc_of "$1")?task=$2&type=${3:-stdout}&plain=true"
}
