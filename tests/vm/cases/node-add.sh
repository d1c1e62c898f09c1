# shellcheck shell=bash source-path=SCRIPTDIR
# `node add -sudo`. The first server is in a network namespace, and the guest is the machine that it adds.
. "$(dirname "$0")/../lib.sh"

dpkg-deb --extract /opt/tumen/tumen.deb package
ip netns add first
ip link add to-first type veth peer name eth0 netns first
ip address add 10.77.0.2/24 dev to-first
ip link set to-first up
ip -n first address add 10.77.0.1/24 dev eth0
ip -n first link set lo up
ip -n first link set eth0 up
ip -n first route add default via 10.77.0.2
tumen() { ip netns exec first package/usr/bin/tumen "$@"; }

say 'a secure cluster'
systemd-run --quiet --unit first --property NetworkNamespacePath=/run/netns/first \
  "$PWD/package/usr/bin/tumen" agent -server -secure -acl-enabled -node=first -data-dir="$PWD/first"
await prints 10.77.0.1 ip netns exec first curl -fsS http://127.0.0.1:4646/v1/status/leader
NOMAD_TOKEN=$(tumen acl bootstrap -t '{{.SecretID}}')
export NOMAD_TOKEN

ssh-keygen -q -t ed25519 -N '' -f key
cat key.pub >>/etc/ssh/authorized_keys
add() { tumen node add -i key -o StrictHostKeyChecking=accept-new "$@"; }

say 'without -sudo'
if add admin@10.77.0.2 >refused 2>&1; then fail 'a user without root has added the machine'; fi
prints 'use -sudo' cat refused

say 'with -sudo'
prints '^guest is ready: node ' add -sudo admin@10.77.0.2
same 'the unit' enabled "$(systemctl is-enabled tumen)"
same 'the owner of the program' root "$(stat -c %U /usr/local/bin/tumen)"
same 'files with the join token' '' "$(grep -rl tumen-join- /etc/tumen.d || true)"

say 'the machine runs a job'
submit <<'HCL'
job "hello" {
  type = "batch"
  group "g" {
    task "t" {
      driver = "docker"
      config {
        image = "local/busybox:1"
        args  = ["echo", "hello from ${node.unique.name}"]
      }
    }
  }
}
HCL
await job_is hello complete
await prints '^hello from guest$' tumen alloc logs "$(alloc_of hello)"
