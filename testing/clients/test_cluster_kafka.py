"""Kafka 4.3.1 as the judge: its broker under our controllers, and our brokers under its controller."""
import time

import pytest
import raw
import servers
import transactors
from clusters import Cluster, ENDLESS_FETCHES, KafkaNode, Load, Node
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from ours import wait_for

pytestmark = [pytest.mark.ours, pytest.mark.full, pytest.mark.with_kafka]
QUICK = {"broker.heartbeat.interval.ms": 1000, "broker.session.timeout.ms": 4000, "num.network.threads": 1, "num.io.threads": 2,
         "log.cleaner.dedupe.buffer.size": 4 << 20, "log.cleaner.backoff.ms": 100, "transaction.state.log.num.partitions": 3}
#: Each has its coordinator on another node.
IDS = {"java": ["a", "b", "c"], "confluent": ["d", "e", "f"]}


def kill_in_turn(cluster, nodes):
    cluster.create("t", 3)
    assert {partition.leader for partition in cluster.partitions("t")} == {node.id for node in cluster.nodes if "broker" in node.roles}
    cluster.create("ledger", 3)
    for client, ids in IDS.items():
        getattr(transactors, f"by_{client}")(cluster.client["bootstrap.servers"], "ledger", 5, ids)
    with Load(cluster, "t") as load:
        for node in nodes:
            node.kill()
            if not (isinstance(node, KafkaNode) and "controller" in node.roles):
                load.goes_on()
            node.start().ready()
            load.goes_on()
            cluster.await_isr("t", 3, seconds=60)
    transactors.check(cluster.client["bootstrap.servers"], "ledger", 5, IDS["java"] + IDS["confluent"])
    cluster.settled("ledger")


def miss_an_abort(cluster, kafka, node):
    """Ours is away with an open transaction while Kafka compacts its marker away, and leads afterwards."""
    eager = {"cleanup.policy": "compact", "segment.ms": "1", "delete.retention.ms": "0", "min.cleanable.dirty.ratio": "0", "min.insync.replicas": "1"}
    cluster.create("thinned", 1, -1, replica_assignment=[[kafka.id, node.id]], config=eager)
    producer = transactors.initialized(cluster.client, "thinned")

    def is_marker_gone():
        transactors.begin(producer, "thinned", "committed", key="committed")
        producer.commit_transaction(60)
        return kafka.batches("thinned", 0)[0][0] > 1

    transactors.begin(producer, "thinned", "aborted", key="aborted")
    node.stop()
    producer.abort_transaction(60)
    wait_for(is_marker_gone, seconds=60)
    node.start().ready()
    cluster.await_isr("thinned", 2, seconds=60)
    [kept] = node.data.glob("thinned-0.*-stray/*0.log")
    assert b"aborted" in kept.read_bytes(), "the only copy beside the leader's is kept"
    kafka.stop()
    assert set(transactors.read(node.address, "thinned", partitions=1)[0]) == {"committed"}


def test_our_brokers_under_kafkas_controller(tmp_path):
    kafka = KafkaNode(tmp_path, 1)
    with Cluster([kafka, Node(tmp_path, 2, "broker"), Node(tmp_path, 3, "broker")], QUICK) as cluster:
        kill_in_turn(cluster.start(), [cluster[2], kafka])
        assert kafka.complaints() == []


def test_internal_topics_under_kafkas_controller_with_an_authorizer(tmp_path):
    kafka, node = KafkaNode(tmp_path, 1), Node(tmp_path, 2, "broker")
    settings = {**QUICK, "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
                "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1, "offsets.topic.replication.factor": 1}
    with Cluster([kafka, node], settings):
        kafka.format()
        kafka.start().ready()
        node.start().ready()
        # A client library might ask Kafka's broker, which would create the topics itself.
        for key_type in (0, 1):
            wait_for(lambda key_type=key_type: find_coordinator(node.address, key_type) == 0, seconds=60)


def find_coordinator(address, key_type):
    """The error code of FindCoordinator v2."""
    response = raw.ask(address, 10, 2, raw.string("x") + bytes([key_type]))
    _throttle_ms = response.take("i")
    return response.take("h")


def test_kafkas_broker_under_our_controllers(tmp_path):
    settings = {**QUICK, "metadata.log.max.record.bytes.between.snapshots": 1000}
    with Cluster([Node(tmp_path, 1), Node(tmp_path, 2), Node(tmp_path, 3, "controller")], settings) as cluster:
        cluster.start().create("for-a-snapshot", 20, 2)
        kafka = cluster.add(KafkaNode(tmp_path, 4, "broker"))
        kill_in_turn(cluster.start(), [cluster[1], kafka])
        servers.java("topics", "--bootstrap-server", kafka.address, "--create", "--topic", "through-kafka", "--replication-factor", 3)
        miss_an_abort(cluster, kafka, cluster[2])
        assert "The controller has asked us to exit controlled shutdown" in kafka.said()
        assert kafka.complaints() == []


def test_a_new_partition_does_not_wait_for_a_long_poll_at_kafka(tmp_path):
    kafka = KafkaNode(tmp_path, 1)
    with Cluster([kafka], ENDLESS_FETCHES) as cluster:
        cluster.start()
        cluster.add(Node(tmp_path, 2, "broker"))
        cluster.start()
        for topic in ("quiet", "new", "newer"):
            cluster.create(topic, 1, -1, replica_assignment=[[1, 2]])
            assert cluster.write(topic, [b"x"], **{"enable.idempotence": False, "acks": "all"}) == [], topic


def test_idle_partitions_replicate_to_and_from_kafka(tmp_path):
    node, kafka = Node(tmp_path, 1), KafkaNode(tmp_path, 2, "broker")
    settings = {**QUICK, "broker.session.timeout.ms": 30_000, "replica.fetch.wait.max.ms": 100, "replica.lag.time.max.ms": 10_000}
    with Cluster([node, kafka], settings) as cluster:
        cluster.start().create("t", 4, -1, replica_assignment=[[1, 2], [2, 1]] * 2)

        def write_after(idle_s, value):
            time.sleep(idle_s)
            for partition in range(4):
                assert cluster.write("t", [value], partition) == []

        write_after(0, b"deleted")
        cluster.settled("t")
        before = raw.metadata(node.address)["t"]
        write_after(11, b"after more than the lag limit")
        cluster.settled("t")
        assert raw.metadata(node.address)["t"] == before

        # The response waits until the idle follower reports its new log start offset.
        time.sleep(2)
        admin = AdminClient(cluster.client)
        deletions = admin.delete_records([TopicPartition("t", index, 1) for index in range(4)], operation_timeout=50)
        assert [it.result(60).low_watermark for it in deletions.values()] == [1] * 4

        time.sleep(2)
        kafka.stop()
        kafka.start().ready()
        cluster.settled("t", 1)
        write_after(2, b"after a restart")
        cluster.settled("t", 1)
        assert cluster.read("t") == {index: [b"after more than the lag limit", b"after a restart"] for index in range(4)}
        assert kafka.complaints() == []
