# shellcheck shell=bash source-path=SCRIPTDIR
# Networks of tasks behind a firewall, before and after the command that the agent advises.
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../neighbour.sh"

advice() { node_field '.Attributes | to_entries[] | select(.key | test("^unique.bridge.*command$")).value'; }
has_no_advice() { [ -z "$(advice)" ]; }

follow_advice() { # REGEX
  await prints "$1" advice
  prints "open it with: $1" journalctl -u tumen -o cat
  sh -c "$(advice)"
  await has_no_advice
}

# A task finds all names, and is reached from its own node and from another one.
works() { # JOB PORT
  await prints '^192\.0\.2\.1$' lookup "$2" "$1.service.consul"
  prints '^192\.0\.2\.53$' lookup "$2" www.example.test
  prints hello beside "$2" curl -sS --max-time 20 "http://192.0.2.1:$2"
  is_reached "$@"
}

is_reached() { # JOB PORT
  await prints hello far curl -sS --max-time 20 "http://192.0.2.1:$2"
  await prints hello far curl -sS --max-time 20 -H "Host: $1.test" http://192.0.2.1
}

# A service of the mesh that is its own upstream, at port 9000.
mesh() { # PORT
  cat <<HCL
service {
  name = "mesh"
  port = "$1"
  connect {
    sidecar_service {
      proxy {
        upstreams {
          destination_name = "mesh"
          local_bind_port  = 9000
        }
      }
    }
  }
}
HCL
}

mesh_works() { await prints hello beside "$1" curl -sS --max-time 20 http://127.0.0.1:9000; }

purge() { # JOB…
  local job
  for job in "$@"; do curl -fsS -X DELETE "http://127.0.0.1:4646/v1/job/$job?purge=true" >/dev/null; done
  await prints '^0$' sh -c 'pgrep --count --exact busybox; true'
}

start_neighbour
configure case <<'HCL'
client {
  host_ip = "192.0.2.1"
  ingress {
    address = "192.0.2.1"
    http    = 80
  }
}
HCL
start_service
ufw allow 80/tcp

say 'Docker, when ufw is enabled later'
run_web early docker bridge 8001 "$(mesh 8001)"
works early 8001
ufw --force enable
run_web group docker bridge 8002
prints '^192\.0\.2\.53$' lookup 8002 www.example.test
is_reached group 8002
run_web plain docker host 8003
prints '^192\.0\.2\.53$' lookup 8003 www.example.test
prints 'cannot be looked up.*ufw allow in on' events_of plain

say 'Docker, after the advice'
follow_advice 'ufw allow in on br-nomad'
works early 8001
mesh_works 8001
run_web later docker host 8004
works later 8004

say 'the rule outlasts the network'
purge early group plain later
systemctl restart tumen
run_web again docker bridge 8005
works again 8005
purge again

say "the agent's own bridge behind ufw"
configure drivers <<<'client { options = { "driver.allowlist" = "exec" } }'
systemctl restart tumen
await node_is_ready
run_web own exec bridge 8006 "$(mesh 8006)"
follow_advice 'ufw allow in on nomad.* && ufw route allow'
works own 8006
mesh_works 8006

say "the agent's own bridge behind firewalld"
systemctl stop docker.socket docker
ufw disable
iptables -P FORWARD ACCEPT
systemctl start firewalld
firewall-cmd --add-port=80/tcp
await prints 'names,forwarding' node_field .Attributes
follow_advice 'firewall-cmd'
works own 8006
mesh_works 8006
