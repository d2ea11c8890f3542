#!/usr/bin/env bash
# Installs the clients that the tests need into .cache/ (or $RINGLOG_CACHE). What is there already is left alone.
#
#   install.sh --system         only the Debian packages of the quick tier
#   install.sh                  what the quick tier needs
#   install.sh --full           also Kafka 3.9, Burrow, franz-go, Confluent's JavaScript serializers,
#                               Azurite, SeaweedFS, and the previous release of Ringlog
#   install.sh --applications   what the quick tier needs, and Flink, Spark, Debezium, PostgreSQL, Iceberg, Spring Kafka and sarama
#   install.sh --engines        what the quick tier needs, the virtual machine of engines/vm (as root), and Testcontainers
#
# Python, Java, Maven, Node.js and Go must be on the PATH, in the versions below: Debian's are too old. As root, it installs other missing
# tools with apt-get. It lists what is still missing and exits 0, and the tests that need it are skipped. A download that fails is an error.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
full=false applications=false engines=false
case "$*" in
  '' | --system) ;;
  --full) full=true ;;
  --applications) applications=true ;;
  --engines) engines=true ;;
  *) echo "usage: install.sh [--system | --full | --applications | --engines]" >&2; exit 2 ;;
esac
cache=${RINGLOG_CACHE:-$here/../../.cache}
mkdir -p "$cache"
cache=$(cd "$cache" && pwd)

has() { command -v "$1" >/dev/null; }
report() { echo "install.sh: missing: $*" >&2; }

# at_least MAJOR.MINOR COMMAND…: compares the first version number that the command prints.
at_least() {
  [[ $("${@:2}" 2>/dev/null) =~ ([0-9]+)(\.([0-9]+))? ]] &&
    ((BASH_REMATCH[1] * 1000 + ${BASH_REMATCH[3]:-0} >= ${1%.*} * 1000 + ${1#*.}))
}
has_python() { at_least 3.15 "$1" --version && "$1" -c "import $2" 2>/dev/null; }
has_venv() { has_python python3 ensurepip; }
has_java() { at_least 25.0 javac --version; }
has_maven() { at_least 3.10 mvn --batch-mode --version; }
has_node() { at_least 26.0 node --version && has npm; }
has_go() { at_least 1.27 go version; }
# An upgrade of Python breaks the virtual environments that it created, or leaves them on the old version.
is_usable() { has_python "$1/bin/python" pip; }

# A part is done when its stamp holds the checksum of the files that describe it. The stamp is removed before an update,
# which may be interrupted.
checksum() { cat "$@" | sha256sum; }
current() { [ -f "$cache/$1.stamp" ] && [ "$(cat "$cache/$1.stamp")" = "$(checksum "${@:2}")" ]; }
stamp() { checksum "${@:2}" >"$cache/$1.stamp"; }

toolchains() {
  has_venv || report "Python 3.15 or later, with venv"
  has_java || report "JDK 25 or later"
  has_maven || report "Maven 3.10 or later"
  has_node || report "Node.js 26 or later, with npm"
  if $full || $applications || $engines; then has_go || report "Go 1.27 or later"; fi
}

system_tools() {
  local pair missing=()
  for pair in kcat:kcat chromium:chromium openssl:openssl curl:curl ip:iproute2 unshare:util-linux \
    mkfs.ext4:e2fsprogs mkfs.xfs:xfsprogs strip:binutils systemd-analyze:systemd kinit:krb5-user; do
    PATH=$PATH:/usr/sbin:/sbin has "${pair%:*}" || missing+=("$pair")
  done
  # The event loop of the KDC, and Kerberos for kcat.
  for pair in libverto-libev.so.1:libverto-libev1 sasl2/libgssapiv2.so.2:libsasl2-modules-gssapi-mit; do
    compgen -G "/usr/lib/*/${pair%:*}" >/dev/null || [ -e "/usr/lib64/${pair%:*}" ] || missing+=("$pair")
  done
  if $full; then for pair in skopeo umoci; do has $pair || missing+=("$pair:$pair"); done; fi
  if $engines; then
    for pair in qemu-system-x86_64:qemu-system-x86 mmdebstrap:mmdebstrap socat:socat xzcat:xz-utils; do has "${pair%:*}" || missing+=("$pair"); done
  fi
  [ ${#missing[@]} != 0 ] || return 0

  if [ "$EUID" = 0 ] && has apt-get; then
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]#*:}" >/dev/null
  else
    for pair in "${missing[@]}"; do report "${pair%:*} (Debian package ${pair#*:})"; done
  fi
}

# jars STAMP POM DIRECTORY GOAL [OPTION…]
jars() {
  if current "$1" "$here/$2" && [ -d "$cache/$3" ]; then return; fi
  rm -rf "$cache/$1.stamp" "${cache:?}/$3"
  # The class archive is valid only for the jars that it was built from.
  [ "$1" != kafka ] || rm -f "$cache/kafka/classes.jsa"
  MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS:-}" mvn -q -B -f "$here/$2" "${@:4}" -DoutputDirectory="$cache/$3"
  stamp "$1" "$here/$2"
}

application_jars() {
  local name goal=(dependency:copy-dependencies -DincludeScope=runtime)
  for name in flink-1 flink-2 spark spring avro-converter; do
    jars "$name" "applications/pom-$name.xml" "applications/$name" "${goal[@]}"
  done
  # Connect takes each subdirectory of plugin.path for a plugin, and provides its own API.
  jars debezium applications/pom-debezium.xml applications/debezium/postgres "${goal[@]}" -DexcludeGroupIds=org.apache.kafka,org.slf4j
  jars iceberg applications/pom-iceberg.xml applications/iceberg/sink "${goal[@]}" -DexcludeGroupIds=org.apache.kafka,org.slf4j
}

with_maven() {
  has_java && has_maven || return 0
  jars kafka pom.xml kafka/libs dependency:copy-dependencies
  jars kafka-4.4 pom-kafka-4.4.xml kafka-4.4/libs dependency:copy-dependencies
  jars ecosystem pom-ecosystem.xml ecosystem/libs dependency:copy-dependencies -DexcludeTransitive=true
  jars avro pom-avro.xml avro/libs dependency:copy-dependencies -DexcludeTransitive=true
  jars legacy-java legacy/pom.xml legacy/java dependency:copy
  if $applications; then application_jars; fi
  if $engines; then jars testcontainers-java engines/testcontainers/pom.xml testcontainers/java dependency:copy-dependencies; fi
  $full || return 0
  jars kafka-3 legacy/pom-kafka-3.xml legacy/kafka-3 dependency:copy-dependencies
}

# An existing environment is updated in place, because a test run may be using it.
environment() {
  is_usable "$1" || python3 -m venv --clear "$1"
  # The script bin/pip names the path at which the environment was created.
  "$1/bin/python" -m pip install -q --disable-pip-version-check --no-compile -r "$2"
}

with_pip() {
  has_venv || return 0
  if ! current python "$here/requirements.txt" || ! is_usable "$cache/venv"; then
    rm -f "$cache/python.stamp"
    environment "$cache/venv" "$here/requirements.txt"
    stamp python "$here/requirements.txt"
  fi
  if ! current legacy-python "$here/legacy/requirements.txt" || ! is_usable "$cache/legacy/venv"; then
    rm -f "$cache/legacy-python.stamp"
    environment "$cache/legacy/venv" "$here/legacy/requirements.txt"
    # From Python 3.12 on the six that comes with kafka-python 1.4.7 cannot be imported; six itself takes its place.
    "$cache/legacy/venv/bin/python" -c 'import kafka' 2>/dev/null ||
      (cd "$cache"/legacy/venv/lib/python3*/site-packages && cp six.py kafka/vendor/six.py)
    stamp legacy-python "$here/legacy/requirements.txt"
  fi
}

# node_modules STAMP PACKAGE DIRECTORY
node_modules() {
  if current "$1" "$here/$2" && [ -d "$cache/$3/node_modules" ]; then return; fi
  rm -f "$cache/$1.stamp"
  mkdir -p "$cache/$3"
  cp "$here/$2" "$cache/$3/"
  npm install --include=dev --prefix "$cache/$3" --no-audit --no-fund --loglevel=error >/dev/null
  stamp "$1" "$here/$2"
}

with_npm() {
  has_node || return 0
  node_modules npm package.json npm
  if $full; then node_modules serializers-npm serializers/package.json serializers; fi
  if $full; then node_modules azurite stores/package.json azurite; fi
}

with_go() {
  $full && has_go || return 0
  if current franz-go "$here"/go/* && [ -d "$cache/franz-go/bin" ]; then return; fi
  rm -f "$cache/franz-go.stamp"
  mkdir -p "$cache/franz-go"
  cd "$cache/franz-go"
  cp "$here"/go/* .
  go build -mod=mod -o bin/logins .
  go build -mod=mod -o bin/counter counter.go
  go test -mod=mod -c -vet=off -o bin/kgo.test github.com/twmb/franz-go/pkg/kgo
  stamp franz-go "$here"/go/*
}

franz_go_sr() {
  $full && has_go || return 0
  local sources=("$here"/serializers/{go.mod,main.go})
  if current serializers-go "${sources[@]}" && [ -d "$cache/serializers/bin" ]; then return; fi
  rm -f "$cache/serializers-go.stamp"
  mkdir -p "$cache/serializers/go"
  cd "$cache/serializers/go"
  cp "${sources[@]}" .
  go build -mod=mod -o ../bin/sr .
  stamp serializers-go "${sources[@]}"
}

sarama() {
  $applications && has_go || return 0
  local module name sources=$here/applications/sarama
  for module in "$sources"/*.mod; do
    name=sarama-$(basename "$module" .mod)
    if current "$name" "$module" "$sources/main.go" && [ -x "$cache/applications/$name/client" ]; then continue; fi
    rm -f "$cache/$name.stamp"
    mkdir -p "$cache/applications/$name"
    cd "$cache/applications/$name"
    cp "$module" go.mod
    cp "$sources/main.go" .
    go build -mod=mod -o client .
    stamp "$name" "$module" "$sources/main.go"
  done
}

# conda_packages STAMP LIST DIRECTORY DESCRIPTION
conda_packages() {
  if current "$1" "$here/$2" && [ -d "$cache/$3/bin" ]; then return; fi
  local conda
  conda=$(command -v micromamba || command -v mamba || command -v conda) || { report "micromamba, for $4"; return; }
  rm -rf "$cache/$1.stamp" "${cache:?}/$3"
  "$conda" create -y -q -p "$cache/$3" --override-channels -c conda-forge --file "$here/$2" >/dev/null
  stamp "$1" "$here/$2"
}

with_conda() {
  conda_packages minio conda.txt minio MinIO
  if $full; then conda_packages seaweedfs stores/conda.txt seaweedfs SeaweedFS; fi
  # None of these needs a container engine.
  conda_packages deployment deployment/conda.txt deployment "Helm, Kubernetes' control plane, Docker Compose and actionlint"
  if $applications; then conda_packages postgresql applications/conda.txt applications/postgresql PostgreSQL; fi
  if $engines; then conda_packages engines engines/conda.txt engines "the kubelet, CoreDNS and Docker's client"; fi
}

guest() {
  $engines || return 0
  local files=("$here"/engines/guest/{build,init})
  if current guest "${files[@]}" && [ -f "$cache/guest/disk" ]; then return; fi
  if [ "$EUID" != 0 ] || [ "$(uname -m)" != x86_64 ] || ! has mmdebstrap || ! grep -qx ID=debian /etc/os-release; then
    report "root on Debian for x86-64, to build the virtual machine"
    return
  fi
  # An interrupted build can leave the host's /dev and /proc mounted in there.
  rm -rf --one-file-system "$cache/guest.stamp" "$cache/guest"
  "$here/engines/guest/build" "$cache/guest"
  stamp guest "${files[@]}"
}

# testcontainers LANGUAGE COMMAND…: builds a program of engines/testcontainers in a copy of its directory.
testcontainers() {
  local files
  mapfile -t files < <(find "$here/engines/testcontainers/$1" -type f | sort)
  if current "testcontainers-$1" "${files[@]}" && [ -d "$cache/testcontainers/$1" ]; then return; fi
  rm -rf "$cache/testcontainers-$1.stamp" "$cache/testcontainers/$1"
  mkdir -p "$cache/testcontainers"
  cp -R "$here/engines/testcontainers/$1" "$cache/testcontainers/"
  (cd "$cache/testcontainers/$1" && "${@:2}")
  stamp "testcontainers-$1" "${files[@]}"
}

testcontainers_programs() {
  $engines || return 0
  if has_go; then testcontainers go go build -mod=mod -o start .; fi
  if has cargo; then testcontainers rust cargo install --quiet --debug --path . --root . --target-dir target; fi
}

kubernetes_schemas() {
  has_venv || return 0
  if current kubernetes "$here/deployment/requirements.txt" && is_usable "$cache/kubernetes"; then return; fi
  rm -f "$cache/kubernetes.stamp"
  environment "$cache/kubernetes" "$here/deployment/requirements.txt"
  stamp kubernetes "$here/deployment/requirements.txt"
}

pyiceberg() {
  $applications && has_venv || return 0
  if current pyiceberg "$here/applications/requirements.txt" && is_usable "$cache/applications/pyiceberg"; then return; fi
  rm -f "$cache/pyiceberg.stamp"
  environment "$cache/applications/pyiceberg" "$here/applications/requirements.txt"
  stamp pyiceberg "$here/applications/requirements.txt"
}

# server PACKAGE DIRECTORY PROGRAM…: links to the programs if they are installed. Otherwise their Debian package is unpacked,
# because installing it would start a service.
server() {
  local package=$1 directory=$cache/$2 program
  # The package is removed last, so one that remains was not unpacked completely.
  if ls "$directory/$package"_*.deb &>/dev/null; then rm -rf "$directory"; fi
  [ ! -x "$directory/usr/bin/$3" ] || return 0
  if type "${@:3}" &>/dev/null; then
    mkdir -p "$directory/usr/bin"
    for program in "${@:3}"; do ln -sf "$(command -v "$program")" "$directory/usr/bin/"; done
  elif has apt-get && has dpkg-deb; then
    mkdir -p "$directory"
    cd "$directory"
    if ! apt-get download -qq "$package" &>/dev/null; then
      # The system's package lists are missing or stale. A private copy needs no root.
      local lists=(-o "Dir::State::Lists=$cache/apt" -o "Dir::Cache=$cache/apt")
      mkdir -p "$cache/apt/partial"
      apt-get "${lists[@]}" update -qq
      apt-get "${lists[@]}" download -qq "$package"
    fi
    dpkg-deb -x "$package"_*.deb .
    mkdir -p usr/bin
    for program in "${@:3}"; do [ -e "usr/bin/$program" ] || ln -s "../sbin/$program" usr/bin/; done
    rm "$package"_*.deb
  else
    report "${*:3} (Debian package $package)"
  fi
}

servers() {
  server prometheus prometheus prometheus promtool
  server krb5-kdc krb5-kdc krb5kdc kdb5_util
  server krb5-admin-server krb5-admin-server kadmin.local
  if $full; then server burrow legacy/burrow Burrow; fi
}

# The releases share most dependencies.
previous_release() {
  $full && has git && has cargo || return 0
  local commit target=$cache/released/target
  for commit in 19c43844 884f4a16 09e0ba73; do
    RINGLOG_CACHE=$cache RINGLOG_RELEASE_TARGET=${RINGLOG_RELEASE_TARGET:-$target} "$here/released/build.sh" $commit --quiet
  done
  rm -rf "$target"
}

semver_checks() {
  $full && has cargo || return 0
  # Optimizing it would take far longer than it runs.
  CARGO_PROFILE_DEV_DEBUG=false cargo install --quiet --locked --debug --root "$cache/semver" cargo-semver-checks@0.52.0
}

class_archive() {
  [ -d "$cache/kafka/libs" ] && is_usable "$cache/venv" && has_java || return 0
  # Only the build of the JVM that wrote an archive can read it.
  if current class-archive <(java --version) && [ -f "$cache/kafka/classes.jsa" ]; then return; fi
  rm -f "$cache/class-archive.stamp" "$cache/kafka/classes.jsa"
  if "$cache/venv/bin/python" "$here/class_archive.py"; then
    stamp class-archive <(java --version)
  else
    echo "install.sh: no class archive; JVMs will start more slowly" >&2
  fi
}

toolchains
system_tools
[ "$*" != --system ] || exit 0
# Checkouts may share a cache.
exec 9>"$cache/install.lock"
if has flock && ! flock -n 9; then
  echo "install.sh: waiting for another install into $cache" >&2
  flock 9
fi

pids=()
for part in with_maven with_pip with_npm with_go franz_go_sr sarama with_conda guest testcontainers_programs kubernetes_schemas pyiceberg servers previous_release semver_checks; do
  "$part" &
  pids+=($!)
done
failed=false
for pid in "${pids[@]}"; do wait "$pid" || failed=true; done
if $failed; then echo "install.sh: a download or a build failed, see above" >&2; exit 1; fi

class_archive
echo "clients ready in $cache"
