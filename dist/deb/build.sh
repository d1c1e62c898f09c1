#!/usr/bin/env bash
# Writes the Debian package of the files that dist/package.sh has installed below ROOT.
# usage: dist/deb/build.sh ROOT VERSION FILE
set -euo pipefail
here=$(dirname "$0")
# shellcheck source=dist/common.sh
. "$here/../common.sh"
version=$2 file=$3
maintainer='The Tumen authors <maintainers@example.invalid>'

root=$1.deb
trap 'rm -rf "$root"' EXIT
cp -al "$1" "$root"
program=$root/usr/bin/tumen
arch=$(architecture_of "$program")
glibc=$(glibc_of "$program")

doc=$root/usr/share/doc/tumen
rm "$doc"/LICENSE-*
cat "$here/copyright" "$here/../../LICENSE-MIT" >"$doc/copyright"
gzip -9n >"$doc/changelog.gz" <<END
tumen ($version) unstable; urgency=medium

  * The changes are in docs/guides/upgrading.md of the source.

 -- $maintainer  $(date -R -d "@${SOURCE_DATE_EPOCH:-$(date +%s)}")
END
install -D -m 644 "$here/lintian-overrides" "$root/usr/share/lintian/overrides/tumen"

size=$(du -sk --apparent-size "$root" | cut -f 1)
install -D -m 755 -t "$root/DEBIAN" "$here"/{postinst,prerm,postrm}
echo /etc/tumen.d/tumen.hcl >"$root/DEBIAN/conffiles"
(cd "$root" && find usr -type f -exec md5sum {} + | sort -k 2) >"$root/DEBIAN/md5sums"
cat >"$root/DEBIAN/control" <<END
Package: tumen
Version: $version
Architecture: $arch
Maintainer: $maintainer
Installed-Size: $size${glibc:+
Depends: libc6 (>= $glibc), libgcc-s1}
Recommends: ca-certificates, docker.io | docker-ce | podman, iproute2, nftables
Suggests: git, openssh-client
Section: admin
Priority: optional
Description: runs jobs on a cluster of machines
 Tumen schedules containers and processes on a cluster, and keeps them running.
 It is one program, compatible with the job files, commands and HTTP API of
 Nomad.
END
# Every dpkg reads gzip, and unpacks it fastest.
dpkg-deb --root-owner-group -Zgzip "-z$(compression_of "$program")" --build "$root" "$file" >/dev/null
