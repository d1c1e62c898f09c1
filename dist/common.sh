# shellcheck shell=bash
# What the scripts that build packages share.

note() { echo "dist/package.sh: $1" >&2; }
fail() { note "$1" && exit 1; }
has() { command -v "$1" >/dev/null; }

# Debian's name of the architecture of a program, from its ELF header.
architecture_of() { # PROGRAM
  [ -f "$1" ] || fail "there is no file $1"
  case $(od -A n -t x1 -N 20 "$1" | tr -d ' \n') in
    7f454c46*3e00) echo amd64 ;;
    7f454c46*b700) echo arm64 ;;
    *) fail "$1 is not a Linux program for amd64 or arm64" ;;
  esac
}

# The kernel's name of an architecture.
machine_of() { # ARCH
  case $1 in
    amd64) echo x86_64 ;;
    arm64) echo aarch64 ;;
  esac
}

# The oldest version of glibc that loads a program; nothing if it needs none.
glibc_of() { # PROGRAM
  has readelf || fail 'readelf is needed: apt install binutils'
  LC_ALL=C readelf --wide --version-info "$1" |
    sed -n 's/.*Name: GLIBC_\([0-9.]*\) *Flags: none.*/\1/p' | sort -V | tail -n 1
}

# The level of compression for a program: one with more than 100 MiB is a debug build, for a test.
compression_of() { # PROGRAM
  if [ "$(stat -c %s "$1")" -gt $((100 << 20)) ]; then echo 1; else echo 6; fi
}

# Prints a tar archive of a directory, whose files belong to root.
archive() { # DIRECTORY
  tar -C "$1" --sort=name --owner=0 --group=0 --numeric-owner -c .
}
