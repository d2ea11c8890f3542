"""An empty, reformatted, cloned or restored log directory never replaces the one that has committed records."""
import os
import shutil
import signal

import pytest
import test_cluster_faults as faults
from clusters import LONG_TIMEOUTS, Cluster, Node
from ours import ours, wait_for
from test_cluster_faults import VALUES
from test_growing import FlagNode, grow
from watched import series

pytestmark = pytest.mark.ours
cluster = faults.cluster
WAITS = "it waits for the log directory that had its records on node 3"


def create(cluster, topic, replicas):
    cluster.create(topic, 1, -1, replica_assignment=[replicas], config={"min.insync.replicas": "1"})
    assert cluster.write(topic, VALUES) == []
    cluster.settled(topic)


def waiting(node):
    """The topics that wait for a log directory of node 3."""
    return sorted(it["topic"] for it in node.status().get("unhealthy_partitions", []) if WAITS in it["why"])


def swap(node, other):
    """Exchanges the log directory of a stopped node with `other`, which may be missing."""
    own = node.data.rename(other.with_name("swapped"))
    if other.exists():
        other.rename(node.data)
    own.rename(other)


def snapshot(node, target):
    """A copy of a running node's log directory."""
    node.process.send_signal(signal.SIGSTOP)
    os.waitpid(node.process.pid, os.WUNTRACED)
    shutil.copytree(node.data, target)
    node.process.send_signal(signal.SIGCONT)
    return target


def unclean(node, *options):
    return ours("kafka-leader-election", "--bootstrap-server", node.address, "--election-type", "unclean", "--all-topic-partitions", *options, code=None)


@pytest.mark.parametrize("disk", ["unmounted", pytest.param("backup", marks=pytest.mark.full)])
def test_partitions_wait_for_the_directory_of_their_last_replica(cluster, tmp_path, disk):
    node, other = cluster[3], tmp_path / "other"
    for topic, replicas in {"single": [3], "pair": [3, 2], "healthy": [3, 1]}.items():
        create(cluster, topic, replicas)
    if disk == "backup":
        node.stop()
        shutil.copytree(node.data, other)
        node.start().ready()
        cluster.settled("pair")
        cluster.settled("healthy")
    cluster.stop(2)
    assert not any(cluster.write(topic, [b"last"]) for topic in ("single", "pair", "healthy"))

    node.stop()
    swap(node, other)
    cluster.start_nodes(2, 3)
    node.says("single-0 stays offline")
    cluster.settled("healthy")
    wait_for(lambda: waiting(cluster[1]) == ["pair", "single"])
    wait_for(lambda: b"would lead with its log up to offset 500" in unclean(cluster[1], "--dry-run").out)
    assert WAITS.encode() in ours("cluster", "status", "-b", cluster[1].address, code=1).out

    # Another restart on the wrong directory changes nothing.
    node.stop()
    node.start().says("pair-0 stays offline")
    node.stop()
    swap(node, other)
    node.start().ready()
    for topic in ("single", "pair", "healthy"):
        cluster.settled(topic)
        assert cluster.read(topic) == {0: [*VALUES, b"last"]}
    assert "unclean leader election: broker" not in cluster[9].said()


def test_an_unclean_election_gives_up_a_lost_directory(cluster, tmp_path):
    node = cluster[3]
    create(cluster, "single", [3])
    node.stop()
    swap(node, tmp_path / "other")
    node.start().ready()
    wait_for(lambda: waiting(cluster[1]) == ["single"])
    assert b"Records that exist only on broker 3's previous log directory would be lost" in unclean(cluster[1], "--dry-run").out
    assert unclean(cluster[1]).out.startswith(b"Successfully completed")
    assert cluster.write("single", [b"new"]) == []
    assert cluster.read("single") == {0: [b"new"]}

    # The new directory has a history of its own now.
    node.stop()
    swap(node, tmp_path / "other")
    node.start().says("single-0 stays offline")


@pytest.mark.parametrize("disk", ["empty", pytest.param("cloned", marks=pytest.mark.full)])
def test_a_duplicate_does_not_take_over_when_the_broker_restarts(cluster, tmp_path, disk):
    create(cluster, "single", [3])
    real, duplicate = cluster[3], cluster.add(Node(tmp_path, 3, "broker"))
    if disk == "cloned":
        snapshot(real, duplicate.data)
    assert cluster.write("single", [b"last"]) == []
    duplicate.start()
    wait_for(lambda: series(cluster[1].get("/metrics").text, "ringlog_duplicate_brokers") == [1])
    cluster[9].says(f"a second process with node.id=3 at {duplicate.address} is refused")
    wait_for(lambda: b"node 3 is sick: a second process with its node.id" in ours("cluster", "status", "-b", cluster[1].address, code=None).out)
    assert "Changed the configuration" not in cluster[9].said()

    # A service manager starts it again while the broker is down.
    duplicate.kill()
    real.stop()
    duplicate.configure({**cluster.settings, "initial.broker.registration.timeout.ms": 2000})
    assert duplicate.start().process.wait(60) == 1
    assert "these log directories were refused as a duplicate of broker 3" in duplicate.said()
    real.start().ready()
    assert cluster.read("single") == {0: [*VALUES, b"last"]}

    real.stop()
    unregistered = ours("kafka-cluster", "unregister", "--bootstrap-server", cluster[1].address, "--id", 3)
    assert "broker 3 may have the only complete replica of 1 offline partition" in unregistered.err
    duplicate.start().ready()
    wait_for(lambda: series(cluster[1].get("/metrics").text, "ringlog_duplicate_brokers") == [0])


@pytest.mark.full
def test_a_broker_whose_id_was_taken_while_it_was_down_is_not_blamed(cluster, tmp_path):
    create(cluster, "single", [3])
    real = cluster[3]
    real.stop()
    duplicate = cluster.add(Node(tmp_path, 3, "broker")).start()
    duplicate.says("single-0 stays offline")
    duplicate.ready()
    real.start()
    cluster[9].says(f"the process at {real.address} has the log directory that partitions of broker 3 wait for")
    duplicate.stop()
    real.ready()
    assert cluster.read("single") == {0: VALUES}
    assert "a second process" not in cluster[9].said()


@pytest.mark.full
def test_a_broker_that_moves_to_another_address_is_no_duplicate(cluster, tmp_path):
    create(cluster, "single", [3])
    cluster[3].process.send_signal(signal.SIGSTOP)
    moved = cluster.add(Node(tmp_path, 3, "broker"))
    # Its machine is gone, so its connections stay open and its session lasts.
    shutil.copytree(cluster[3].data, moved.data)
    moved.start().ready()
    assert "a second process" not in cluster[9].said()
    cluster.nodes.remove(frozen := cluster[3])
    frozen.kill()
    assert cluster.read("single") == {0: VALUES}


@pytest.mark.full
def test_a_restored_snapshot_waits_for_a_second_replica(cluster, tmp_path):
    faults.create(cluster)
    copy = snapshot(cluster[1], tmp_path / "snapshot")
    assert cluster.write("t", [b"last"]) == []
    cluster.settled("t")
    faults.power_cut(cluster)
    swap(cluster[1], copy)

    cluster.start_nodes(9, 1)
    cluster[9].says("t-0 stays offline: the log on broker 1 may have lost its last records")
    cluster[2].start().ready()
    assert cluster.read("t") == {0: [*VALUES, b"last"]}


@pytest.mark.full
def test_a_start_script_that_formats_gives_a_new_disk_no_old_vote(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], LONG_TIMEOUTS, "bootstrap.servers") as cluster:
        initial = ",".join(f"{node.id}@{node.controller}:AAAAAAAAAAAAAAAAAAB{node.id}AA" for node in cluster.nodes)
        for node in cluster.nodes:
            node.format("--initial-controllers", initial)
        cluster.start().stop(2)
        create(cluster, "young", [1, 3])
        cluster.kill()

        shutil.rmtree(cluster[3].data)
        cluster[3].format("--initial-controllers", initial)
        cluster[2].start()
        cluster[3].start().says("This node has no metadata, so it votes only in a new cluster")
        cluster.start().settled("young")
        assert cluster.read("young") == {0: VALUES}

        # Beside running controllers, the disk gets an id of its own.
        for options in (["--initial-controllers", initial], ["--no-initial-controllers"]):
            before = cluster[2].meta("directory.id")
            cluster[2].stop()
            shutil.rmtree(cluster[2].data)
            cluster[2].format(*options)
            assert cluster[2].meta("directory.id") != before
            cluster[2].start().votes()


@pytest.mark.full
def test_the_first_node_creates_no_second_cluster(tmp_path):
    first, *_ = nodes = [FlagNode(tmp_path, node) for node in (1, 2, 3)]
    with Cluster(nodes) as cluster:
        first.start_with()
        cluster.create("t", 1, 1)
        first.stop()
        before_growth = shutil.copytree(first.data, tmp_path / "before-growth")
        grow(*nodes)
        first.stop()
        wait_for(lambda: (nodes[1].status().get("quorum") or {}).get("leader") in (2, 3))

        for other in (tmp_path / "empty", before_growth):
            swap(first, other)
            assert "would create a second cluster" in ours(*first.arguments(), *first.options, code=1).err
            shutil.rmtree(first.data, ignore_errors=True)
            other.rename(first.data)
        first.start().ready()
