#!/usr/bin/env bash
# Builds a tarball and, where dpkg-deb exists, a Debian package below target/dist.
# usage: dist/package.sh [BINARY]   Without BINARY it builds the program first, with fat LTO.
set -euo pipefail
cd "$(dirname "$0")/.."

binary=${1-}
if [ -z "$binary" ]; then
  cargo build --profile release-lto --locked --package tumen
  binary=${CARGO_TARGET_DIR:-target}/release-lto/tumen
fi
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
machine=$(uname -m)
out=target/dist
name=tumen-$version-$machine-linux
rm -rf "$out"
root=$out/$name

install -D -m 755 "$binary" "$root/usr/bin/tumen"
install -D -m 644 dist/tumen.service "$root/usr/lib/systemd/system/tumen.service"
install -D -m 640 dist/tumen.hcl "$root/etc/tumen.d/tumen.hcl"
completion() { # SHELL FILE
  mkdir -p "$(dirname "$root/$2")"
  "$binary" completion "$1" >"$root/$2"
}
completion bash usr/share/bash-completion/completions/tumen
completion zsh usr/share/zsh/vendor-completions/_tumen
completion fish usr/share/fish/vendor_completions.d/tumen.fish
for file in README.md LICENSE-APACHE LICENSE-MIT; do
  install -D -m 644 "$file" "$root/usr/share/doc/tumen/$file"
done

tar -C "$root" --owner=0 --group=0 -czf "$out/$name.tar.gz" .
echo "$out/$name.tar.gz"

command -v dpkg-deb >/dev/null || exit 0
mkdir -p "$root/DEBIAN"
cat >"$root/DEBIAN/control" <<CONTROL
Package: tumen
Version: $version
Architecture: $(dpkg --print-architecture)
Maintainer: The Tumen authors <maintainers@example.invalid>
Depends: libc6
Recommends: docker.io | docker-ce, iproute2, nftables
Section: admin
Priority: optional
Description: Runs jobs on a cluster of machines
 One binary, compatible with the job files, commands and HTTP API of Nomad.
CONTROL
echo /etc/tumen.d/tumen.hcl >"$root/DEBIAN/conffiles"
dpkg-deb --root-owner-group --build "$root" "$out" >/dev/null
rm -r "$root/DEBIAN"
ls "$out"/*.deb
