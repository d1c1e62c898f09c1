# shellcheck shell=bash
# For the cases on limits. A job has one task of the same name, with 64 MB unless it asks otherwise.

run_task() { # NAME TYPE DRIVER RESOURCES CONFIG
  submit <<HCL
job "$1" {
  type = "$2"
  group "$1" {
    restart {
      attempts = 0
      mode     = "fail"
    }
    reschedule {
      attempts  = 0
      unlimited = false
    }
    task "$1" {
      driver       = "$3"
      kill_timeout = "1s"
      config {
        $5
      }
      resources {
        $4
        $(grep -q memory <<<"$4" || echo 'memory = 64')
      }
    }
  }
}
HCL
}

# Runs a shell script, with the name of the job as its `$0`.
run_script() { # NAME TYPE DRIVER RESOURCES SCRIPT [CONFIG]
  local command='command = "/usr/bin/busybox"'
  [ "$3" != docker ] || command=$'image = "local/busybox:1"\ncommand = "busybox"'
  run_task "$1" "$2" "$3" "$4" "$command"$'\n'"args = [\"sh\", \"-c\", \"$5\", \"task-$1\"]"$'\n'"${6-}"
}

# Starts a task that waits, and takes all memory at SIGUSR1.
run_sleeper() { # NAME DRIVER RESOURCES [CONFIG]
  run_script "$1" service "$2" "$3" "trap 'exec tail /dev/zero' USR1; sleep 9999 & wait" "${4-}"
}

all_are() { # STATUS JOB…
  local job
  for job in "${@:2}"; do await job_is "$job" "$1"; done
}

pid_of() { pgrep --oldest --full "^[/a-z]*(busybox|java) .*task-$1( |\$)"; }

# The directory of the cgroup of a task.
group_of() { echo "/sys/fs/cgroup$(cut -d : -f 3 "/proc/$(pid_of "$1")/cgroup")"; }

setting() { # JOB FILE
  cat "$(group_of "$1")/$2"
}

has_its_limit() { # JOB [WHEN]
  same "the memory limit of $*" $((64 << 20)) "$(setting "$1" memory.max)"
}

# The weight with which a task competes with others: that of its ancestor in the slice.
weight_of() { cat "$(group_of "$1" | grep -oE '^.*/tumen\.slice/[^/]+')/cpu.weight"; }

# Makes a sleeper exceed its limit.
is_killed_for_memory() { # JOB
  kill -USR1 "$(pid_of "$1")"
  await job_is "$1" failed
  prints 'OOM Killed' api "job/$1/allocations" '.[].TaskStates[].Events[].DisplayMessage'
}

# Runs a container to its end, and waits until systemd has forgotten it.
a_container_ends() {
  docker run --rm --network none --cgroup-parent tumen.slice local/busybox:1 true
  await prints '^\[\]$' systemctl list-units --all --output json 'docker-*.scope'
}

stop_jobs() { # JOB…
  local job
  for job in "$@"; do curl -fsS -o /dev/null -X DELETE "${NOMAD_ADDR:-http://127.0.0.1:4646}/v1/job/$job"; done
}

no_group_is_left() { # [DIRECTORY]
  ! {
    systemctl list-units --all --no-legend 'tumen-*.scope'
    find "${1:-/sys/fs/cgroup/tumen.slice}" -mindepth 1 -type d
  } | grep .
}
