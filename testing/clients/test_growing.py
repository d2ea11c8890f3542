"""A single node grows into a cluster with its records, offsets and transactional ids, as docs/cluster.md describes."""
import socket

import pytest
import servers
from admin_calls import commit_for_group, committed_offset, describe_configs
from clusters import CLUSTER_ID, Cluster, Node
from confluent_kafka import Producer, TopicPartition
from ours import command, ours, wait_for
from test_released import unpack
from transactors import begin, initialized

pytestmark = pytest.mark.ours
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
MAP = "--override=listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:"
INTERNAL = ["__consumer_offsets", "__transaction_state"]
# Replicas move however full this machine's disk is.
ANY_DISK = {"balancer.disk.low.percent": 100, "balancer.disk.high.percent": 100}
SETTINGS = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3, **ANY_DISK, **servers.HTTP_PORTS}


class FlagNode(Node):
    """Started without a file."""

    options = ()
    own = ("log.retention.ms=-1",)

    def arguments(self):
        overrides = [f"--override={key}={value}" for key, value in SETTINGS.items()]
        overrides += [f"--override={it}" for it in self.own] if self.id == 1 else []
        return ["--listen", self.address, "--data-dir", self.data, "--shards", 1 + self.id % 2, *overrides]

    def line(self):
        return command(*self.arguments(), *self.options)

    def start_with(self, *options):
        self.options = options
        self.start().ready()


def transact(cluster, topic, value):
    begin(initialized(cluster.client, "grown"), topic, value).commit_transaction(60)


def grow(first, *others):
    first.start_with("--controller", first.controller)
    for node in others:
        node.start_with("--controller", node.controller, "--node-id", node.id, "--join", first.controller)
        node.votes()


def test_one_restart_and_one_command_for_each_new_node(tmp_path):
    first, *_ = nodes = [FlagNode(tmp_path, node) for node in (1, 2, 3)]
    with Cluster(nodes) as cluster:
        first.start_with()
        cluster.create("t", 1, 1)
        transact(cluster, "t", b"before")
        commit_for_group(cluster.client, "grown", [TopicPartition("t", 0, 1)], retries=False)
        first.kill()

        grow(*nodes)
        assert describe_configs(cluster.client, "broker", "3")["log.retention.ms"] == "-1"
        first.says("names no other controller")
        assert "names no other controller" not in nodes[1].said()
        # The controller reassigns these itself, and Kafka's tool starts no reassignment beside another.
        for topic in INTERNAL:
            cluster.await_isr(topic, 3)
        first.reassign("t", [1, 2, 3])
        cluster.await_isr("t", 3)

        first.kill()
        transact(cluster, "t", b"after")
        wait_for(lambda: cluster.read("t") == {0: [b"before", b"after"]})
        assert committed_offset(cluster.client, "grown", "t") == 1

        # Without its listener it would be a second cluster with the same id.
        assert "--controller" in ours(*first.arguments(), code=None).err
        assert "belongs to a voter" in ours(*first.arguments(), "--join", nodes[1].controller, code=None).err
        copied = f"--override=advertised.listeners=PLAINTEXT://{first.address},CONTROLLER://{cluster[nodes[1].status()['quorum']['leader']].controller}"
        assert "the active controller's address" in ours(f"--override=listeners=PLAINTEXT://{first.address}", *first.arguments()[2:], *first.options, copied, code=1).err
        first.start().ready()
        cluster.settled("t")
        first.stop()
        first.start_with("--join", nodes[1].controller, "--override=process.roles=broker")
        first.says("a voter without a controller listener")


def test_a_new_broker_retains_what_the_first_one_does(tmp_path):
    first, second = nodes = [FlagNode(tmp_path, node) for node in (1, 2)]
    first.own = ["log.retention.hours=8760", "log.cleanup.policy=compact", "log.cleaner.delete.retention.ms=1000"]
    with Cluster(nodes) as cluster:
        first.start_with()
        cluster.create("t", 1, 1)
        first.kill()

        grow(first, second)
        first.says("log.retention.ms=31536000000 is now the cluster-wide default")
        settings = describe_configs({"bootstrap.servers": second.address}, "broker", "2")
        keys = ["log.retention.ms", "log.cleanup.policy", "log.cleaner.delete.retention.ms"]
        assert [settings[key] for key in keys] == ["31536000000", "compact", "86400000"]

        first.kill()
        first.own = ["log.retention.hours=9000"]
        first.start().says("log.retention.ms=32400000000 has no effect: the cluster has 31536000000")


def test_internal_topics_are_replicated_after_a_rebalance_between_two_nodes(tmp_path):
    first, second, third = nodes = [FlagNode(tmp_path, node) for node in (1, 2, 3)]
    with Cluster(nodes) as cluster:
        first.start_with()
        cluster.create("t", 1, 1)
        commit_for_group(cluster.client, "grown", [TopicPartition("t", 0, 0)], retries=False)
        first.stop()

        grow(first, second)
        ours("cluster", "rebalance", "-b", first.address)
        wait_for(lambda: {it.leader for it in cluster.partitions("__consumer_offsets")} == {1, 2})
        third.start_with("--node-id", 3, "--join", first.controller)
        cluster.await_isr("__consumer_offsets", 3)


def test_status_names_an_internal_topic_that_keeps_one_replica(tmp_path):
    first, *_ = nodes = [FlagNode(tmp_path, node) for node in (1, 2, 3)]
    first.own = ["offsets.topic.replication.factor=1"]
    with Cluster(nodes) as cluster:
        first.start_with()
        cluster.create("t", 1, 1)
        commit_for_group(cluster.client, "grown", [TopicPartition("t", 0, 0)], retries=False)
        assert ours("cluster", "status", "-b", first.address).err == ""
        first.stop()

        grow(*nodes)
        assert "__consumer_offsets has one replica" in ours("cluster", "status", "-b", first.address, code=None).err
        ours("topics", "set-replication-factor", "__consumer_offsets", 3, "-b", first.address)
        assert "one replica" not in ours("cluster", "status", "-b", first.address, code=None).err


def test_the_quorum_is_recovered_without_a_file(tmp_path):
    first, second = nodes = [FlagNode(tmp_path, node) for node in (1, 2)]
    with Cluster(nodes) as cluster:
        grow(*nodes)
        first.kill()
        recover = ("cluster", "recover", "--data-dir", first.data, "--controller", first.controller, "--yes")
        assert "another controller is running" in ours(*recover, code=1).err

        second.kill()
        assert b"is now the only voter" in ours(*recover).out
        first.start().ready()
        cluster.create("t", 1, 1)


def test_a_single_node_follows_another_regions_group_offsets(tmp_path):
    east, west = FlagNode(tmp_path, 1), FlagNode(tmp_path, 2)
    with Cluster([east]) as primary, Cluster([west]) as follower:
        grow(east)
        grow(west)
        primary.create("t", 1, 1)
        assert primary.write("t", [b"x"]) == []
        commit_for_group(primary.client, "grown", [TopicPartition("t", 0, 1)], retries=False)

        ours("region", "add", "--from", east.address, "-b", west.address)
        ours("region", "switchover", "-b", west.address)
        assert committed_offset(follower.client, "grown", "t") == 1


def test_a_refused_start_leaves_a_single_node(tmp_path):
    node, other = FlagNode(tmp_path, 1), FlagNode(tmp_path, 2)
    with Cluster([node]) as cluster:
        node.start_with()
        cluster.create("t", 1, 1)
        assert cluster.write("t", [b"kept"]) == []
        node.stop()
        for who, options, words in [
            (node, ["--join", other.controller], "use an empty directory"),
            (node, ["--join"], "has no controller.quorum.voters"),
            (node, ["--controller", f"0.0.0.0:{node.controller_port}"], "that other nodes can reach"),
            (node, ["--controller", node.address], str(node.port)),
            (node, ["--controller", node.controller, "--node-id", 5], "node.id"),
            (node, ["--controller", node.controller, f"--override=authorizer.class.name={AUTHORIZER}"], "open to anyone"),
            (node, ["--controller", node.controller, f"{MAP}SSL"], "ssl.keystore.location"),
            (node, ["--controller", node.controller, f"{MAP}PLAINTEXT", f"--override=authorizer.class.name={AUTHORIZER}"], "User:ANONYMOUS"),
            (other, ["--join", node.controller], "has no node.id"),
        ]:
            ran = ours(*who.arguments(), *options, code=None)
            assert ran.code != 0 and words in ran.err, (options, ran.err)
        node.start_with()
        assert cluster.read("t") == {0: [b"kept"]}


def test_a_first_node_needs_no_format_and_restarts_within_its_session(tmp_path):
    first, broker = FlagNode(tmp_path, 1), FlagNode(tmp_path, 2)
    with Cluster([first, broker]) as cluster:
        first.start_with("--controller", first.controller, "--override", "broker.session.timeout.ms=3600000")
        first.kill()
        first.start().ready()
        broker.start_with("--node-id", 2, "--join", first.controller)
        cluster.create("t", 1, 2)
        assert cluster.write("t", [b"x"]) == []

        # A node with metadata of its own would be a second leader.
        single = cluster.add(FlagNode(tmp_path, 3))
        single.start_with()
        single.stop()
        quorum = f"--override=controller.quorum.bootstrap.servers={first.controller}"
        assert "already runs" in ours(*single.arguments(), "--controller", single.controller, quorum, code=1).err
        single.start_with("--controller", single.controller)
        single.stop()
        assert "belongs to cluster" in ours(*single.arguments(), *single.options, "--join", first.controller, code=1).err


def quickstart(node):
    return ours("kafka-storage", "format", "--standalone", "-t", CLUSTER_ID, "-c", node.file)


def restart(node, *arguments):
    node.kill()
    node.line = lambda: command(*arguments, *servers.HTTP_OVERRIDES, "--shards", 2)
    node.start().ready()


def test_the_quickstarts_controller_listener_is_optional_until_a_node_joins(tmp_path):
    node = Node(tmp_path, 1)
    elsewhere = f"127.0.0.1:{servers.free_port()}"
    with Cluster([node], {"min.insync.replicas": 1, **ANY_DISK}, "bootstrap.servers") as cluster:
        quickstart(node)
        restart(node, node.file, f"--override=advertised.listeners=CONTROLLER://{elsewhere}")
        assert servers.is_open(node.controller_port)
        cluster.create("t", 1, 1)

        sasl = ["sasl.enabled.mechanisms=SCRAM-SHA-256", f"listeners=SASL_PLAINTEXT://{node.address},CONTROLLER://127.0.0.1:{node.controller_port}"]
        for settings, why in [
            (sasl, "restricts its clients"),
            ([f"authorizer.class.name={AUTHORIZER}"], "restricts its clients"),
            (["max.connections.per.ip=0", "max.connections.per.ip.overrides=127.0.0.1:9"], "restricts its clients"),
            ([f"listeners=PLAINTEXT://{node.address},CONTROLLER://:{node.controller_port}"], "no client listener serves"),
            ([f"advertised.listeners=PLAINTEXT://{elsewhere}"], "no address of this machine"),
        ]:
            restart(node, node.file, *(f"--override={it}" for it in settings))
            assert why in node.said()
            wait_for(lambda: not servers.is_open(node.controller_port))

        restart(node, node.file)
        ours("configs", "set", "broker", "default", "max.connections.per.ip.overrides=127.0.0.9:0", "-b", node.address)
        restart(node, node.file)
        wait_for(lambda: not servers.is_open(node.controller_port))
        ours("configs", "set", "broker", "default", "max.connections.per.ip.overrides=127.0.0.9:5", "-b", node.address)

        without_file = ["--data-dir", node.data, "--listen", node.address]
        for arguments in ([node.file, "--listen", node.address], without_file):
            restart(node, *arguments)
            assert cluster.write("t", [b"closed"]) == [] and not servers.is_open(node.controller_port)
        node.stop()
        assert b"Nothing has to be formatted" in quickstart(node).out

        # A log that cannot be read is no evidence of a peer.
        log = node.data / "__cluster_metadata-0"
        log.rename(tmp_path / "away")
        assert "the metadata log is damaged or missing from offset 0" in ours(node.file, code=1).err
        (tmp_path / "away").rename(log)

        restart(node, node.file)
        cluster.add(Node(tmp_path, 2, "broker")).start().ready()
        ours("topics", "set-replication-factor", "t", 2, "-b", node.address)
        assert cluster.read("t") == {0: [b"closed"] * 2}
        node.kill()
        assert "node of a cluster" in ours(*without_file, code=None).err


def test_the_quickstart_does_without_a_controller_port_that_is_in_use(tmp_path):
    node = Node(tmp_path, 1)
    with Cluster([node], quorum="bootstrap.servers") as cluster:
        quickstart(node)
        with socket.create_server(("127.0.0.1", node.controller_port)):
            node.start().ready()
            assert "stays closed" in node.said()
            cluster.create("t", 1, 1)

        # The log directory remembers --join, even where the listener would not open by itself.
        restart(node, node.file, "--join")
        restart(node, node.file, f"--override=authorizer.class.name={AUTHORIZER}")
        assert servers.is_open(node.controller_port)


@pytest.mark.full
@pytest.mark.parametrize("is_formatted", [True, False])
def test_kafkas_steps(tmp_path, is_formatted):
    first = Node(tmp_path, 1)
    with Cluster([first], quorum="bootstrap.servers") as cluster:
        if is_formatted:
            quickstart(first)
        first.start().ready()
        assert servers.is_open(first.controller_port) == is_formatted
        cluster.create("t", 1, 1)
        assert cluster.write("t", [b"kept"]) == []
        if not is_formatted:
            first.stop()
            first.line = lambda: command("--join", first.file)
            first.start().ready()

        for node in (cluster.add(Node(tmp_path, 2)), cluster.add(Node(tmp_path, 3))):
            ours("kafka-storage", "format", "--no-initial-controllers", "-t", first.meta("cluster.id"), "-c", node.file)
            node.start().ready()
            servers.java("org.apache.kafka.tools.MetadataQuorumCommand", "--bootstrap-server", first.address, "--command-config", str(node.file),
                         "add-controller")
            node.votes()
        assert cluster.read("t") == {0: [b"kept"]}


@pytest.mark.full
@pytest.mark.parametrize("release", ["f56da71-killed", "f56da71-from-kafka", "19c43844-killed"])
def test_the_log_directory_of_a_release_grows_at_its_first_start(tmp_path, release):
    first, *_ = nodes = [FlagNode(tmp_path, node) for node in (1, 2, 3)]
    for copy in ("single", "grown"):
        unpack(f"{release}.tar.xz", tmp_path / copy)
    with Cluster(nodes) as cluster:
        first.data = tmp_path / "single/data"
        first.start_with()
        topics = [name for name in Producer(cluster.client).list_topics(timeout=60).topics if name not in INTERNAL]
        uncommitted = {"isolation.level": "read_uncommitted"}
        before = [cluster.read(topic, **uncommitted) for topic in topics]
        first.stop()

        first.data = tmp_path / "grown/data"
        grow(*nodes)
        cluster.await_isr("__consumer_offsets", 3)
        assert any(before) and [cluster.read(topic, **uncommitted) for topic in topics] == before
