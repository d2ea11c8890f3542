"""The last copy of a record survives lost files, unclean elections and reassignments: in service if possible, otherwise set aside."""
import shutil
import signal

import pytest
import test_cluster_faults as faults
from ours import ours, wait_for
from test_cluster_faults import BROKERS, VALUES, create, elect, stop_brokers
from transactors import begin, initialized

pytestmark = [pytest.mark.ours, pytest.mark.full]
cluster = faults.cluster
MARKER_BYTES = 78


def has_set_aside(node, value):
    return any(value in file.read_bytes() for file in node.data.glob("t-0*-stray/*.log"))


def corrupt(node, position):
    """Without its index, startup reads the whole segment."""
    damaged = bytearray(node.segment().read_bytes())
    damaged[position] ^= 1
    node.segment().write_bytes(damaged)
    node.segment().with_suffix(".ridx").unlink()


def salvage(cluster, running):
    cluster.start_nodes(*running)
    cluster[9].says("t-0 stays offline: its most complete log")
    command = ("kafka-leader-election", "--bootstrap-server", cluster[1].address, "--election-type", "unclean", "--all-topic-partitions")
    wait_for(lambda: ours(*command, code=None) and len(cluster.partitions("t")[0].isrs) == len(running))


def test_an_intact_replica_that_returns_after_a_salvage_is_set_aside(cluster):
    create(cluster)
    stop_brokers(cluster)
    corrupt(cluster[1], cluster[1].segment().read_bytes().index(VALUES[250]))
    shutil.rmtree(cluster[2].data)
    salvage(cluster, (1, 2))

    # The next leader has only copied the salvaged log, and knows of the salvage from its disk.
    cluster.stop(1, 2)
    cluster[2].start().ready()
    cluster[3].start().says("t-0 differs from its leader's log")
    cluster.start().settled("t")
    assert has_set_aside(cluster[3], VALUES[250])
    assert VALUES[250] not in cluster.read("t")[0]
    assert "differs" not in cluster[1].said()


@pytest.mark.parametrize(("lost", "has_snapshot"), [(b"aborted", True), (b"aborted", False), (b"first", True), (b"last", True)])
def test_a_lost_marker_changes_no_outcome(cluster, lost, has_snapshot):
    cluster.create("t", 1, -1, replica_assignment=[[1, 2, 3]])
    producer = initialized(cluster.client, "writer")
    for value in (b"first", b"aborted", b"last"):
        begin(producer, "t", value)
        (producer.abort_transaction if value == b"aborted" else producer.commit_transaction)(60)
    wait_for(lambda: len(cluster[1].batches("t", 0) or []) == 6)
    assert cluster.write("t", [b"plain"]) == []
    cluster.settled("t")
    stop_brokers(cluster)

    corrupt(cluster[1], cluster[1].segment().read_bytes().index(lost) + len(lost) + MARKER_BYTES)
    for file in [] if has_snapshot else cluster[1].data.glob("t-0/*.rsnap"):
        file.unlink()
    for node in (2, 3):
        shutil.rmtree(cluster[node].data)
    salvage(cluster, BROKERS)
    cluster.settled("t")

    committed = {0: [b"first", b"last", b"plain"]}
    assert cluster.read("t", **{"isolation.level": "read_committed"}) == committed
    cluster[1].stop()
    assert cluster.read("t", **{"isolation.level": "read_committed"}) == committed


@pytest.mark.parametrize("absence", ["down", "frozen"])
def test_a_replica_that_is_reassigned_in_its_absence_keeps_what_an_election_lost(cluster, absence):
    create(cluster, **{"min.insync.replicas": "1"})
    cluster.stop(1, 2)
    assert cluster.write("t", [b"only on three"]) == []
    cluster[3].process.send_signal(signal.SIGKILL if absence == "down" else signal.SIGSTOP)
    cluster[9].says("broker 3 is fenced")
    cluster[1].start().ready()
    elect(cluster[1], "unclean")

    cluster[1].reassign("t", [1])
    wait_for(lambda: b"Replicas: 1\t" in ours("kafka-topics", "--bootstrap-server", cluster[1].address, "--describe", "--topic", "t").out)

    cluster[3].process.send_signal(signal.SIGCONT)
    cluster.start()
    wait_for(lambda: has_set_aside(cluster[3], b"only on three"))


def test_active_segments_that_are_rotated_on_all_replicas_lose_nothing(cluster, tmp_path):
    create(cluster)
    assert cluster.write("t", [b"keeps the file open"]) == []
    for node in BROKERS:
        cluster[node].segment().rename(tmp_path / f"rotated-{node}")
        cluster[node].segment().touch()
    assert cluster.write("t", [b"after"]) == []
    for node in BROKERS:
        cluster[node].says("is restored from its open descriptor")

    faults.power_cut(cluster)
    cluster.start().settled("t")
    assert cluster.read("t") == {0: [*VALUES, b"keeps the file open", b"after"]}


def test_a_truncated_active_segment_is_repaired_in_place(cluster):
    create(cluster)
    cluster[1].segment().write_bytes(b"")
    assert cluster.write("t", [b"after"]) == []
    cluster[1].says("t-0 is repaired")
    cluster[1].stop()
    ours("verify", cluster[1].data)
    assert VALUES[0] in cluster[1].segment().read_bytes()


def test_a_consumer_that_retries_a_corrupt_batch_does_not_flood_the_log(cluster):
    cluster.create("t", 1, -1, replica_assignment=[[1]])
    assert cluster.write("t", [b"value"]) == []
    cluster[1].stop()
    cluster[1].start().ready()
    with cluster[1].segment().open("r+b") as file:
        file.seek(-2, 2)
        file.write(b"?")
    wait_for(lambda: cluster[1].fetch("t", 0, 0).error == 2)
    assert all(cluster[1].fetch("t", 0, 0).error == 2 for _ in range(50))
    cluster[1].says("stored records are damaged")
    assert cluster[1].said().count("ERROR") < 10
