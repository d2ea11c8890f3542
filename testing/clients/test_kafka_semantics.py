"""Administration that must take effect as in Kafka, on real processes: cordons, throttles, feature levels and group membership."""
import struct

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

import raw
import servers
from admin_calls import commit_offsets, delete_topic
from clusters import CLUSTER_ID, Cluster, Node
from ours import ours, wait_for
from traffic import subscribed

pytestmark = pytest.mark.ours

CORDONED = "cordoned.log.dirs"
REPLICA_NOT_AVAILABLE, INVALID_REPLICATION_FACTOR, INVALID_CONFIG, INVALID_REQUEST = 9, 38, 40, 42
SETTINGS = {"min.insync.replicas": 1, "offsets.topic.replication.factor": 1, "broker.session.timeout.ms": 9000}


@pytest.fixture
def cluster(tmp_path):
    """Node 1 is controller and broker. Broker 2 has the log directories `a` and `b`."""
    with Cluster([Node(tmp_path, 1)], SETTINGS) as cluster:
        cluster.add(Node(tmp_path, 2, "broker"), {"log.dirs": f"{tmp_path / 'a'},{tmp_path / 'b'}"})
        yield cluster.start()


def configure(address, broker, key, value):
    """Sets a dynamic broker key, or deletes it for None. Returns the error code."""
    step = (key, raw.DELETE, None) if value is None else (key, raw.SET, str(value))
    return raw.incremental(address, [(raw.BROKER, str(broker), [step])])[0][2]


def consumer_of(cluster, topic, **settings):
    return subscribed(cluster.client, "g", topic, **{"group.protocol": "consumer", **settings})


def await_assignment(consumer):
    def is_assigned():
        message = consumer.poll(0.1)
        assert message is None, message.error()
        return consumer.assignment()

    wait_for(is_assigned)


def test_a_cordoned_directory_gets_no_new_replicas(cluster, tmp_path):
    def directories_of_new(topic):
        cluster.create(topic, 4, 2)
        for partition in range(4):
            assert not cluster.write(topic, [b"x"], partition)
        wait_for(lambda: len(list(tmp_path.glob(f"[ab]/{topic}-?"))) == 4)
        return {path.parent.name for path in tmp_path.glob(f"[ab]/{topic}-?")}

    broker = cluster[2]
    assert configure(broker.address, 2, CORDONED, tmp_path / "unknown") == INVALID_REQUEST
    assert configure(broker.address, 2, CORDONED, tmp_path / "a") == 0
    assert directories_of_new("running") == {"b"}

    broker.stop()
    broker.start().ready()
    assert directories_of_new("restarted") == {"b"}

    assert configure(broker.address, 2, CORDONED, None) == 0
    assert directories_of_new("lifted") == {"a"}


def test_a_cordoned_broker_is_avoided_once_the_change_is_acknowledged(cluster):
    assert configure(cluster[1].controller, 2, CORDONED, "*") == INVALID_CONFIG, "only the broker can validate a new cordon"

    for value, code in [("*", INVALID_REPLICATION_FACTOR), ("", 0)] * 3 + [("*", INVALID_REPLICATION_FACTOR)]:
        assert configure(cluster[2].address, 2, CORDONED, value) == 0
        assert raw.create(cluster[1].address, [("t", 1, 2, [])], validate_only=True)[0][1] == code

    cluster[2].stop()
    assert configure(cluster[1].controller, 2, CORDONED, "") == 0


def test_a_move_between_directories_follows_the_dynamic_throttle(cluster, tmp_path):
    broker, throttle = cluster[2], "replica.alter.log.dirs.io.max.bytes.per.second"
    cluster.create("t", 1, 2)
    assert not cluster.write("t", [b"x" * 100_000])
    cluster.settled("t")
    [source] = tmp_path.glob("[ab]/t-0")
    target = tmp_path / ("b" if source.parent.name == "a" else "a")

    assert configure(broker.address, 2, throttle, 1) == 0
    move = raw.string(str(target)) + raw.array([raw.string("t") + raw.array([struct.pack(">i", 0)])])
    assert raw.ask(broker.address, 34, 1, raw.array([move])).data[-2:] == bytes(2)
    wait_for(lambda: list(target.glob("t-0*/*.log")))
    # An unthrottled move needs fewer disk operations than these writes.
    for _ in range(20):
        assert not cluster.write("t", [b"y"], **{"enable.idempotence": False})
    assert not (target / "t-0").exists()

    assert configure(broker.address, 2, throttle, None) == 0
    wait_for((target / "t-0").exists)


def test_group_version_switches_the_consumer_protocol(cluster):
    def set_level(verb, level):
        # A broker responds once it has applied the change, and either may be the coordinator.
        for node in cluster.nodes:
            ours("kafka-features", "--bootstrap-server", node.address, verb, "--feature", f"group.version={level}")

    cluster.create("t", 1, 1)
    set_level("downgrade", 0)
    with consumer_of(cluster, "t") as consumer:
        assert "version not supported" in consumer.poll(30).error().str()

    set_level("upgrade", 1)
    with consumer_of(cluster, "t") as consumer:
        await_assignment(consumer)


@pytest.mark.parametrize("formatter", ["kafka", "ringlog"])
def test_a_cluster_begins_with_the_levels_of_its_formatter(tmp_path, formatter):
    with Cluster([Node(tmp_path, 1, "controller"), Node(tmp_path, 2, "broker")], SETTINGS) as cluster:
        line = ["format", "-t", CLUSTER_ID, "-c", cluster[1].file, "--release-version", "3.9"]
        if formatter == "kafka":
            servers.java("kafka.tools.StorageTool", *line)
        else:
            ours("kafka-storage", *line)
        cluster.start().create("t", 1, 1)
        assert b"FinalizedVersionLevel: 3.9-IV0" in ours("kafka-features", "--bootstrap-server", cluster[2].address, "describe").out

        # Kafka 3.9 has no group.version, and the lack of it disables nothing.
        with consumer_of(cluster, "t") as consumer:
            await_assignment(consumer)


def test_an_administrator_removes_a_static_member_of_the_consumer_protocol(cluster):
    cluster.create("t", 1, 1)
    with consumer_of(cluster, "t", **{"group.instance.id": "pod-0"}) as consumer:
        await_assignment(consumer)
    admin = AdminClient(cluster.client)
    group = admin.describe_consumer_groups(["g"])["g"].result(30)
    assert len(group.members) == 1, "a static member keeps its partitions after it has closed"

    leave = raw.string("g") + raw.array([raw.string("") + raw.string("pod-0")])
    assert raw.ask(cluster[group.coordinator.id].address, 13, 3, leave).data[-2:] == bytes(2)
    with consumer_of(cluster, "t") as successor:
        await_assignment(successor)


def test_the_offsets_topic_is_recreated_after_its_deletion(cluster):
    cluster.create("t", 1, 1)
    with consumer_of(cluster, "t") as consumer:
        await_assignment(consumer)
        commit_offsets(consumer, [TopicPartition("t", 0, 0)])

    assert configure(cluster[1].address, "", "offsets.topic.delete.enable", "true") == 0
    delete_topic(cluster.client, "__consumer_offsets")
    wait_for(lambda: not any(node.knows("__consumer_offsets") for node in cluster.nodes))
    with consumer_of(cluster, "t") as consumer:
        await_assignment(consumer)
        assert consumer.committed([TopicPartition("t", 0)], 30)[0].offset < 0


def test_metadata_v0_omits_a_stopped_replica(cluster):
    def partition():
        reader = raw.ask(cluster[1].address, 3, 0, raw.array([raw.string("t")]))
        reader.array(lambda: (reader.take("i"), reader.string(), reader.take("i")))
        assert (reader.take("i"), reader.take("h"), reader.string(), reader.take("i")) == (1, 0, "t", 1)
        error, _index, _leader = (reader.take(form) for form in "hii")
        return error, sorted(reader.array(lambda: reader.take("i")))

    cluster.create("t", 1, 2)
    assert partition() == (0, [1, 2])
    cluster[2].stop()
    wait_for(lambda: partition() == (REPLICA_NOT_AVAILABLE, [1]))


def test_a_controller_describes_users_and_tokens(cluster):
    for key, version, everything, flexible in [(50, 0, bytes(2), True), (41, 1, struct.pack(">i", -1), False)]:
        responses = {raw.ask(address, key, version, everything, flexible).data for address in (cluster[1].controller, cluster[1].address)}
        assert len(responses) == 1
