#!/usr/bin/env bash
# Installs what `cargo xtask test arm64` needs: as root, the cross compiler and qemu with apt-get; and unless Rust has the arm64
# target, a toolchain of VERSION with it from conda-forge into DIRECTORY. What cannot be installed is left for the caller to report.
#
#   install.sh DIRECTORY VERSION
set -euo pipefail
directory=${1:?usage: install.sh DIRECTORY VERSION} version=${2:?usage: install.sh DIRECTORY VERSION}
target=aarch64-unknown-linux-gnu

has() { command -v "$1" >/dev/null; }

if ! { has qemu-aarch64 && has aarch64-linux-gnu-gcc; } && [ "$EUID" = 0 ] && has apt-get; then
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross >/dev/null
fi

if [ -d "$(rustc --print target-libdir --target $target)" ] || [ -f "$directory/installed" ] || ! has micromamba; then exit 0; fi
rm -rf "$directory"
# conda-forge gets a Rust release later than rustup does.
if micromamba create -y -q -p "$directory" --override-channels -c conda-forge "rust=$version" "rust-std-$target=$version" >/dev/null; then
  touch "$directory/installed"
fi
