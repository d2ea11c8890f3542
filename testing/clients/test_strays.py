"""Stray directories: why each exists, how to list, read and delete them, and which of them make a cluster unhealthy."""
import json
import shutil

import pytest
from clusters import LONG_SESSIONS, Cluster, Node
from confluent_kafka import Producer
from ours import ours, wait_for
from test_cluster_faults import elect

pytestmark = pytest.mark.ours


@pytest.fixture
def cluster(tmp_path):
    nodes = [Node(tmp_path, 9, "controller"), *(Node(tmp_path, n, "broker") for n in (1, 2, 3))]
    with Cluster(nodes, {**LONG_SESSIONS, "min.insync.replicas": 1}) as cluster:
        yield cluster.start()


def strays(node):
    return json.loads(ours("strays", "list", "-b", node.address, "-o", "json").out)["strays"]


def delete(node, *options, code=0):
    return ours("strays", "delete", "-b", node.address, *options, code=code).out.decode()


def values_in(directory, *options):
    return [json.loads(line)["value"] for line in ours("strays", "read", directory, *options).out.splitlines()]


def await_health(node):
    wait_for(lambda: ours("cluster", "status", "-b", node.address, code=None).code == 0, seconds=60)


def create(cluster, replicas, topic="t", **config):
    cluster.create(topic, 1, -1, replica_assignment=[replicas], config=config)
    assert cluster.write(topic, [b"on all"]) == []
    cluster.settled(topic)


@pytest.mark.parametrize("automatic", [False, pytest.param(True, marks=pytest.mark.full)])
def test_records_that_an_unclean_election_lost_are_kept_until_forced(cluster, automatic):
    create(cluster, [1, 2], **{"unclean.leader.election.enable": str(automatic).lower()})
    cluster.stop(2)
    cluster.await_isr("t", 1)
    assert cluster.write("t", [b"lost"]) == []
    cluster[1].kill()
    cluster.start_nodes(2)
    if not automatic:
        wait_for(lambda: cluster.partitions("t")[0].leader == -1)
        elect(cluster[2], "unclean")
    assert cluster.write("t", [b"after"]) == []
    cluster.start_nodes(1)
    cluster.settled("t")

    [stray] = strays(cluster[3])
    assert (stray["broker"], stray["topic"], stray["cause"], stray["from_offset"]) == (1, "t", "lost", 1)
    assert values_in(stray["path"]) == ["lost"]
    assert "broker 1 also has" in ours("log-dirs", "-b", cluster[3].address).err

    assert "Kept" in delete(cluster[3], "--all", code=1)
    assert "from offset 1 on that the leader may lack" in delete(cluster[3], "--all", "--force", "--dry-run")
    delete(cluster[3], "t-0", "--force", code=5)
    assert strays(cluster[3]) == [stray]

    delete(cluster[3], stray["path"], "--force")
    assert not list(cluster[1].data.glob("*-stray"))
    cluster[1].says("Deleted the stray directory")
    await_health(cluster[3])


def test_ordinary_operations_leave_the_cluster_healthy(cluster):
    create(cluster, [1, 2], **{"min.insync.replicas": 2})
    create(cluster, [1, 2], "moved")
    create(cluster, [1, 2], "deleted")

    # Broker 2 is the only eligible replica that returns, and lacks the record that was never committed.
    cluster.stop(2)
    assert cluster.write("t", [b"uncommitted"], acks=1, **{"enable.idempotence": False}) == []
    cluster[1].kill()
    cluster.start_nodes(2)
    assert cluster.leader("t").id == 2
    assert cluster.write("t", [b"after"], acks=1, **{"enable.idempotence": False}) == []
    ours("topics", "delete", "deleted", "-b", cluster[2].address)
    cluster.start_nodes(1)
    cluster.settled("t")
    cluster.settled("moved")

    cluster.stop(1)
    cluster[2].reassign("moved", [2, 3])
    wait_for(lambda: cluster.partitions("moved")[0].replicas == [2, 3])
    cluster.start_nodes(1)
    cluster[1].says("moved-0 was reassigned while this broker was down, and is removed")
    await_health(cluster[3])

    [stray] = strays(cluster[3])
    assert (stray["cause"], values_in(stray["path"])) == ("uncommitted", ["uncommitted"])
    assert "never committed" in delete(cluster[3], "--all")
    assert strays(cluster[3]) == []


def test_reading_passes_over_corrupt_batches_and_aborted_transactions(tmp_path):
    with Node(tmp_path, 1).started({}) as node:
        producer = Producer({"bootstrap.servers": node.address, "transactional.id": "reader"})
        producer.init_transactions(60)
        for value, end in [("first", producer.commit_transaction), ("aborted", producer.abort_transaction),
                           ("corrupt", producer.commit_transaction), ("last", producer.commit_transaction), ("open", bool)]:
            producer.begin_transaction()
            producer.produce("t", value, partition=0)
            assert producer.flush(60) == 0
            end(60)
        node.stop()
    node.corrupt(b"corrupt", b"CORRUPT")
    stray = shutil.copytree(node.data / "t-0", tmp_path / f"t-0.{'0' * 32}-stray")

    assert values_in(stray) == ["first", "last", "open"]
    assert values_in(stray, "--committed", "--offset", 1) == ["last"]
    assert "skipped corrupt data at offset 4" in ours("strays", "read", node.data / "t-0").err
    ours("strays", "read", tmp_path / "absent", code=5)
