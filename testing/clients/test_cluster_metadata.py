"""A cluster node's metadata log under faults: damage is fetched again without touching partitions, and a full disk is survived."""
import contextlib
import errno
import shutil
import socket
import struct

import needs
import pytest
from admin_calls import delete_topic
from clusters import LONG_SESSIONS, LONG_TIMEOUTS, Cluster, KafkaNode, Node
from ours import ours, wait_for

pytestmark = pytest.mark.ours
LOG = "__cluster_metadata-0"
VALUES = [b"%d" % n for n in range(100)]
SNAPSHOTS = {"metadata.log.max.record.bytes.between.snapshots": 1500}
REFETCHES = "fetches it from the quorum again"


def flip(file, position):
    with open(file, "r+b") as opened:
        opened.seek(position % file.stat().st_size)
        byte = opened.read(1)[0]
        opened.seek(-1, 1)
        opened.write(bytes([byte ^ 0x40]))


def contents(folder):
    return {file.relative_to(folder): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def remove(log, *patterns):
    for file in [file for pattern in patterns for file in log.glob(pattern)]:
        file.unlink()


def identities(node):
    """A partition that was copied again has other inodes."""
    return (node.data / "meta.properties").read_text(), {file: file.stat().st_ino for file in node.data.glob("t-*/*.log")}


def fill(cluster):
    cluster.start().create("t", 1)
    assert cluster.write("t", VALUES) == []
    cluster.settled("t")


def check_refetch(node, damage):
    node.stop()
    ours("verify", node.data)
    damage(node.data / LOG)
    damaged, before = contents(node.data / LOG), identities(node)
    assert b"the node fetches it from the quorum" in ours("verify", node.data, code=1).out

    node.start().ready()
    assert REFETCHES in node.said()
    assert not damaged or damaged in map(contents, node.data.glob(f"{LOG}.*-stray"))
    assert identities(node) == before


@pytest.mark.full
def test_a_corrupt_last_batch_is_not_taken_for_a_torn_write(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)]) as cluster:
        fill(cluster)
        cluster[3].stop()
        cluster.create("late", 1, 2)
        cluster.kill()
        node, before = cluster[2], identities(cluster[2])
        segment = node.segment(LOG)
        flip(segment, segment.read_bytes().rindex(b"late"))
        # This mark is not flushed, so a power cut can take it.
        (node.data / ".ringlog/metadata-flushed").unlink()
        assert "is damaged" in ours("cluster", "recover", node.file, "--yes", code=1).err

        # The node remembers its loss across a crash, and nothing else acts on the incomplete log.
        node.start().says(REFETCHES)
        node.kill()
        assert "metadata log" in ours("cluster", "recover", node.file, "--yes", code=1).err
        assert "Start the node first" in ours("hand-back", node.file, code=None).err
        cluster[3].start()
        node.start().says("no active controller supplies it")
        assert "is the active controller" not in node.said() + cluster[3].said()

        cluster.start().settled("t")
        assert all(each.knows("late") for each in cluster.nodes)
        assert identities(node) == before
        assert cluster.read("t") == {0: VALUES}


@pytest.mark.full
@pytest.mark.parametrize("victim", [1, 3, 4], ids=["combined", "controller", "broker"])
def test_every_kind_of_damage_is_fetched_again(tmp_path, victim):
    nodes = [Node(tmp_path, 1), Node(tmp_path, 2), Node(tmp_path, 3, "controller"), Node(tmp_path, 4, "broker")]
    with Cluster(nodes, SNAPSHOTS) as cluster:
        fill(cluster)
        node, log = cluster[victim], cluster[victim].data / LOG
        wait_for(lambda: any(log.glob("*.checkpoint")))
        for damage in (lambda log: flip(min(log.glob("*.log")), 70), lambda log: flip(min(log.glob("*.log")), 12),
                       lambda log: flip(max(log.glob("*.checkpoint")), 70), lambda log: remove(log, "*.checkpoint"),
                       lambda log: remove(log, "*.log", "*.checkpoint"), shutil.rmtree):
            check_refetch(node, damage)
            cluster.settled("t")

        for damage in (lambda file: flip(file, 0), lambda file: file.unlink()):
            node.stop()
            damage(log / "quorum-state")
            damage(log / "partition.metadata")
            assert b"quorum-state" in ours("verify", node.data, code=1).out
            node.start().ready()
            assert "is restored from" in node.said()
            assert REFETCHES not in node.said()

        # The quorum needs every other voter now.
        cluster.settled("t")
        cluster[2].stop()
        cluster.create("after", 1, 2)
        assert cluster.read("t") == {0: VALUES}


@pytest.mark.full
def test_a_static_voter_fetches_its_log_from_kafka(tmp_path):
    with Cluster([KafkaNode(tmp_path, 1, "controller"), Node(tmp_path, 2)], {"min.insync.replicas": 1}) as cluster:
        cluster[1].format()
        cluster[2].format()
        cluster.start().create("t", 1, 1)
        assert cluster.write("t", VALUES) == []
        check_refetch(cluster[2], shutil.rmtree)
        assert cluster.read("t") == {0: VALUES}


@pytest.mark.full
def test_a_leader_that_reads_corruption_makes_way(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], {"controller.quorum.fetch.timeout.ms": 60_000}) as cluster:
        fill(cluster)
        leader = cluster.active_controller()
        flip(leader.segment(LOG), 7)
        cluster.add(Node(tmp_path, 4, "broker")).start().ready()
        assert leader.process.wait(60) == 1
        assert "at byte 0 is corrupt" in leader.said()
        leader.start().ready()
        assert REFETCHES in leader.said()


def test_the_only_voter_refuses_to_start_and_changes_nothing(tmp_path):
    voter, broker = Node(tmp_path, 1, "controller"), Node(tmp_path, 2, "broker")
    with Cluster([voter, broker], LONG_SESSIONS) as cluster:
        cluster.start().create("t", 1, 1)
        voter.votes()

        def is_copied():
            return voter.segment(LOG).read_bytes() == broker.segment(LOG).read_bytes()

        def stops_with_a_complete_copy():
            """The voter can append a record, such as a directory assignment, just before it stops."""
            cluster.start()
            wait_for(is_copied)
            voter.stop()
            return is_copied()

        wait_for(stops_with_a_complete_copy)
        for damage in (lambda: flip(voter.segment(LOG), -1), lambda: shutil.rmtree(voter.data / LOG)):
            damage()
            before = contents(voter.data)
            assert voter.start().process.wait(60) == 1
            assert "this node is the only voter" in voter.said()
            assert contents(voter.data) == before
            assert b"the metadata log is damaged" in ours("verify", voter.data, code=1).out

        shutil.copytree(broker.data / LOG, voter.data / LOG)
        cluster.start().create("after", 1, 1)
        assert broker.knows("t")


@pytest.mark.full
def test_a_quorum_with_full_disks_elects_a_leader_and_deletes_a_topic(tmp_path):
    disk = tmp_path / "disk"
    nodes = [Node(tmp_path, n) for n in (1, 2, 3)]
    for node in nodes:
        node.data = disk / str(node.id)
    with needs.file_system(disk, "200M", "-b", "4096"), Cluster(nodes, SNAPSHOTS) as cluster:
        fill(cluster)
        leader = cluster.active_controller()
        with open(disk / "filler", "wb", buffering=0) as filler, pytest.raises(OSError, match=f"Errno {errno.ENOSPC}"):
            while True:
                filler.write(bytes(4096))

        leader.kill()
        others = [node for node in nodes if node is not leader]
        for node in others:
            node.says(f"broker {leader.id} is fenced")
        cluster.create("wide", 500, 2)
        delete_topic(cluster.client, "t")
        wait_for(lambda: not any(node.knows("t") for node in others))
        assert any("is using its reserve" in node.said() for node in others)


@pytest.mark.full
def test_a_node_joins_a_leader_whose_snapshots_keep_disappearing(tmp_path):
    with Cluster([Node(tmp_path, 1)], {**LONG_SESSIONS, **SNAPSHOTS, "min.insync.replicas": 1}) as cluster:
        log = cluster.start()[1].data / LOG
        remove(log, "*.log")
        cluster[1].says("The metadata log is restored from memory")
        wait_for(lambda: list(log.glob("*.checkpoint")) and not (log / f"{0:020}.log").exists())

        joining = cluster.add(Node(tmp_path, 2, "broker")).start()

        def has_asked():
            for file in log.glob("*.checkpoint"):
                file.unlink(missing_ok=True)
            return cluster[1].said().count("restored from memory") > 5 or joining.READY in joining.said()

        wait_for(has_asked, seconds=60)
        joining.ready()
        assert cluster[1].runs


@pytest.mark.parametrize("damage", [
    pytest.param(lambda log: remove(log, "*.log"), id="deleted"),
    pytest.param(lambda log: [file.write_bytes(b"") for file in log.glob("*.log")], id="truncated", marks=pytest.mark.full),
    pytest.param(shutil.rmtree, id="directory", marks=pytest.mark.full),
])
def test_a_log_that_all_running_nodes_lose_is_restored(tmp_path, damage):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], LONG_SESSIONS) as cluster:
        fill(cluster)
        cluster.await_voters()
        for node in cluster.nodes:
            damage(node.data / LOG)
        # An append gives a truncated file its size back.
        if damage is not shutil.rmtree:
            cluster.create("meanwhile", 1)
        for node in cluster.nodes:
            node.says("The metadata log is restored from memory")
            wait_for(lambda log=node.data / LOG: any(not file.name.startswith(f"{0:020}") for file in log.glob("*.checkpoint"))
                     and not (log / f"{0:020}.log").exists())
        cluster.create("later", 1)
        cluster.kill()

        assert cluster.start().read("t") == {0: VALUES}
        assert cluster.partitions("later")
        assert all(REFETCHES not in node.said() for node in cluster.nodes)


def test_a_new_controller_takes_no_forwarded_request_from_before_its_election(tmp_path):
    def is_answered(connection):
        envelope = struct.pack(">hhihb", 58, 0, 1, -1, 0) + bytes([1, 0, 1, 0])
        connection.sendall(struct.pack(">i", len(envelope)) + envelope)
        size = connection.recv(4, socket.MSG_WAITALL)
        return bool(size and connection.recv(int.from_bytes(size, "big"), socket.MSG_WAITALL))

    def active(nodes):
        return next((node for node in nodes if f"node {node.id} is the active controller" in node.said()), None)

    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], LONG_TIMEOUTS) as cluster, contextlib.ExitStack() as opened:
        cluster.start().await_voters()
        old = {node: opened.enter_context(socket.create_connection(("127.0.0.1", node.controller_port), 60)) for node in cluster.nodes}
        assert all(map(is_answered, old.values()))

        for node in cluster.nodes:
            node.log_from = node.log.stat().st_size
        cluster.active_controller().stop()
        successor = wait_for(lambda: active(node for node in cluster.nodes if node.runs), seconds=60)
        assert not is_answered(old[successor])
        cluster.create("t", 1, 2)
