#!/usr/bin/env bash
# Writes the container image of the files that dist/package.sh has installed below ROOT, as an archive
# for `docker load`. Libraries and tools come from the packages that this machine's apt knows.
# usage: dist/image/build.sh ROOT VERSION FILE
set -euo pipefail
here=$(dirname "$0")
# shellcheck source=dist/common.sh
. "$here/../common.sh"
version=$2 file=$3
program=$1/usr/bin/tumen
arch=$(architecture_of "$program")

PACKAGES=(busybox ca-certificates libc6 libgcc-s1 tini)
# The programs of busybox that get a name; `busybox NAME` runs the others.
APPLETS=(cat cp cut date df du echo env false grep head hostname id ip kill less ln ls mkdir mv nc
  nslookup ps rm sed sh sleep sort tail tar tee test touch tr true uname vi wc wget)

work=$(realpath "$1").image
trap 'rm -rf "$work"' EXIT
root=$work/root
mkdir -p "$work"/{apt/lists/partial,packages,archive} "$root"

# With lists of its own, apt needs no root, and no second architecture on this machine.
touch "$work/apt/status"
apt=(apt-get -qq -o "APT::Architecture=$arch" -o "APT::Architectures=$arch" -o Acquire::Languages=none
  -o "Dir::State=$work/apt" -o "Dir::State::status=$work/apt/status" -o "Dir::Cache=$work/apt"
  -o "APT::Sandbox::User=$(id -un)")
# If a source fails that has none of the packages, that does not matter.
"${apt[@]}" update >&2 || true
(cd "$work/packages" && "${apt[@]}" download "${PACKAGES[@]}" >&2) ||
  fail "apt could not download ${PACKAGES[*]} for $arch"

has_glibc=$(dpkg-deb --field "$work"/packages/libc6_*.deb Version)
needs_glibc=$(glibc_of "$program")
dpkg --compare-versions "$has_glibc" ge "${needs_glibc:-0}" ||
  fail "the program needs glibc $needs_glibc, and apt has $has_glibc"

# Packages name these directories with or without /usr.
for directory in bin lib lib64 sbin; do
  mkdir -p "$root/usr/$directory"
  ln -s "usr/$directory" "$root/$directory"
done
mkdir -p "$root"/{etc/ssl/certs,root,run,tmp,var/lib/dpkg/status.d}
chmod 1777 "$root/tmp"
ln -s ../run "$root/var/run"
for package in "${PACKAGES[@]}"; do
  dpkg-deb --fsys-tarfile "$work/packages/$package"_*.deb |
    tar -C "$root" -x --keep-directory-symlink --exclude={gconv,man,lintian,initramfs-tools,tini-static}
  # Scanners for vulnerabilities look here.
  dpkg-deb --field "$work/packages/$package"_*.deb >"$root/var/lib/dpkg/status.d/$package"
done
for applet in "${APPLETS[@]}"; do ln -s busybox "$root/usr/bin/$applet"; done
awk 1 "$root"/usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
rm -r "$root"/usr/{share/ca-certificates,sbin/update-ca-certificates}
printf '%s\n' root:x:0:0::/root:/bin/sh nobody:x:65534:65534::/:/bin/false >"$root/etc/passwd"
printf '%s\n' root:x:0: nogroup:x:65534: >"$root/etc/group"

cp -l "$program" "$root/usr/bin/"
cp -r "$1/etc/tumen.d" "$root/etc/"
cp -r "$1/usr/share/doc/tumen" "$root/usr/share/doc/"
install -m 755 "$here/entrypoint" "$root/usr/bin/tumen-entrypoint"

digest() { sha256sum | cut -d ' ' -f 1; }
archive "$root" >"$work/layer.tar"
layer=$(digest <"$work/layer.tar")
gzip -n "-$(compression_of "$program")" <"$work/layer.tar" >"$work/archive/$layer.tar.gz"
created=$(date -u -d "@${SOURCE_DATE_EPOCH:-$(date +%s)}" +%FT%TZ)
cat >"$work/config.json" <<END
{
  "architecture": "$arch",
  "os": "linux",
  "created": "$created",
  "config": {
    "Entrypoint": ["/usr/bin/tini", "--", "/usr/bin/tumen-entrypoint"],
    "Cmd": ["agent"],
    "Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin"],
    "Labels": {"org.opencontainers.image.title": "tumen", "org.opencontainers.image.version": "$version"}
  },
  "rootfs": {"type": "layers", "diff_ids": ["sha256:$layer"]},
  "history": [{"created": "$created", "created_by": "dist/package.sh"}]
}
END
config=$(digest <"$work/config.json").json
mv "$work/config.json" "$work/archive/$config"
# With localhost in the name, no engine asks a registry for it.
cat >"$work/archive/manifest.json" <<END
[{"Config": "$config", "RepoTags": ["localhost/tumen:$version", "localhost/tumen:latest"], "Layers": ["$layer.tar.gz"]}]
END
tar -C "$work/archive" --owner=0 --group=0 -cf "$file" manifest.json "$config" "$layer.tar.gz"
