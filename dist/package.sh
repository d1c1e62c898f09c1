#!/usr/bin/env bash
# Builds a tarball, a Debian package and a container image below target/dist.
# usage: dist/package.sh [--arch amd64|arm64] [--only tar|deb|image]... [BINARY]
# Without BINARY it builds the program first: for --arch, or for each architecture whose tools are
# installed. TUMEN_PROFILE names Cargo's profile (default: release-lto).
set -euo pipefail
umask 022
# shellcheck source=dist/common.sh
. "$(dirname "$0")/common.sh"

usage() { fail 'usage: dist/package.sh [--arch amd64|arm64] [--only tar|deb|image]... [BINARY]'; }
wanted='' binary='' only=()
while [ "$#" != 0 ]; do
  case "$1 ${2-}" in
    '--arch amd64' | '--arch arm64') wanted=$2 && shift ;;
    '--only tar' | '--only deb' | '--only image') only+=("$2") && shift ;;
    -*) usage ;;
    *) if [ -z "$binary" ]; then binary=$1; else usage; fi ;;
  esac
  shift
done
[ ! -e "$binary" ] || binary=$(realpath "$binary")
cd "$(dirname "$0")/.."

profile=${TUMEN_PROFILE:-release-lto}
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
out=target/dist
mkdir -p "$out"
work=$(mktemp -d "$out/work.XXXX")
trap 'rm -rf "$work"' EXIT

is_native() { [ "$(machine_of "$1")" = "$(uname -m)" ]; }

# Prints the commands that install what a build for another architecture lacks.
lacking() { # ARCH
  local machine target
  machine=$(machine_of "$1")
  target=$machine-unknown-linux-gnu
  is_native "$1" && return
  [ -d "$(rustc --print target-libdir --target "$target")" ] || echo "  rustup target add $target"
  has "$machine-linux-gnu-gcc" || echo "  apt install gcc-${machine/_/-}-linux-gnu libc6-dev-$1-cross"
}

# Compiles the program, and sets $binary.
build() { # ARCH
  local machine target directory=${CARGO_TARGET_DIR:-target}
  local cargo=(cargo build --profile "$profile" --locked --package tumen)
  if ! is_native "$1"; then
    machine=$(machine_of "$1")
    target=$machine-unknown-linux-gnu
    directory+=/$target
    cargo+=(--target "$target" --config "target.$target.linker='$machine-linux-gnu-gcc'")
  fi
  "${cargo[@]}"
  [ "$profile" = dev ] && binary=$directory/debug/tumen || binary=$directory/$profile/tumen
}

# Whether to write a format. One that --only does not name is left out if its tool is missing.
makes() { # FORMAT TOOL
  [ "${#only[@]}" = 0 ] || [[ " ${only[*]} " = *" $1 "* ]] || return 1
  has "$2" && return
  [ "${#only[@]}" = 0 ] || fail "--only $1 needs $2"
  note "the format $1 is left out: it needs $2"
  return 1
}

# Installs the files that all formats have.
stage() { # ROOT
  local file
  install -D -m 755 "$binary" "$1/usr/bin/tumen"
  install -D -m 644 dist/tumen.service "$1/usr/lib/systemd/system/tumen.service"
  install -D -m 640 dist/tumen.hcl "$1/etc/tumen.d/tumen.hcl"
  install -D -m 644 dist/completion/bash "$1/usr/share/bash-completion/completions/tumen"
  install -D -m 644 dist/completion/zsh "$1/usr/share/zsh/vendor-completions/_tumen"
  install -D -m 644 dist/completion/fish "$1/usr/share/fish/vendor_completions.d/tumen.fish"
  for file in README.md LICENSE-APACHE LICENSE-MIT; do
    install -D -m 644 "$file" "$1/usr/share/doc/tumen/$file"
  done
}

# Writes the formats of $binary.
package() {
  local arch name root
  arch=$(architecture_of "$binary")
  [ "${wanted:-$arch}" = "$arch" ] || fail "$binary is a program for $arch, not for $wanted"
  name=$(machine_of "$arch")-linux
  root=$work/$arch
  rm -f "$out"/tumen-*-"$name".tar.gz "$out"/tumen_*_"$arch".deb "$out"/tumen-*-"$arch"-image.tar
  stage "$root"
  if makes tar tar; then
    archive "$root" | gzip -n "-$(compression_of "$binary")" >"$out/tumen-$version-$name.tar.gz"
    echo "$out/tumen-$version-$name.tar.gz"
  fi
  if makes deb dpkg-deb; then
    dist/deb/build.sh "$root" "$version" "$out/tumen_${version}_$arch.deb"
    echo "$out/tumen_${version}_$arch.deb"
  fi
  if makes image apt-get; then
    if dist/image/build.sh "$root" "$version" "$out/tumen-$version-$arch-image.tar"; then
      echo "$out/tumen-$version-$arch-image.tar"
    else
      # It is the only format that needs a network.
      [ "${#only[@]}" = 0 ] || exit 1
      note "the image for $arch is left out"
    fi
  fi
  rm -r "$root"
}

if [ -n "$binary" ]; then
  package
  exit
fi
for arch in ${wanted:-amd64 arm64}; do
  commands=$(lacking "$arch")
  if [ -z "$commands" ]; then
    build "$arch"
    package
  elif [ -n "$wanted" ]; then
    fail "a build for $arch needs:"$'\n'"$commands"
  else
    note "$arch is left out. A build for it needs:"$'\n'"$commands"
  fi
done
