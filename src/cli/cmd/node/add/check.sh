# Describes this machine, one NAME=VALUE a line. $loader is the one that the program needs, if any.
say() { echo "$1=$2"; }
free() { # DIRECTORY: KiB
  dir=$1
  while [ ! -d "$dir" ]; do dir=$(dirname "$dir"); done
  df -Pk "$dir" | tail -n 1 | tr -s ' ' | cut -d ' ' -f 4
}
hash_of() { sha256sum "$1" 2>/dev/null | cut -d ' ' -f 1; }
listens() { # PROTOCOL PORT STATE, in hexadecimal
  cat "/proc/net/$1" "/proc/net/${1}6" 2>/dev/null | grep -qi ": [0-9A-F]*:$2 [0-9A-F]*:0000 $3 "
}

say system "$(uname -s)"
say architecture "$(uname -m)"
say name "$(uname -n)"
say user "$(id -u)"
say free_program "$(free /usr/local/bin)"
say free_data "$(free /var/lib/tumen)"
say glibc "$(getconf GNU_LIBC_VERSION 2>/dev/null | cut -d ' ' -f 2)"
[ -z "$loader" ] || [ -e "$loader" ] || say lacks_loader yes
say program "$(hash_of /usr/local/bin/tumen)"
if [ -e /usr/lib/systemd/system/tumen.service ] && version=$(/usr/bin/tumen version 2>/dev/null); then
  say package "$(hash_of /usr/bin/tumen)"
  say package_version "$(echo "$version" | head -n 1)"
fi
if [ -e /var/lib/tumen/tls/ca.pem ]; then
  say authority "$(grep -v -e - /var/lib/tumen/tls/ca.pem | base64 -d | sha256sum | cut -d ' ' -f 1)"
  say token "$(sed -n 's/^# Joined with the token //p' /etc/tumen.d/tumen.hcl)"
fi

running=
if [ -d /run/systemd/system ]; then
  say systemd yes
  systemctl is-active --quiet tumen && running=yes
elif [ -e /run/tumen.pid ]; then
  grep -q tumen "/proc/$(cat /run/tumen.pid)/cmdline" 2>/dev/null && running=yes
fi
say running "$running"
if [ -z "$running" ]; then
  listens tcp 1226 0A && say taken 4646
  listens tcp 1227 0A && say taken 4647
  { listens tcp 1228 0A || listens udp 1228 07; } && say taken 4648
fi
exit 0
