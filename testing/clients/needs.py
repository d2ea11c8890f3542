"""The only reasons to skip a test: a missing tool, or a missing privilege. Each reason says what to install.

Helpers call these where they build a command line, so a test needs no declaration of its own. What Ringlog serves is never a reason.
"""
import contextlib
import os
import pathlib
import pwd
import shutil
import subprocess
from collections.abc import Iterator

import pytest

CACHE = pathlib.Path(os.environ.get("RINGLOG_CACHE", pathlib.Path(__file__).resolve().parents[2] / ".cache"))
ARTIFACTS = pathlib.Path(os.environ.get("RINGLOG_ARTIFACTS", pathlib.Path(__file__).resolve().parents[2] / "target/release-artifacts"))

#: The Debian package of each program.
PACKAGES = {
    "chromium": "chromium", "curl": "curl", "ip": "iproute2", "kcat": "kcat", "kinit": "krb5-user", "mkfs.ext4": "e2fsprogs",
    "nsenter": "util-linux", "openssl": "openssl", "unshare": "util-linux", "skopeo": "skopeo", "socat": "socat", "ss": "iproute2",
    "systemd-analyze": "systemd", "umoci": "umoci",
}

#: The toolchain of each program that Debian has only in an older version.
TOOLCHAINS = {"java": "JDK 25", "javac": "JDK 25", "keytool": "JDK 25", "node": "Node.js 26"}

#: What install.sh puts into the cache, by path.
INSTALLED = {
    "kafka/libs": "Kafka's jars (JDK 25 and Maven 3.10, then install.sh)",
    "kafka-4.4/libs": "the jars of Kafka 4.4 (JDK 25 and Maven 3.10, then install.sh)",
    "avro/libs": "the jar of Apache Avro (JDK 25 and Maven 3.10, then install.sh)",
    "npm/node_modules": "kafkajs and axe-core (Node.js 26, then install.sh)",
    "legacy/venv": "kafka-python 1.4.7 (install.sh)",
    "prometheus/usr/bin": "Prometheus (Debian package prometheus, then install.sh)",
    **{f"{name}/usr/bin": f"MIT's KDC (Debian package {name}, then install.sh)" for name in ("krb5-kdc", "krb5-admin-server")},
    "minio/bin": "MinIO (micromamba, then install.sh)",
    "seaweedfs/bin": "SeaweedFS (micromamba, then install.sh --full)",
    "azurite/node_modules": "Azurite (Node.js 26, then install.sh --full)",
    "legacy/java": "the jars of old clients (JDK 25 and Maven 3.10, then install.sh)",
    "legacy/kafka-3": "the jars of Kafka 3.9 (JDK 25 and Maven 3.10, then install.sh --full)",
    "legacy/burrow/usr/bin": "Burrow (Debian package burrow, then install.sh --full)",
    "deployment/bin": "Helm, Kubernetes' control plane, Docker Compose and actionlint (micromamba, then install.sh)",
    "kubernetes/bin": "kubernetes-validate (install.sh)",
    "released/19c43844/ringlog": "release 0.2 (a clone with its history, then install.sh --full)",
    "released/884f4a16/ringlog": "release 0.3 (a clone with its history, then install.sh --full)",
    "released/09e0ba73/ringlog": "release 0.4 (a clone with its history, then install.sh --full)",
    "franz-go/bin": "franz-go (Go 1.27, then install.sh --full)",
    "serializers/node_modules": "Confluent's JavaScript serializers (Node.js 26, then install.sh --full)",
    "serializers/bin": "franz-go's sr (Go 1.27, then install.sh --full)",
    **{f"testcontainers/{name}": f"Testcontainers for {name.title()} (install.sh --engines)" for name in ("java", "go", "rust")},
    "applications/postgresql/bin": "PostgreSQL (micromamba, then install.sh --applications)",
    "applications/pyiceberg/bin": "pyiceberg (install.sh --applications)",
    **{f"applications/{name}": f"the jars of {name} (JDK 25 and Maven 3.10, then install.sh --applications)"
       for name in ("avro-converter", "debezium", "flink-1", "flink-2", "iceberg", "spark", "spring")},
    **{f"applications/sarama-{version}/client": f"sarama {version} (Go 1.27, then install.sh --applications)"
       for version in ("1.45.2", "1.63.0")},
}

#: Set by conftest.py. The quick tier has only what install.sh installs without options.
is_quick_tier = False


def program(name: str) -> str:
    """The path of a program."""
    if path := shutil.which(name):
        return path
    source = TOOLCHAINS.get(name) or f"Debian package {PACKAGES[name]}"
    pytest.skip(f"needs {name} ({source})")


def installed(name: str) -> pathlib.Path:
    """The path of something in the cache."""
    # Also where the cache has it, since CI's does not.
    assert not (is_quick_tier and "install.sh --" in INSTALLED.get(name, "")), f"mark this test `full`: it needs {INSTALLED[name]}"
    if not (CACHE / name).exists():
        pytest.skip(f"needs {INSTALLED[name]}")
    return CACHE / name


def sasl_module(name: str, package: str) -> None:
    """A mechanism of Cyrus SASL, which kcat uses."""
    if not any(any(pathlib.Path("/usr").glob(f"{where}/sasl2/lib{name}.so*")) for where in ("lib/*", "lib*")):
        pytest.skip(f"needs kcat's {name} (Debian package {package})")


def artifact(pattern: str) -> pathlib.Path:
    """The path of a file that `cargo xtask release` has built."""
    found = list(ARTIFACTS.glob(pattern))
    if not found:
        pytest.skip("needs the release artifacts (cargo xtask release)")
    [path] = found
    return path


def engine(name: str) -> None:
    """`docker` or `kubernetes`. The tests delete volumes and namespaces there, so an engine that is merely installed does not count."""
    if os.environ.get("RINGLOG_TEST_ENGINE") != name:
        pytest.skip(f"needs a disposable {name} engine (cargo xtask test containers)")


def node() -> list[str]:
    """The start of a command line that runs a script with kafkajs."""
    return ["env", f"NODE_PATH={installed('npm/node_modules')}", program("node")]


def root(purpose: str) -> None:
    if os.geteuid() != 0:
        pytest.skip(f"needs root to {purpose}")


def unprivileged(path: pathlib.Path) -> dict:
    """The options of `subprocess` that run this program as `nobody` instead of root. Empty for any other user."""
    if os.geteuid() != 0:
        return {}
    nobody = pwd.getpwnam("nobody")
    options = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
    if subprocess.run(["test", "-x", path], check=False, **options).returncode:
        pytest.skip(f"needs a checkout whose .cache the user nobody can read, because {path.name} does not run as root")
    return options


def network_namespace() -> list[str]:
    """The start of a command line that runs in a new network namespace."""
    line = [program("unshare"), "--net", *(["--map-root-user"] if os.geteuid() else [])]
    if subprocess.run([*line, "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs root (CAP_SYS_ADMIN) or unprivileged user namespaces to create a network namespace")
    return line


@contextlib.contextmanager
def file_system(directory: pathlib.Path, size: str, *options: str) -> Iterator[None]:
    """Mounts a new ext4 file system without reserved blocks at a new directory. `options` go to mkfs."""
    root("mount a loop device")
    image = directory.with_name(f"{directory.name}.image")
    directory.mkdir()
    subprocess.run([program("mkfs.ext4"), "-q", "-m", "0", *options, image, size], check=True, capture_output=True)
    if subprocess.run(["mount", "-o", "loop", image, directory], check=False).returncode:
        pytest.skip("needs root with CAP_SYS_ADMIN to mount a loop device")
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", directory], check=False)
