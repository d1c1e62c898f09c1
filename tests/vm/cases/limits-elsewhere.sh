# shellcheck shell=bash source-path=SCRIPTDIR
# Limits of tasks that the last release has started, and of agents that are not the packaged service.
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../limits.sh"

say 'a task of the last release keeps its limit'
dpkg --install /opt/tumen/released.deb >/dev/null
start_service
run_sleeper old exec 'cpu = 100'
all_are running old
install_package
await prints 'tumen-.*\.scope' systemctl list-units 'tumen-*.scope'
await test ! -e /sys/fs/cgroup/tumen.slice/supervisors
a_container_ends
has_its_limit old
is_killed_for_memory old
await no_group_is_left
systemctl stop tumen

# Starts an agent in place of the last one.
agents=0
start_agent() { # CLIENT_SETTINGS [WRAPPER…]
  local port=$((5000 + 10 * ++agents))
  jobs -pr | xargs -r kill
  wait
  cat >"$port.hcl" <<HCL
ports {
  http = $port
  rpc  = $((port + 1))
  serf = $((port + 2))
}
client {
  options = { "driver.allowlist" = "exec" }
  $1
}
HCL
  "${@:2}" /usr/bin/tumen agent -dev -config "$port.hcl" >"$port.log" 2>&1 &
  export NOMAD_ADDR=http://127.0.0.1:$port
  await node_is_ready
}

health() { api "node/$(api nodes '.[0].ID')" .Drivers.exec.HealthDescription; }

# Runs a task, which must be in a group that matches, and have its limit after a command.
is_limited_in() { # JOB REGEX [COMMAND…]
  run_sleeper "$1" exec 'cpu = 100'
  all_are running "$1"
  prints "^/sys/fs/cgroup/$2" group_of "$1"
  "${@:3}"
  same 'the health of the driver' Healthy "$(health)"
  has_its_limit "$1"
  is_killed_for_memory "$1"
}

say 'from a shell, with a slice of the operator'
start_agent 'cgroup_parent = "batch-low.slice"'
is_limited_in slice 'batch\.slice/batch-low\.slice/tumen-[^/]*\.scope/'
await no_group_is_left /sys/fs/cgroup/batch.slice/batch-low.slice

say 'with a parent that is no slice'
start_agent 'cgroup_parent = "mine/tasks"'
is_limited_in plain mine/tasks/ systemctl daemon-reload
same 'what is left' supervisors "$(find /sys/fs/cgroup/mine/tasks -mindepth 1 -type d -printf %f)"

say 'when systemd refuses'
mkdir refusing
ln -s /usr/bin/false refusing/systemd-run
start_agent '' env "PATH=$PWD/refusing:$PATH"
is_limited_in refused 'tumen\.slice/' a_container_ends

# Like a privileged container: a cgroup as the root of a namespace, with these controllers, and no systemd.
cat >container <<'SH'
set -e
own=/sys/fs/cgroup$(cut -d : -f 3 /proc/self/cgroup)
mkdir "$own/box"
echo $$ >"$own/box/cgroup.procs"
echo "$1" >"$own/cgroup.subtree_control"
shift
exec unshare --cgroup --mount sh -ec '
  umount /sys/fs/cgroup
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
  mount -t tmpfs tmpfs /run/systemd
  exec "$@"' sh "$@"
SH
in_container=(systemd-run --scope --quiet --property Delegate=yes sh container)

say 'in a container'
start_agent '' "${in_container[@]}" '+cpu +memory'
is_limited_in boxed '.*/box/tumen\.slice/'

say 'without the memory controller'
start_agent '' "${in_container[@]}" +cpu
lack='without a limit of memory: the cgroup controller memory is not available'
same 'the health of the driver' "Healthy, but $lack" "$(health)"
run_sleeper unlimited exec 'cpu = 100'
all_are running unlimited
prints "The task runs $lack" api job/unlimited/allocations '.[].TaskStates[].Events[].DisplayMessage'
same 'the weight' 17 "$(weight_of unlimited)"
