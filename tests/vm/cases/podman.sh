# shellcheck shell=bash source-path=SCRIPTDIR
# Podman as root, on a machine without Docker.
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../neighbour.sh"

systemctl stop docker.socket docker
iptables -P FORWARD ACCEPT
systemctl start podman.socket
start_neighbour
configure case <<<'client { host_ip = "192.0.2.1" }'
start_service
same 'the driver' Healthy "$(node_field .Drivers.podman.HealthDescription)"

say 'a task with a port'
run_web plain podman host 8001
await prints hello far curl -sS --max-time 20 http://192.0.2.1:8001
prints "^$((64 << 20))" tumen alloc exec "$(alloc_of plain)" cat /sys/fs/cgroup/memory.max

say 'a group in a bridge network'
run_web group podman bridge 8002
await prints hello far curl -sS --max-time 20 http://192.0.2.1:8002
prints '^192\.0\.2\.1$' lookup 8002 plain.service.consul
prints '^192\.0\.2\.53$' lookup 8002 www.example.test

say 'nothing stays'
for job in plain group; do tumen job stop -purge -detach "$job" >/dev/null; done
await prints '^0$' sh -c 'podman ps --all --quiet | wc -l'
