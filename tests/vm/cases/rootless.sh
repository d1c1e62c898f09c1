# shellcheck shell=bash source-path=SCRIPTDIR
# An agent without root, beside the engines of its user.
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../neighbour.sh"

runtime=/run/user/$(id -u user)
data=/home/user/data
as_user() { (cd / && runuser -u user -- env -u DBUS_SESSION_BUS_ADDRESS "XDG_RUNTIME_DIR=$runtime" "$@"); }
description() { node_field ".Drivers.$1.HealthDescription"; }

# A task makes a directory as another user, and its allocation is deleted all the same.
is_cleaned_up() { # DRIVER
  submit <<HCL
job "writer" {
  type = "batch"
  group "writer" {
    task "writer" {
      driver = "$1"
      user   = "1234"
      config {
        image   = "local/busybox:1"
        command = "sh"
        args    = ["-c", "mkdir -m 700 /local/own && touch /local/own/file"]
      }
    }
  }
}
HCL
  await job_is writer complete
  local dir
  dir=$data/alloc/$(alloc_of writer)
  test -f "$dir/writer/local/own/file"
  tumen job stop -purge -detach writer >/dev/null
  curl -fsS -X PUT http://127.0.0.1:4646/v1/system/gc
  await test ! -e "$dir"
}

install_package
loginctl enable-linger user
await test -S "$runtime/bus"
as_user systemctl --user start podman.socket
as_user systemd-run --user --unit docker --property Delegate=yes --property Restart=always \
  /usr/share/docker.io/contrib/dockerd-rootless.sh
as_user podman load --quiet --input /opt/busybox.tar
await curl -fsS --unix-socket "$runtime/docker.sock" http://engine/info
as_user docker --host "unix://$runtime/docker.sock" load --quiet --input /opt/busybox.tar
install -m 644 /etc/tumen.d/tumen.hcl /home/user/agent.hcl
as_user systemd-run --user --unit tumen tumen agent -config /home/user/agent.hcl -data-dir "$data"
await node_is_ready

port=8000
for driver in docker podman; do
  say "$driver"
  prints '^Healthy, but rootless.* no limit of cpuset ' description "$driver"
  run_web "$driver" "$driver" host $((++port))
  await prints hello curl -sS --max-time 20 "http://127.0.0.1:$port"
  prints "^$((64 << 20))" tumen alloc exec "$(alloc_of "$driver")" cat /sys/fs/cgroup/memory.max
  is_cleaned_up "$driver"
done

say 'a group in a bridge network'
run_web group docker bridge 8003
await prints hello curl -sS --max-time 20 http://127.0.0.1:8003
prints 'cannot be looked up.*rootless' events_of group
web_job refused podman bridge 8004 | submit
await prints 'rootless podman cannot join' events_of refused
