# shellcheck shell=bash source-path=SCRIPTDIR
# The kernel's WireGuard and NFS: a container writes to a host volume that another machine exports through a tunnel.
. "$(dirname "$0")/../lib.sh"

say 'WireGuard'
# An interface keeps its socket in the namespace where it was made, so the two ends meet on loopback.
umask 077
for end in 1 2; do wg genkey >"key$end"; done
umask 022
for end in 1 2; do
  other=$((3 - end))
  ip link add "wg$end" type wireguard
  wg set "wg$end" private-key "key$end" listen-port "5182$end" \
    peer "$(wg pubkey <"key$other")" endpoint "127.0.0.1:5182$other" allowed-ips "10.78.0.$other/32"
done
ip netns add other
ip link set wg2 netns other
ip address add 10.78.0.1/24 dev wg1
ip link set wg1 up
ip -n other address add 10.78.0.2/24 dev wg2
ip -n other link set wg2 up
await ping -c 1 10.78.0.2

say 'NFS'
mkdir -p /srv/export /mnt/shared
echo '/srv/export 10.78.0.2(rw,no_root_squash,no_subtree_check)' >/etc/exports
printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >>/etc/nfs.conf
systemctl start nfs-server
nsenter --net=/run/netns/other mount -t nfs4 10.78.0.1:/srv/export /mnt/shared

say 'a host volume'
configure volume <<'HCL'
client {
  host_volume "shared" { path = "/mnt/shared" }
}
HCL
start_service
submit <<'HCL'
job "write" {
  type = "batch"
  group "g" {
    volume "shared" {
      type   = "host"
      source = "shared"
    }
    task "t" {
      driver = "docker"
      volume_mount {
        volume      = "shared"
        destination = "/shared"
      }
      config {
        image = "local/busybox:1"
        args  = ["sh", "-c", "echo written >/shared/file"]
      }
    }
  }
}
HCL
await job_is write complete
same 'the exported file' written "$(cat /srv/export/file)"
