#!/usr/bin/env bash
# Builds a release from git history, in the debug profile, as .cache/released/COMMIT/ringlog. The upgrade tests run it.
#
#   build.sh COMMIT [CARGO OPTION…]
#
# RINGLOG_RELEASE_TARGET names a target directory to reuse dependencies from. It must not be this checkout's, which it would overwrite.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
commit=${1:?usage: build.sh COMMIT [CARGO OPTION…]}
home=$(realpath -m "${RINGLOG_CACHE:-$root/.cache}/released/$commit")
[ ! -x "$home/ringlog" ] || exit 0
if ! git -C "$root" cat-file -e "$commit^{commit}" 2>/dev/null; then
  echo "build.sh: missing: commit $commit; a shallow clone needs git fetch --unshallow" >&2
  exit 0
fi

work=$home/build
target=${RINGLOG_RELEASE_TARGET:-$work/target}
rm -rf "$work"
mkdir -p "$work"
trap 'rm -rf "$work"' EXIT
# With the commit's timestamps, cargo would take a reused directory's artifacts for current.
git -C "$root" archive "$commit" | tar -x --touch -C "$work"

CARGO_INCREMENTAL=0 cargo build --locked --manifest-path "$work/Cargo.toml" --target-dir "$target" --workspace --bin ringlog \
  --config profile.dev.debug=false "${@:2}"
cp "$target/debug/ringlog" "$work/ringlog.new"
mv "$work/ringlog.new" "$home/ringlog"
