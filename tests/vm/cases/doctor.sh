# shellcheck shell=bash source-path=SCRIPTDIR
# The commands that `tumen doctor` prints open each firewall for a client in a network namespace.
. "$(dirname "$0")/../lib.sh"

ip netns add other
ip link add cluster type veth peer name eth0 netns other
ip address add 10.77.0.1/24 dev cluster
ip link set cluster up
ip -n other -batch - <<<$'address add 10.77.0.2/24 dev eth0\nlink set eth0 up\nlink set lo up'
configure case <<<$'bind_addr = "10.77.0.1"\naddresses { http = "127.0.0.1" }\nadvertise { http = "127.0.0.1" }'
install_package

# The findings of a check, as `status: message`, or their commands.
examine() { tumen doctor -json >report.json || [ $? = 2 ]; }
found() { jq -r --arg check "$1" '.Findings[] | select(.Check == $check) | "\(.Status): \(.Message)"' report.json; }
fix() { jq -r --arg check "$1" '.Findings[] | select(.Check == $check) | .Fix[]' report.json | bash -ex; }

say 'before the first start'
ufw --force enable
examine
prints '^ok: Docker [0-9]' found engine
prints '^ok: ' found cgroups
prints '^warning: no time server' found clock
prints '^warning: the name server at 127.0.0.53' found resolver
prints '^warning: ufw has no rule for 4647/tcp, 4648/tcp and 4648/udp' found firewall
fix firewall
examine
same 'the firewall' 'ok: ufw is active' "$(found firewall)"

say 'the agent logs its findings'
start_service
await prints 'no time server.*timedatectl set-ntp true' journalctl -u tumen -o cat
ip netns exec other tumen agent -client -node=other -bind=10.77.0.2 -data-dir=/root/case/other -servers=10.77.0.1 &>other.log &
are_open() { examine && prints '^ok: open to and from other$' found ports; }
await are_open

# Connections that are open stay so: only new ones tell.
say 'ufw'
ufw --force reset >/dev/null
ufw allow 22/tcp
ufw --force enable
examine
prints '^problem: other cannot reach 4647/tcp, 4648/tcp and 4648/udp' found ports
fix ports
await are_open

say 'firewalld'
ufw --force disable
systemctl start firewalld
are_closed() { examine && prints '^problem: other cannot reach 4647/tcp' found ports; }
await are_closed
prints '^warning: firewalld has no rule for 20000-32000/tcp' found firewall
fix ports
fix firewall
await are_open
same 'the firewall' 'ok: firewalld is active' "$(found firewall)"
