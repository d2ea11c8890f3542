"""A single node does not serve an old copy of one disk, and a volume that is mounted late stays intact."""
import contextlib
import shlex
import shutil
import subprocess
from collections.abc import Iterator

import needs
import pytest
from clusters import LONG_SESSIONS, Cluster, Node
from ours import ours, wait_for
from test_cluster_faults import VALUES
from test_cluster_identity import create

pytestmark = pytest.mark.ours


def refusal(node, line=None):
    assert node.spawn(line or node.line()).process.wait(60) == 1
    return node.said()


@contextlib.contextmanager
def mounted(volume, point) -> Iterator[None]:
    needs.root("mount a directory")
    if subprocess.run(["mount", "--bind", volume, point], check=False).returncode:
        pytest.skip("needs root with CAP_SYS_ADMIN to mount a directory")
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", point], check=False)


@pytest.mark.parametrize("is_formatted", [False, pytest.param(True, marks=pytest.mark.full)])
def test_an_old_copy_of_one_disk_stops_the_start(tmp_path, is_formatted):
    node, disk, copy = Node(tmp_path, 1), tmp_path / "second", tmp_path / "copy"
    with Cluster([node], {**LONG_SESSIONS, "log.dirs": f"{node.data},{disk}"}) as cluster:
        if not is_formatted:
            node.data.mkdir()
        cluster.start().stop(1)
        shutil.copytree(disk, copy)
        node.start().ready()
        for topic in "ab":
            create(cluster, topic, [1])
        node.kill()

        original = disk.rename(tmp_path / "original")
        shutil.copytree(copy, disk)
        assert f"{disk}: this log directory is an older copy" in refusal(node)

        shutil.rmtree(disk)
        original.rename(disk)
        node.start().ready()
        assert cluster.read("a") == cluster.read("b") == {0: VALUES}

        node.stop()
        shutil.rmtree(disk)
        copy.rename(disk)
        subprocess.run(shlex.split(refusal(node).split("run: ")[-1].splitlines()[0]), check=True)
        node.start().ready()


@pytest.mark.parametrize("end", ["crash", "shutdown"])
def test_a_snapshot_of_one_disk_of_the_last_process_stops_the_start(tmp_path, end):
    node, disk = Node(tmp_path, 1), tmp_path / "second"
    with node.started({"log.dirs": f"{node.data},{disk}"}):
        file, seen = disk / ".ringlog/generations", set()
        snapshot = file.read_bytes()
        if end == "crash":
            wait_for(lambda: seen.add((node.data / ".ringlog/generations").read_bytes()) or len(seen) > 3, every=0.05)
            node.kill()
        else:
            node.stop()
    file.write_bytes(snapshot)
    assert "is an older copy" in refusal(node)


def test_a_new_cluster_is_announced_and_can_be_forbidden(tmp_path):
    node = Node(tmp_path, 1)
    node.configure({"auto.format.enable": "false"})
    assert "Is its volume mounted?" in refusal(node)
    assert not node.data.exists()

    try:
        node.spawn([*node.line(), "--override", "auto.format.enable=true"]).ready()
        [warning] = [line for line in node.said().splitlines() if "creating a new cluster" in line]
        assert "WARN" in warning
        node.stop()
        node.start().ready()
        node.stop()

        for cluster_id in (["-t", "b3RoZXItY2x1c3Rlci0wMQ"], []):
            shutil.rmtree(node.data)
            ours("kafka-storage", "format", *cluster_id, "-c", node.file)
            node.start().ready()
            node.stop()
    finally:
        node.kill()


def test_no_cluster_is_created_under_a_mount_point_of_fstab(tmp_path):
    needs.root("replace /etc/fstab in a mount namespace")
    node, fstab = Node(tmp_path, 1), tmp_path / "fstab"
    node.configure({})
    fstab.write_text(f"/dev/sdz {node.data} ext4 nofail 0 2\n")
    with_fstab = [needs.program("unshare"), "--mount", "sh", "-c", 'mount --bind "$0" /etc/fstab && exec "$@"', fstab]
    if subprocess.run([*with_fstab, "true"], check=False).returncode:
        pytest.skip("needs CAP_SYS_ADMIN and a file /etc/fstab to replace it in a mount namespace")

    try:
        assert "which /etc/fstab lists, is not mounted" in refusal(node, [*with_fstab, *node.line()])
        node.spawn([*with_fstab, *node.line(), "--override", "auto.format.enable=true"]).ready()
    finally:
        node.kill()


def test_a_volume_that_is_mounted_under_the_new_cluster_keeps_its_records(tmp_path):
    node = Node(tmp_path, 1)
    with Cluster([node], LONG_SESSIONS) as cluster:
        node.start().ready()
        create(cluster, "t", [1])
        node.stop()
        volume = node.data.rename(tmp_path / "volume")

        node.start().ready()
        cluster.create("t", 1, 1)
        assert cluster.write("t", [b"interim"]) == []
        with mounted(volume, node.data):
            assert node.process.wait(60) == 1
            assert "another log directory was mounted" in node.said()
            node.start().ready()
            assert cluster.read("t") == {0: VALUES}
            node.stop()

        node.start().ready()
        assert cluster.read("t") == {0: [b"interim"]}
