# shellcheck shell=bash source-path=SCRIPTDIR
# The file for systemd-resolved, as the guide has it.
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../neighbour.sh"

start_neighbour
configure case <<<'client { host_ip = "192.0.2.1" }'
start_service
run_web web docker bridge 8001

file=/etc/systemd/resolved.conf.d/tumen.conf
sed -n "\\|^# systemd-resolved: $file|,/^\`/{/^\`/!p}" /opt/tumen/service-discovery.md | install -D -m 644 /dev/stdin "$file"
systemctl restart systemd-resolved
prints '^Global: 127\.0\.0\.1:8600' resolvectl dns

say 'the machine'
await prints '^192\.0\.2\.1 ' getent ahostsv4 web.service.consul
prints '^192\.0\.2\.1$' dig +short web.service.nomad
prints '^192\.0\.2\.53$' dig +short www.example.test
for name in missing.example.test missing.service.consul; do
  prints 'status: NXDOMAIN' dig +tries=1 +time=3 "$name"
done
prints 'status: REFUSED' dig +tries=1 +time=3 -p 8600 @127.0.0.1 www.example.test

say 'a task'
prints '^192\.0\.2\.1$' lookup 8001 web.service.consul
prints '^192\.0\.2\.53$' lookup 8001 www.example.test
prints 'status: NXDOMAIN' beside 8001 dig +tries=1 +time=3 @127.0.0.11 other.example.test

say 'without the agent'
systemctl stop tumen
resolvectl flush-caches
prints '^192\.0\.2\.53$' dig +short +tries=1 +time=3 www.example.test
prints 'status: NXDOMAIN' dig +tries=1 +time=3 third.example.test
prints '^192\.0\.2\.53$' lookup 8001 www.example.test
