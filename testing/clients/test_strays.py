"""Stray directories: why each exists, how to list, read and delete them, and which of them make a cluster unhealthy."""
import json
import shutil

import pytest
import raw
from clusters import LONG_SESSIONS, Cluster, Node
from confluent_kafka import Producer
from ours import ours, wait_for
from test_cluster_faults import elect
from watched import Watched, http, series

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

    assert b"node 1 has set aside records of t-0" in ours("cluster", "status", "-b", cluster[3].address, code=1).out
    assert series(cluster[1].get("/metrics").text, "ringlog_set_aside_directories") == [1]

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
    assert series(cluster[1].get("/metrics").text, "ringlog_set_aside_directories") == [0]
    assert "never committed" in delete(cluster[3], "--all")
    assert strays(cluster[3]) == []


def test_a_standalone_broker_reports_the_log_of_an_unknown_topic(tmp_path):
    with Watched(data=tmp_path / "other") as other:
        ours("produce", "t", "-b", other.address, stdin=b"displaced\n")
    with Watched(data=tmp_path / "own") as broker:
        ours("topics", "create", "t", "-b", broker.address)
        broker.terminate()
        shutil.rmtree(broker.folder / "t-0", ignore_errors=True)
        shutil.copytree(other.folder / "t-0", broker.folder / "t-0")
        broker.start()

        [stray] = wait_for(lambda: strays(broker))
        assert (stray["cause"], values_in(stray["path"])) == ("unknown-topic", ["displaced"])
        assert b"has set aside records of t-0" in ours("cluster", "status", "-b", broker.address, code=1).out
        assert series(broker.scrape(), "ringlog_set_aside_directories") == [1]
        assert "the cluster may have lost" in http(f"{broker.console}/api/overview", Authorization=f"Bearer {broker.token()}").text

        delete(broker, stray["path"].rpartition("/")[2], "--force")
        ours("cluster", "status", "-b", broker.address)


def test_a_broker_deletes_only_its_own_strays_and_only_with_permission(tmp_path):
    settings = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}
    with Watched(settings, data=tmp_path / "data") as broker:
        name = f"t-0.{'0' * 32}-stray"
        kept = [broker.folder / name, tmp_path / name, broker.folder / "plain-0"]
        for directory in kept:
            directory.mkdir()
        for path in (*kept[1:], broker.folder / ".." / name, kept[0] / ".."):
            assert raw.describe(broker.address, [(70, "strays", [str(path)])])[0][2] == 57, "LOG_DIR_NOT_FOUND"

        # Any ACL on a resource denies what it does not allow.
        for resource in (["--topic", "t"], ["--cluster"]):
            ours("kafka-acls", "--bootstrap-server", broker.address, "--add", "--allow-principal", "User:*", "--operation", "Describe", *resource)
            delete(broker, "--all", code=4)
        assert len(strays(broker)) == 1 and all(directory.exists() for directory in kept)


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

    # No checksum covers a base offset.
    segment = stray / node.segment().name
    segment.write_bytes((1 << 20).to_bytes(8) + segment.read_bytes()[8:])
    assert values_in(stray) == ["first", "last", "open"]
