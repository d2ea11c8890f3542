"""What `cargo xtask release` has built: the files, and the image as an engine runs it. The release workflow runs these before it publishes.

The quick tier runs them on the same packages of the debug build.
"""
import filecmp
import json
import pathlib
import re
import ssl
import subprocess
import tarfile

import needs
import pytest
from containers import PACKAGING, USER, Container, Host
from processes import wait_for

pytestmark = [pytest.mark.ours, pytest.mark.artifacts]
COMPRESSED_SIZE_MAX = 60_000_000


@pytest.fixture
def host(tmp_path):
    with Host(tmp_path) as host:
        yield host


def run(*line, **options):
    return subprocess.run(line, stdout=subprocess.PIPE, text=True, check=True, **options).stdout


def inside(container, script, stdin=""):
    done = container.exec("bash", "-euo", "pipefail", "-c", script, stdin=stdin)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_checksums_cover_every_file():
    sums = needs.artifact("SHA256SUMS")
    checked = re.findall(r"(?m)^(.*): OK$", run("sha256sum", "--check", sums, cwd=sums.parent, env={"LC_ALL": "C"}))
    assert sorted([*checked, sums.name]) == sorted(it.name for it in sums.parent.iterdir())
    assert sorted(it.rsplit(".")[-1] for it in checked) == ["deb", "gz", "tar", "tgz"]


def test_the_tarball_the_package_and_the_image_have_the_same_binary(host, tmp_path):
    run("tar", "--extract", "--strip-components=1", "--one-top-level=tarball", "--file", needs.artifact("*.tar.gz"), cwd=tmp_path)
    run("dpkg-deb", "--extract", needs.artifact("*.deb"), tmp_path / "deb")
    for prefix in [tmp_path / "tarball", tmp_path / "deb/usr", host.image.root / "usr"]:
        assert filecmp.cmp(prefix / "bin/ringlog", host.image.root / "usr/bin/ringlog", shallow=False)
        assert "aws-lc-sys" in (prefix / "share/doc/ringlog/THIRD-PARTY-LICENSES").read_text(errors="replace")
    for name in ["doc/ringlog/LICENSE", "doc/ringlog/server.properties", "man/man1/ringlog.1.gz", "bash-completion/completions/ringlog"]:
        assert (tmp_path / "tarball/share" / name).stat().st_size

    versions = re.findall(r"GLIBC_([\d.]+)", run("objdump", "--dynamic-syms", tmp_path / "deb/usr/bin/ringlog"))
    newest = max(versions, key=lambda it: [int(part) for part in it.split(".")])
    assert run("dpkg-deb", "--field", needs.artifact("*.deb"), "Depends").startswith(f"libc6 (>= {newest}),")
    assert "libgssapi-krb5-2" in run("dpkg-deb", "--field", needs.artifact("*.deb"), "Recommends")


def test_the_tarball_serves_from_usr_local(tmp_path):
    needs.root("mount a throwaway root")
    (tmp_path / "release.tar.gz").write_bytes(needs.artifact("*.tar.gz").read_bytes())
    script = """
        tar --extract --file release.tar.gz --directory /usr/local --strip-components=1
        PATH=/usr/local/bin:$PATH
        ringlog >/tmp/output &
        until grep -q "^ready: " /tmp/output; do kill -0 $!; sleep 0.1; done
        echo hello | ringlog produce greetings
        ringlog consume greetings --exit
    """
    assert run(PACKAGING / "throwaway-root", tmp_path, "timeout", "600", "sh", "-euc", script) == "hello\n"


def test_the_debian_package_installs_serves_and_keeps_its_data():
    needs.root("mount a throwaway root"), needs.program("systemd-analyze")
    run(PACKAGING / "debian/check", needs.artifact("*.deb").parent)


@pytest.mark.full
def test_skopeo_and_umoci_accept_the_image(host, tmp_path):
    archive, skopeo = needs.artifact("*.oci.tar"), [needs.program("skopeo"), "--insecure-policy"]
    assert host.image.compressed_size <= COMPRESSED_SIZE_MAX
    # The second is the format of `docker load`. A copy verifies the digests.
    for transport in ["oci-archive", "docker-archive"]:
        run(*skopeo, "copy", "--quiet", f"{transport}:{archive}", f"dir:{tmp_path / transport}")
        assert json.loads(run(*skopeo, "inspect", "--config", f"{transport}:{archive}"))["config"] == host.image.config

    with tarfile.open(archive) as layout:
        [manifest] = json.load(layout.extractfile("index.json"))["manifests"]
    run("tar", "--extract", "--one-top-level=layout", "--file", archive, cwd=tmp_path)
    tag = manifest["annotations"]["org.opencontainers.image.ref.name"]
    run(needs.program("umoci"), "unpack", "--image", f"layout:{tag}", "bundle", cwd=tmp_path)
    process = json.loads((tmp_path / "bundle/config.json").read_text())["process"]
    assert (process["args"], process["user"]["uid"]) == (["/usr/bin/container-start"], USER)
    run("diff", "--recursive", "--no-dereference", tmp_path / "bundle/rootfs", host.image.root)


def test_the_entrypoint_serves_as_process_1_without_privileges_or_io_uring(host):
    node = Container(host, "ringlog", {}, {}).start()
    host.publish(("127.0.0.1", 9092), node, 9092)
    wait_for(lambda: node.exec("container-ready").returncode == 0)

    [pid] = node.init()
    status = dict(re.findall(r"(?m)^(\w+):\s*(.*)$", pathlib.Path(f"/proc/{pid}/status").read_text()))
    assert (status["Name"], status["NSpid"].split()[-1], status["Seccomp"], int(status["CapEff"], 16)) == ("ringlog", "1", "2", 0)
    assert set(status["Uid"].split() + status["Gid"].split()) == {str(USER)}
    assert re.search(r"I/O driver +posix", node.said())
    assert "Read-only file system" in node.exec("touch", "/tmp/file").stderr

    # Records survive both kinds of stop.
    records = ""
    for record, stop in [("one\n", node.terminate), ("two\n", node.kill)]:
        assert host.kcat("localhost:9092", "-P", "-t", "orders", stdin=record).returncode == 0
        records += record
        assert stop() in (0, None)
        node.start().ready()
        assert host.kcat("localhost:9092", "-C", "-t", "orders", "-e").stdout == records
    assert node.said().count("stopped cleanly") == 1


def test_kafkas_tools_are_where_other_images_have_them(host):
    node = Container(host, "ringlog", {}, {"/var/lib/kafka/data": (data := host.volume("data"))})
    node.start().ready()
    inside(node, "kafka-console-producer --bootstrap-server localhost:9092 --topic orders", stdin="one\n")
    for tool in ["kafka-topics", "kafka-topics.sh", "/opt/kafka/bin/kafka-topics.sh"]:
        assert inside(node, f"{tool} --bootstrap-server localhost:9092 --list") == "orders\n"
    assert (data / "orders-0").is_dir()


def test_testcontainers_can_change_and_run_its_scripts(host):
    script = """
        source /etc/confluent/docker/bash-config
        sed -i /KAFKA_ZOOKEEPER_CONNECT/d /etc/confluent/docker/configure
        echo > /etc/confluent/docker/ensure
        /etc/confluent/docker/configure
        /etc/kafka/docker/run
    """
    wait = "while [ ! -f /tmp/start.sh ]; do sleep 0.1; done; /tmp/start.sh"
    node = Container(host, "ringlog", {}, {}, ["sh", "-c", wait], root_mode="rw").start()
    inside(node, "cat >/tmp/new && chmod +x /tmp/new && mv /tmp/new /tmp/start.sh", stdin=f"#!/bin/bash -e{script}")
    node.ready()
    # Its check for a listening port: 9092 in hexadecimal.
    inside(node, "cat /proc/net/tcp* | awk '{print $2}' | grep -i ':0*2384'")
    inside(node, "touch /var/lib/kafka/data/file /bitnami/kafka/file /opt/kafka/logs/file")


def test_the_base_has_working_programs_certificates_and_a_package_database(host):
    node, root = Container(host, "kafka-0", {}, {}), host.image.root
    assert inside(node, "getent hosts kafka-0").split() == [node.address, "kafka-0"]
    assert inside(node, "id -un") == "ringlog\n"
    assert "dns" in (root / "etc/nsswitch.conf").read_text()
    assert len(ssl.create_default_context(cafile=root / "etc/ssl/certs/ca-certificates.crt").get_ca_certs()) > 100

    # ldd exits with 1 for the scripts among them.
    libraries = node.exec("bash", "-c", "ldd /usr/bin/*").stdout
    assert "libc.so.6 =>" in libraries and "not found" not in libraries

    packages = re.findall(r"(?m)^Package: (.*)\nStatus: install ok installed$", (root / "var/lib/dpkg/status").read_text())
    assert {"libc6", "bash"} <= set(packages)
    assert [it for it in packages if not (root / "usr/share/doc" / it / "copyright").is_file()] == []
