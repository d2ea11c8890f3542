"""A copy of a cluster's disks leaves the original's bucket alone, and can continue as a new history beside it."""
import re
import shutil
import signal
import subprocess

import pytest
import tiered
from admin_calls import delete_topic, set_configs
from ours import ours, wait_for
from restores import Restore, await_backup, backup_settings, client, nodes, records
from watched import Watched, create, produce

pytestmark = pytest.mark.ours


@pytest.fixture
def settings(directory_bucket):
    return backup_settings(directory_bucket)


@pytest.fixture
def restore(tmp_path, settings):
    return Restore(tmp_path, settings)


def copy(source, target):
    subprocess.run(["cp", "-a", source, target], check=True)


def await_status(address, code):
    def printed():
        done = ours("cluster", "status", "-b", address, code=None)
        return done.code == code and (code == 0 or b"--new-history" in done.out) and done.out.decode()
    return wait_for(printed, seconds=90)


def contents(bucket):
    return {key: (bucket.path / key).read_bytes() for key in bucket.keys() if "/probe-" not in key}


def test_a_rolled_back_node_changes_nothing_until_it_continues_as_a_new_history(tmp_path, settings, restore, directory_bucket):
    with Watched(settings, data=tmp_path / "node") as node:
        tiered.fill(node, "history")
        create(node.address, ["plain", "gone"])
        produce(node.address, "plain", [b"shared"])
        assert "has no problem" in restore("-b", node.address, "--new-history", code=1)
    copy(tmp_path / "node", tmp_path / "copy")

    with Watched(settings, data=tmp_path / "node") as node:
        tiered.write(node.client, "history", range(100, 120))
        tiered.await_offload(node.address, "history", 40)
        produce(node.address, "plain", [b"abandoned"])
        await_backup(restore)
    old_id, objects = re.search(r"cluster (\S+) is", restore("--dry-run"))[1], contents(directory_bucket)

    with Watched(settings, data=tmp_path / "copy") as node:
        tiered.write(node.client, "history", range(25, 55))
        produce(node.address, "plain", [b"new"])
        delete_topic(client(node), "gone")
        assert "rolled back" in await_status(node.address, 1)
        assert tiered.metric(node, "failing_seconds") > 0
        assert "--new-history" in restore("-b", node.address, "--purge", code=1)
        assert "Another history" in downgrade(node)
        assert tiered.read(node.client, "history", 55) == list(range(55))
        assert tiered.offset(node.address, "history", tiered.EARLIEST_LOCAL) == 20
        assert contents(directory_bucket) == objects

        new_id = re.search(r"new history, in (\S+)/", restore("-b", node.address, "--new-history"))[1]
        assert "has no problem" in restore("-b", node.address, "--new-history", code=1)
        tiered.await_offload(node.address, "history", 50)
        await_backup(restore, "--from", new_id)
        await_status(node.address, 0)

    with Watched(settings, data=tmp_path / "copy") as node:
        assert tiered.read(node.client, "history", 55) == list(range(55))
        for name, source, expected in [("own", [], b"new"), ("other", ["--from", old_id], b"abandoned")]:
            restore("-b", node.address, "--topic", "plain", "--as", name, *source)
            assert [value for *_, value in records(node, name)] == [b"shared", expected]
    assert {key: data for key, data in contents(directory_bucket).items() if key in objects} == objects

    with Watched(settings, data=tmp_path / "restored") as node:
        restore("-b", node.address, "--from", new_id, "--force")
        assert tiered.read(node.client, "history", 55) == list(range(55))


def test_each_new_history_and_purge_names_the_earlier_directories(tmp_path, settings, restore):
    with Watched(settings, data=tmp_path / "node") as node:
        tiered.fill(node, "history")
        earlier = []
        for _ in range(2):
            said = restore("-b", node.address, "--new-history", "--force")
            earlier.append(re.search(r"--from (\S+) restores it", said)[1])
            assert {earlier[0]} <= set(re.findall(r"older records from (\S+)/", said)) <= set(earlier)
            await_backup(restore, "--from", re.search(r"new history, in (\S+)/", said)[1])
            said = restore("-b", node.address, "--purge", "--dry-run")
            assert sorted(re.findall(r"its own records in (\S+)/ and", said)) == sorted(earlier)


def downgrade(node):
    done = ours("kafka-features", "--bootstrap-server", node.address, "downgrade", "--feature", "ringlog.version=2", code=1)
    return done.out.decode() + done.err


def test_a_snapshot_with_the_current_tokens_does_not_displace_the_running_original(tmp_path, directory_bucket):
    settings = tiered.SHORT_INTERVALS | directory_bucket.settings | {"remote.log.manager.task.interval.ms": 5000}
    with Watched(settings, data=tmp_path / "original") as original:
        tiered.fill(original, "history")
        original.process.send_signal(signal.SIGSTOP)
        copy(tmp_path / "original", tmp_path / "clone")
        original.process.send_signal(signal.SIGCONT)
        with Watched(settings, data=tmp_path / "clone") as clone:
            set_configs(client(clone), "topic", "history", {"retention.ms": "1"})
            await_status(clone.address, 1)
        tiered.write(original.client, "history", range(25, 35))
        tiered.await_offload(original.address, "history", 30)
        assert tiered.read(original.client, "history", 35) == list(range(35))
        await_status(original.address, 0)


def test_a_node_that_moves_to_another_disk_keeps_its_history(tmp_path, settings, restore):
    with Watched(settings, data=tmp_path / "node") as node:
        tiered.fill(node, "history")
        node.kill()
    copy(tmp_path / "node", tmp_path / "moved")
    with Watched(settings, data=tmp_path / "moved") as node:
        tiered.write(node.client, "history", range(25, 35))
        tiered.await_offload(node.address, "history", 30)
        await_backup(restore)
        await_status(node.address, 0)


@pytest.mark.full
def test_a_cluster_that_is_rolled_back_continues_with_replicas_that_knew_different_manifests(tmp_path, settings, restore):
    with nodes(tmp_path, settings, 3) as cluster:
        cluster.create("history", 1, 3, config=tiered.TIERED)
        tiered.write(cluster.client, "history", range(25))
        tiered.await_offload(cluster.leader("history").address, "history", 20)
        cluster.kill()
        for node in cluster.nodes:
            copy(node.data, f"{node.data}.copy")

        cluster.start().await_isr("history", 3)
        tiered.write(cluster.client, "history", range(100, 130))
        tiered.await_offload(cluster.leader("history").address, "history", 50)
        cluster.kill()
        for node in cluster.nodes:
            shutil.rmtree(node.data)
            shutil.move(f"{node.data}.copy", node.data)

        cluster.start().await_isr("history", 3)
        tiered.write(cluster.client, "history", range(25, 65))
        await_status(cluster.address, 1)
        restore("-b", cluster.address, "--new-history")
        wait_for(lambda: all(tiered.segments(node.data, "history")[0] >= 50 for node in cluster.nodes), seconds=120)
        cluster.stop(cluster.leader("history").id)
        assert tiered.read(cluster.client, "history", 65) == list(range(65))


@pytest.mark.full
def test_a_request_for_a_restore_point_says_that_a_moved_node_watches_the_bucket(tmp_path, settings):
    settings |= {"remote.log.backup.interval.ms": 10_000, "remote.log.manager.task.interval.ms": 10_000}
    with Watched(settings, data=tmp_path / "node") as node:
        create(node.address, ["t"])
        wait_for(lambda: ours("backup", "-b", node.address, code=None).code == 0)
    copy(tmp_path / "node", tmp_path / "moved")

    with Watched(settings, data=tmp_path / "moved") as node:
        assert b"taken its place in the bucket" in ours("cluster", "status", "-b", node.address, code=None).out
        assert "checks that no copy of it uses the bucket" in ours("backup", "-b", node.address, timeout=180).err
        assert b"taken its place in the bucket" not in ours("cluster", "status", "-b", node.address, code=None).out
