# shellcheck shell=bash
# A second machine inside of the guest: the network namespace `far`, 192.0.2.53, to which the guest is 192.0.2.1. It is
# the guest's name server, as if DHCP had named it, and knows only www.example.test.

far() { ip netns exec far "$@"; }

start_neighbour() {
  ip netns add far
  ip link add lan type veth peer name eth0 netns far
  ip address add 192.0.2.1/24 dev lan
  ip link set lan up
  far ip address add 192.0.2.53/24 dev eth0
  far ip link set eth0 up
  far dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --address=/#/ --host-record=www.example.test,192.0.2.53
  resolvectl dns lan 192.0.2.53
  await prints '^192\.0\.2\.53' getent ahostsv4 www.example.test
}

# A job whose only task serves the word `hello` at its port `http`, and has a name of the cluster in its environment.
web_job() { # NAME DRIVER NETWORK_MODE PORT [BLOCK]
  local config='command = "/usr/bin/busybox"'
  [ "$2" = exec ] || config=$'image = "local/busybox:1"\ncommand = "busybox"\nports = ["http"]'
  cat <<HCL
job "$1" {
  group "web" {
    network {
      mode = "$3"
      port "http" { static = $4 }
    }
    service {
      name = "$1"
      port = "http"
      tags = ["traefik.enable=true", "traefik.http.routers.$1.rule=Host(\`$1.test\`)"]
    }
    ${5-}
    task "web" {
      driver      = "$2"
      kill_signal = "SIGKILL"
      env { SELF = "$1.service.consul" }
      template {
        destination = "local/index.html"
        data        = "hello"
      }
      config {
        $config
        args = ["httpd", "-f", "-p", "$4", "-h", "/local"]
      }
      resources { memory = 64 }
    }
  }
}
HCL
}

run_web() { # NAME DRIVER NETWORK_MODE PORT [BLOCK]
  web_job "$@" | submit
  await job_is "$1" running
  await server_at "$4"
}

# The process of the web server with a port.
server_at() { pgrep --oldest --full "^[/a-z]*busybox httpd -f -p $1 "; }

# Runs a command of the guest in its network.
beside() { # PORT COMMAND…
  nsenter --net --target "$(server_at "$1")" "${@:2}"
}

# Looks a name up as it would. It gives up before a resolver would ask its second name server.
lookup() { # PORT NAME
  local server
  server=$(nsenter --all --root --target "$(server_at "$1")" \
    busybox sed -n '/^nameserver /{s///p;q}' /etc/resolv.conf)
  beside "$1" dig +short +tries=1 +time=3 "@$server" "$2"
}

events_of() { api "job/$1/allocations" 'max_by(.CreateIndex).TaskStates[].Events[].DisplayMessage'; }

node_field() { api "node/$(api nodes '.[0].ID')" "$1"; }
