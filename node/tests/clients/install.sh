#!/usr/bin/env bash
# Installs what the client suite, the rigs and the comparison with Kafka need, from the package registries: clients into .cache/ of
# the checkout, and from Debian's packages the tools that are missing (Python, npm, Maven, a JDK, Go, kcat, Chromium, XFS's tools). Does nothing
# where it is already there.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cache=${RINGLOG_CACHE:-$(cd "$here/../../.." && pwd)/.cache}
mkdir -p "$cache"
need() { command -v "$1" >/dev/null || { echo "install.sh: '$1' is missing: $2" >&2; exit 1; }; }
# A part is done when its stamp holds the checksum of the file that asked for it.
current() { [ -f "$cache/$1.stamp" ] && [ "$(cat "$cache/$1.stamp")" = "$(sha256sum <"$2")" ]; }
stamp() { sha256sum <"$2" >"$cache/$1.stamp"; }

sudo=; [ "$(id -u)" = 0 ] || sudo=sudo
missing=()
want() { PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null || missing+=("$2"); }
want kcat kcat; want python3 python3; want npm npm; want mvn maven; want javac default-jdk-headless; want mkfs.xfs xfsprogs
want go golang-go; want chromium chromium
python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
if [ ${#missing[@]} != 0 ]; then
  need apt-get "install by hand: ${missing[*]}"
  $sudo apt-get update -qq
  $sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
fi

with_maven() {
  if ! current kafka "$here/pom.xml"; then
    rm -rf "$cache/kafka"
    mvn -q -B -f "$here/pom.xml" dependency:copy-dependencies -DoutputDirectory="$cache/kafka/libs"
    stamp kafka "$here/pom.xml"
  fi
  if ! current legacy-java "$here/legacy/pom.xml"; then
    rm -rf "$cache/legacy/java"
    mvn -q -B -f "$here/legacy/pom.xml" dependency:copy -DoutputDirectory="$cache/legacy/java"
    stamp legacy-java "$here/legacy/pom.xml"
  fi
  if ! current kafka-3 "$here/legacy/pom-kafka-3.xml"; then
    rm -rf "$cache/legacy/kafka-3"
    mvn -q -B -f "$here/legacy/pom-kafka-3.xml" dependency:copy-dependencies -DoutputDirectory="$cache/legacy/kafka-3"
    stamp kafka-3 "$here/legacy/pom-kafka-3.xml"
  fi
  if ! current ecosystem "$here/pom-ecosystem.xml"; then
    rm -rf "$cache/ecosystem"
    mvn -q -B -f "$here/pom-ecosystem.xml" dependency:copy-dependencies -DexcludeTransitive=true \
      -DoutputDirectory="$cache/ecosystem/libs"
    stamp ecosystem "$here/pom-ecosystem.xml"
  fi
}

# Into the environment that is there, if there is one: somebody may be using it.
environment() {
  "$1/bin/python" -c 'import pip' 2>/dev/null || python3 -m venv --clear "$1"
  "$1/bin/pip" install -q --disable-pip-version-check -r "$2"
}

with_pip() {
  if ! current python "$here/requirements.txt"; then
    environment "$cache/venv" "$here/requirements.txt"
    stamp python "$here/requirements.txt"
  fi
  if ! current legacy-python "$here/legacy/requirements.txt"; then
    environment "$cache/legacy/venv" "$here/legacy/requirements.txt"
    # From Python 3.12 on the six that comes with kafka-python 1.4.7 cannot be imported; six itself takes its place.
    "$cache/legacy/venv/bin/python" -c 'import kafka' 2>/dev/null ||
      (cd "$cache"/legacy/venv/lib/python3*/site-packages && cp six.py kafka/vendor/six.py)
    stamp legacy-python "$here/legacy/requirements.txt"
  fi
}

with_others() {
  if ! current npm "$here/package.json"; then
    mkdir -p "$cache/npm" && cp "$here/package.json" "$cache/npm/"
    npm install --include=dev --prefix "$cache/npm" --no-audit --no-fund --silent
    stamp npm "$here/package.json"
  fi
  [ -x /usr/bin/Burrow ] || unpack burrow "$cache/legacy/burrow"
  unpack prometheus "$cache/prometheus"
}

# One of Debian's packages, unpacked and not installed, since it would start a service.
unpack() {
  [ ! -d "$2/usr/bin" ] || return 0
  need apt-get "fetches $1; unpack its package into $2 by hand"
  need dpkg-deb "unpacks $1"
  mkdir -p "$2"
  (cd "$2" && { apt-get download -qq "$1" >/dev/null 2>&1 || { $sudo apt-get update -qq && apt-get download -qq "$1" >/dev/null; }; } && dpkg-deb -x "$1"_*.deb . && rm "$1"_*.deb)
}

# Each in a shell of its own, which ends at its first failure.
export -f current stamp need unpack environment with_maven with_pip with_others
export here cache sudo
pids=()
for part in with_maven with_pip with_others; do
  bash -euo pipefail -c "$part" &
  pids+=($!)
done
failed=
for pid in "${pids[@]}"; do wait "$pid" || failed=yes; done
[ -z "$failed" ] || { echo "install.sh: not everything could be installed, see above" >&2; exit 1; }
[ -f "$cache/kafka/classes.jsa" ] || python3 -B "$here/class_archive.py" || echo "install.sh: no archive of classes; JVMs start slower" >&2
echo "clients ready in $cache"
