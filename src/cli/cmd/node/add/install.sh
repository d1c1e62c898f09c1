# Installs the uploaded $program, joins if there is a $config, and starts the agent. Without a $unit,
# that of the package is used.
set -eu
data=/var/lib/tumen
log=/var/log/tumen.log
has_systemd() { [ -d /run/systemd/system ]; }
stop() {
  if has_systemd; then
    systemctl stop tumen 2>/dev/null || true
  elif [ -e /run/tumen.pid ]; then
    pid=$(cat /run/tumen.pid)
    kill "$pid" 2>/dev/null || true
    while kill -0 "$pid" 2>/dev/null; do sleep 1; done
  fi
}

if [ -e "$program.new" ]; then
  "$program.new" version >/dev/null || { # if it lacks a library, it says so
    rm "$program.new"
    exit 1
  }
  mv -f "$program.new" "$program"
fi
if [ -n "$config" ]; then
  stop
  rm -rf "$data/tls" # from an earlier membership
  mkdir -p /etc/tumen.d "$data"
  file=/etc/tumen.d/tumen.hcl
  if [ -e $file ] && ! grep -q '^# Joined with the token ' $file; then
    mv $file $file.old
    echo "The configuration that was there is now in $file.old"
  fi
  umask 077
  printf '%s' "$config" >$file
  printf 'join_token = "%s"\n' "$token" >/etc/tumen.d/join-token.hcl
  umask 022
fi

if has_systemd; then
  own=/etc/systemd/system/tumen.service
  if [ -n "$unit" ]; then
    printf '%s' "$unit" >$own
  elif grep -qs '^ExecStart=/usr/local/bin/tumen ' $own; then
    rm $own # its program is gone
  fi
  systemctl daemon-reload
  systemctl reenable --quiet tumen
  systemctl restart tumen || {
    journalctl -u tumen -n 20 --no-pager -o cat >&2
    exit 1
  }
else
  stop
  setsid "$program" agent -config=/etc/tumen.d </dev/null >>$log 2>&1 &
  pid=$!
  echo $pid >/run/tumen.pid
  while [ ! -e "$data/tls/agent.pem" ]; do
    kill -0 $pid 2>/dev/null || {
      tail -n 20 $log >&2
      exit 1
    }
    sleep 1
  done
fi
rm -f /etc/tumen.d/join-token.hcl # it is used up
