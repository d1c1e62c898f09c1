# shellcheck shell=bash source-path=SCRIPTDIR
# The commands of the installation guide, on a machine like those of today.
. "$(dirname "$0")/../lib.sh"

say 'the machine'
same 'cgroups' cgroup2fs "$(stat -f -c %T /sys/fs/cgroup)"
prints '^systemd .*io\.containerd\.snapshotter' docker info -f '{{.CgroupDriver}} {{.DriverStatus}}'
prints '^nameserver 127\.0\.0\.53$' cat /etc/resolv.conf

say 'install'
apt-get install -y -q /opt/tumen/tumen.deb
tumen config validate /etc/tumen.d
systemctl enable --now tumen
await prints ' ready$' runuser -u user tumen node status
node=$(api nodes '.[0].ID')
for driver in docker exec java; do
  await prints '^true$' api "node/$node" ".Drivers.$driver.Healthy"
done
same 'listeners beyond loopback' '' "$(ss -Hlntup | grep '"tumen"' | grep -vE ' (127\.[0-9.]+|\[::1\]):[0-9]+ ' || true)"

say 'reload'
pid=$(systemctl show -P MainPID tumen)
configure case <<<'client { meta { rack = "r1" } }'
systemctl reload tumen
await prints '^r1$' api "node/$node" .Meta.rack
same 'the process of the agent' "$pid" "$(systemctl show -P MainPID tumen)"

say 'a mistake in the configuration is named'
systemctl stop tumen
same 'the result of a stop' success "$(systemctl show -P Result tumen)"
configure case <<<'client { enabled = }'
if systemctl start tumen; then fail 'the service has started'; fi
await prints 'zz-case\.hcl' journalctl -u tumen -o cat
