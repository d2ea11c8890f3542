"""The durable state of share groups across brokers: with Kafka in the cluster, and in a follower region."""
import contextlib

import pytest
import servers
from clusters import Cluster, KafkaNode, Node
from confluent_kafka import ShareConsumer
from ours import ours, wait_for
from test_cluster_kafka import QUICK
from test_regions import VALUES, regions

pytestmark = [pytest.mark.ours, pytest.mark.full]


def share_groups(address, *words):
    """The output of Kafka's kafka-share-groups."""
    return servers.hosted("org.apache.kafka.tools.consumer.group.ShareGroupCommand", "--bootstrap-server", address, *words).out


def offsets(address, group):
    """The start offset and lag of each partition."""
    rows = [line.split() for line in share_groups(address, "--describe", "--group", group).splitlines()]
    return [tuple(None if it == "-" else int(it) for it in row[-2:]) for row in rows if row[:2] == [group, "t"]]


def reset(address, group, to):
    wait_for(lambda: "NEW-OFFSET" in share_groups(address, "--reset-offsets", "--group", group, "--topic", "t", to, "--execute"), seconds=60)


@contextlib.contextmanager
def member(cluster, group):
    """Yields a function that accepts at least so many records, and returns their values."""
    def consume(count):
        values = []

        def has_all():
            values.extend(message.value() for message in consumer.poll(0.5))
            assert not any(consumer.commit_sync().values())
            return len(values) >= count

        wait_for(has_all, seconds=120)
        return values

    with ShareConsumer({**cluster.client, "group.id": group}) as consumer:
        consumer.subscribe(["t"])
        yield consume


@pytest.mark.with_kafka
@pytest.mark.parametrize("release", servers.RELEASES)
def test_kafka_and_ringlog_coordinate_for_each_other_and_load_each_others_records(tmp_path, release):
    kafka, node = KafkaNode(tmp_path, 2, "broker"), Node(tmp_path, 3, "broker")
    kafka.release = release
    # Each broker coordinates one group. With 24 share partitions, both are almost certain to call the other's share coordinator.
    groups, partitions = ["a", "b"], 12
    settings = {**QUICK, "broker.session.timeout.ms": 30_000, "min.insync.replicas": 1, "offsets.topic.replication.factor": 2,
                "offsets.topic.num.partitions": 2, "share.coordinator.state.topic.num.partitions": 5,
                "share.coordinator.state.topic.replication.factor": 2, "share.coordinator.state.topic.min.isr": 1,
                "share.coordinator.state.topic.prune.interval.ms": 3000}

    def deliver(address, offset):
        for partition in range(partitions):
            assert cluster.write("t", [VALUES[offset]], partition) == []
        for group in groups:
            # A Kafka leader stores the start offset only with its next write, so just the lag is the same on both.
            wait_for(lambda group=group: [lag for _, lag in offsets(address, group)] == [1] * partitions, seconds=60)
            with member(cluster, group) as consume:
                assert consume(partitions) == [VALUES[offset]] * partitions

    with Cluster([Node(tmp_path, 1, "controller"), kafka, node], settings) as cluster:
        cluster.start().create("t", partitions, 2)
        for group in [*groups, "c", "d"]:
            reset(node.address, group, "--to-earliest")
        deliver(node.address, 0)
        assert "was successful" in share_groups(node.address, "--delete", "--group", "c", "--group", "d")
        assert kafka.complaints() == []

        node.stop()
        deliver(kafka.address, 1)
        assert sorted(share_groups(kafka.address, "--list").split()) == groups

        node.start().ready()
        for topic in ("t", "__consumer_offsets", "__share_group_state"):
            cluster.await_isr(topic, 2, seconds=60)
        kafka.stop()
        deliver(node.address, 2)
        assert sorted(share_groups(node.address, "--list").split()) == groups


def test_start_offsets_follow_to_another_region_but_never_ahead_of_the_data(tmp_path):
    with regions(tmp_path, 1, 1) as (first, second):
        for topic in ("t", "out"):
            first.create(topic, 1, 1)
            assert first.write(topic, VALUES[:100]) == []
        reset(first.all, "g", "--to-earliest")
        second.region("add", "--from", first.all)
        with member(first, "g") as consume:
            assert consume(100) == VALUES[:100]
        second.region("switchover")
        assert offsets(second.all, "g") == [(100, 0)]

        # A divergent tail in the new follower stalls the group's output.
        ours("configs", "unset", "broker", "default", "region.role", "-b", first.all)
        wait_for(lambda: first.write("out", [b"tail"], **{"enable.idempotence": False}) == [])
        for topic in ("t", "out"):
            assert second.write(topic, VALUES[100:]) == []
        for group in ("g", "new"):
            reset(second.all, group, "--to-latest")
        first.region("add", "--from", second.all)
        wait_for(lambda: "wait for out-0" in str(first.replication()["notes"]), seconds=60)
        wait_for(lambda: offsets(first.all, "new") == [(0, 300)], seconds=60)

        second[1].kill()
        first.region("failover")
        with member(first, "g") as consume:
            assert consume(200) == VALUES[100:]
