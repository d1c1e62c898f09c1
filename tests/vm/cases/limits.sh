# shellcheck shell=bash source-path=SCRIPTDIR
# The limits of each driver with cgroup v2, and that they last whatever systemd does.
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../limits.sh"

use_both_cores
configure case <<'HCL'
client { cpu_total_compute = 20000 }
plugin "raw_exec" {
  config { enabled = true }
}
HCL
start_service

say 'start'
run_sleeper exec exec 'cpu = 4000'
run_sleeper docker docker 'cpu = 4000' 'cpu_hard_limit = true'
run_sleeper raw raw_exec 'cpu = 100'
all_are running exec docker raw
same 'the weight beside a container' "$(weight_of docker)" "$(weight_of exec)"
same 'the hard limit, two fifths of a core' '40000 100000' "$(setting docker cpu.max)"
same 'the limit of processes' max "$(cat "$(group_of exec)/../pids.max")"
weight=$(weight_of exec)

say 'cores'
run_sleeper pinned exec 'cores = 1'
all_are running pinned
core=$(setting pinned cpuset.cpus.effective)
prints '^[01]$' echo "$core"
for job in exec docker raw; do await prints "^$((1 - core))\$" setting "$job" cpuset.cpus.effective; done

limits_hold() { # AFTER
  has_its_limit exec "after $1"
  same "the weight after $1" "$weight" "$(weight_of exec)"
  same "the core of a task after $1" "$core" "$(setting pinned cpuset.cpus.effective)"
  same "the core of the others after $1" "$((1 - core))" "$(setting raw cpuset.cpus.effective)"
}

say 'the last container ends'
is_killed_for_memory docker
a_container_ends
limits_hold 'the last container'

for command in daemon-reload daemon-reexec 'restart tumen' 'stop tumen' 'start tumen'; do
  say "systemctl $command"
  # shellcheck disable=SC2086 # several words
  systemctl $command
  limits_hold "$command"
done
await node_is_ready

say 'a command beside the task has its limits'
await prints "$(group_of exec | cut -d / -f 5-)\$" \
  tumen alloc exec -i=false -t=false "$(alloc_of exec)" /bin/cat /proc/self/cgroup
is_killed_for_memory exec

say 'Java knows its limit'
stop_jobs pinned
run_task java batch java 'memory = 200' 'class = "none"
  jvm_options = ["-XshowSettings:system", "-Xint", "-version"]'
all_are complete java
await prints 'Memory Limit: 200\.00M' logs_of java java stderr

say 'nothing is left, also of a supervisor that was killed'
kill -KILL "$(ps -o ppid= -p "$(pid_of raw)" | tr -d ' ')"
await no_group_is_left
same 'failed units' '' "$(systemctl --failed --no-legend)"
