# shellcheck shell=bash
# A job with a task of each kind, for the cases that disturb running tasks. Each task serves a secret over HTTP.

declare -A port_of=([docker]=8001 [bridge]=8002 [exec]=8003 [raw_exec]=8004)

group() { # NAME DRIVER NETWORK_MODE CONFIG
  cat <<HCL
  group "$1" {
    network {
      mode = "$3"
      port "http" { static = ${port_of[$1]} }
    }
    restart {
      attempts = 20
      delay    = "2s"
    }
    task "$1" {
      driver = "$2"
      template {
        destination = "secrets/index.html"
        data        = "secret of $1"
      }
      config {
        $4
        args = ["httpd", "-f", "-vv", "-p", "${port_of[$1]}", "-h", "\${NOMAD_SECRETS_DIR}"]
      }
      resources {
        cpu    = 50
        memory = 64
      }
    }
  }
HCL
}

# Starts the service and the job.
start_tasks() {
  configure raw_exec <<'HCL'
plugin "raw_exec" {
  config { enabled = true }
}
HCL
  start_service
  local container=$'image = "local/busybox:1"\ncommand = "busybox"' process='command = "/usr/bin/busybox"'
  submit <<HCL
job "tasks" {
  $(group docker docker host "$container"$'\nports = ["http"]')
  $(group bridge docker bridge "$container")
  $(group exec exec host "$process")
  $(group raw_exec raw_exec host "$process")
}
HCL
  await tasks_serve
}

ask() { # GROUP [PATH]
  busybox wget -q -T 30 -O - "http://127.0.0.1:${port_of[$1]}/${2-}"
}

# The id of the allocation of a group that runs.
running() { # GROUP
  api job/tasks/allocations ".[] | select(.TaskStates.$1.State == \"running\").ID"
}

tasks_serve() {
  local group
  # The agent knows it, too.
  prints '^4$' api job/tasks/allocations '[.[].TaskStates[]? | select(.State == "running")] | length' || return
  for group in "${!port_of[@]}"; do prints "^secret of $group\$" ask "$group" || return; done
}

# What tasks write now reaches their logs.
tasks_log() { # WORD
  local group
  for group in "${!port_of[@]}"; do
    ask "$group" "$1" 2>/dev/null || true # not found
    await prints "/$1\$" get "client/fs/logs/$(running "$group")?task=$group&type=stderr&plain=true"
  done
}

# The process ids of tasks.
processes() { # GROUP…
  local group
  for group in "$@"; do pgrep --oldest --full "^[/a-z]*busybox httpd .* ${port_of[$group]} "; done
}

allocations() { api job/tasks/allocations '[.[].ID] | sort[]'; }

# Stops the job; nothing of it may stay.
stop_tasks() {
  tumen job stop -purge -detach tasks >/dev/null
  await nothing_is_left
}

nothing_is_left() {
  ! {
    pgrep --list-full --full 'busybox httpd' || true
    docker ps --all --format '{{.Names}}'
    grep /var/lib/tumen/alloc /proc/mounts || true
    find /var/lib/tumen/alloc -maxdepth 2 -name '*-*'
  } | grep .
}
