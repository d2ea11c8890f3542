"""Kafka Streams with `group.protocol=streams` and `exactly_once_v2` counts each word once: while instances and brokers are killed,
while Kafka and Ringlog take turns as the coordinator, and across a switchover between regions."""
import contextlib
import re
import types

import pytest
import servers
import test_streams
from clusters import LONG_TIMEOUTS, Cluster, KafkaNode, Node
from ours import wait_for
from test_regions import Region

pytestmark = [pytest.mark.ours, pytest.mark.full]
GROUP = "counter"
SETTINGS = {"group.streams.min.session.timeout.ms": 15_000, "group.streams.session.timeout.ms": 15_000,
            "group.streams.min.heartbeat.interval.ms": 500, "group.streams.heartbeat.interval.ms": 500,
            "group.streams.num.standby.replicas": 1, "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
#: For tests in which no member may time out, however slowly a JVM starts.
ENDLESS_SESSIONS = {"group.streams.session.timeout.ms": 900_000, "group.streams.max.session.timeout.ms": 900_000}
TIMEOUT_S = 300


class WordCount(contextlib.ExitStack):
    """The instances of the application in one cluster, and a reader that fails on a lost or duplicated count."""

    def __init__(self, cluster, folder, factor):
        super().__init__()
        self.cluster, self.folder, self.factor = cluster, folder, factor
        self.brokers = types.SimpleNamespace(address=cluster.client["bootstrap.servers"])
        self.words = self.enter_context(contextlib.closing(test_streams.Told(self.brokers, "lines", "counts")))

    def start(self, name, *settings, release="4.3.1"):
        options = ["exactly_once_v2", "group.protocol=streams", f"replication.factor={self.factor}", "transaction.timeout.ms=30000"]
        arguments = [self.folder / name, self.brokers, GROUP, "lines", "counts", *options, *settings]
        return self.enter_context(test_streams.Application(*arguments, release=release))

    def counts(self):
        self.words.write(50)
        wait_for(self.words.is_right, seconds=TIMEOUT_S)

    def tool(self, *options):
        """The output of Kafka's kafka-streams-groups."""
        address = self.cluster.client["bootstrap.servers"]
        return servers.java("org.apache.kafka.tools.streams.StreamsGroupCommand", "--bootstrap-server", address, *options, check=False)[0]

    def reaches(self, state, members):
        wait_for(lambda: re.search(rf"{state} +{members}\b", self.tool("--describe", "--state", "--group", GROUP)), seconds=TIMEOUT_S)

    def members(self):
        """Each member with its process and tasks."""
        return sorted(line.split() for line in self.tool("--describe", "--members", "--group", GROUP).splitlines() if line.startswith(GROUP))


def create_topics(cluster, factor):
    for topic in ("lines", "counts"):
        cluster.create(topic, 3, factor)


def test_instances_and_brokers_are_killed(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], {**SETTINGS, **LONG_TIMEOUTS}) as cluster:
        create_topics(cluster.start(), 3)
        with WordCount(cluster, tmp_path, 3) as application:
            first, second = application.start("first"), application.start("second")
            application.counts()
            application.reaches("Stable", 2)
            assert ["STANDBY:" in member for member in application.members()] == [True, True]

            # The group coordinator and the transaction coordinator fail in turn, each together with an instance that has work.
            for topic, instance, name in (("__consumer_offsets", first, "first"), ("__transaction_state", second, "fresh")):
                node = cluster.leader(topic)
                application.words.write(300)
                node.kill()
                instance.kill()
                application.counts()

                node.start().ready()
                application.start(name)
                application.counts()
                application.reaches("Stable", 2)
            application.counts()


def test_a_static_member_restarts_without_a_rebalance(tmp_path):
    with Region(tmp_path, "only", 1, **{**SETTINGS, **ENDLESS_SESSIONS}) as cluster:
        create_topics(cluster.start(), 1)
        with WordCount(cluster, tmp_path, 1) as application:
            epochs = []
            for _ in range(2):
                instance = application.start("first", "group.instance.id=one", release="4.4.0")
                application.counts()
                epochs += re.findall(r"Stable +(\d+) ", application.tool("--describe", "--state", "--verbose", "--group", GROUP))
                instance.terminate(40)
            assert epochs == [epochs[0]] * 2


@pytest.mark.with_kafka
def test_kafka_and_ringlog_load_each_others_group(tmp_path):
    ringlog, kafka = Node(tmp_path, 2, "broker"), KafkaNode(tmp_path, 3, "broker")
    settings = {**SETTINGS, "min.insync.replicas": 1, "broker.session.timeout.ms": 20_000, **ENDLESS_SESSIONS,
                "transaction.state.log.replication.factor": 2, "transaction.state.log.min.isr": 1}
    with Cluster([Node(tmp_path, 1), ringlog, kafka], settings) as cluster:
        create_topics(cluster.start(), 2)
        cluster.create("__consumer_offsets", 1, -1, replica_assignment=[[ringlog.id, kafka.id]], config={"cleanup.policy": "compact"})

        def fail_over(source, target):
            cluster.await_isr("__consumer_offsets", 2, seconds=TIMEOUT_S)
            source.stop()
            assert cluster.leader("__consumer_offsets") is target

        with WordCount(cluster, tmp_path, 3) as application:
            application.start("first")
            application.counts()
            application.reaches("Stable", 1)
            members = application.members()
            fail_over(ringlog, kafka)
            application.counts()
            assert application.members() == members != []

            # Kafka compares this member's topology with the one that Ringlog stored.
            ringlog.start().ready()
            application.start("second")
            application.reaches("Stable", 2)
            members = application.members()
            fail_over(kafka, ringlog)
            application.counts()
            assert application.members() == members


def test_a_follower_region_continues_from_the_groups_offsets(tmp_path):
    with Region(tmp_path, "first", 1, **SETTINGS) as first, Region(tmp_path, "second", 1, **SETTINGS) as second:
        create_topics(first.start(), 1)
        second.start().region("add", "--from", first.all)
        with WordCount(first, tmp_path, 1) as before:
            instance = before.start("near")
            before.counts()
            instance.terminate(40)

        wait_for(lambda: second.committed(GROUP, "lines") == first.committed(GROUP, "lines") > 0, seconds=TIMEOUT_S)
        second.region("promote", "--force")
        with WordCount(second, tmp_path, 1) as after:
            after.words.wanted = before.words.wanted
            after.start("far")
            after.counts()
            after.reaches("Stable", 1)
