"""What stands on transactions copies and counts each record once, while it is killed and brokers are: Kafka's own copier, Streams with
`exactly_once_v2`, and Connect's exactly-once sources."""
import contextlib

import pytest
import servers
import test_connect
import test_streams
import transactors
from admin_calls import make_topic
from clusters import Cluster, Node
from confluent_kafka import Consumer, KafkaException, TopicPartition
from ours import ours, wait_for
from processes import Background
from traffic import send

pytestmark = pytest.mark.ours


def end_of(address, topic):
    """Asks anew after a while: librdkafka goes on asking a leader that was killed."""
    def ask():
        with Consumer({"bootstrap.servers": address, "group.id": "unused", "log_level": 0}) as consumer, contextlib.suppress(KafkaException):
            return consumer.get_watermark_offsets(TopicPartition(topic, 0), 2)
    return wait_for(ask, seconds=60)[1]


@pytest.mark.full
def test_the_copier_in_a_cluster_whose_nodes_are_killed_in_turn(tmp_path):
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], {"transaction.state.log.num.partitions": 3}) as cluster, \
            Background(tmp_path / "copier.log") as copier:
        cluster.start().create("in", 1)
        cluster.create("out", 3)
        address, values = cluster.client["bootstrap.servers"], [str(n) for n in range(1500)]
        assert send(cluster.client, "in", [{"value": value, "key": value} for value in values]) == []
        options = ["--broker-list", address, "--input-topic", "in", "--input-partition", 0, "--output-topic", "out", "--transactional-id", "copier",
                   "--consumer-group", "copier", "--transaction-size", 10, "--enable-random-aborts", "--use-group-metadata"]
        line = servers.java_command("org.apache.kafka.tools.TransactionalMessageCopier", *options)

        def goes_on():
            goal = end_of(address, "out") + 40
            wait_for(lambda: copier.process.poll() is not None or end_of(address, "out") > goal, seconds=90)

        copier.spawn(line)
        for node in cluster.nodes:
            goes_on()
            node.kill()
            goes_on()
            node.start().ready()
            cluster.settled("in")
            if node.id == 2:
                copier.kill()
                # It asks for its position before it fences its twin, and would wait a minute for that one's offset.
                ours("transactions", "abort", "copier", "-b", address, code=None)
                copier.spawn(line)
        assert copier.process.wait(180) == 0, copier.said()[-2000:]
        copied = [value for found in transactors.read(address, "out").values() for value in found]
        assert sorted(copied, key=int) == values


def test_streams_counts_each_word_once(broker, topic_name, tmp_path):
    into, out_of = f"{topic_name}-lines", f"{topic_name}-counts"
    make_topic(broker, into, 3)
    make_topic(broker, out_of, 3)
    arguments, told = (tmp_path / "state", broker, topic_name, into, out_of, "exactly_once_v2"), test_streams.Told(broker, into, out_of)

    def write_until_it_counts():
        before = sum(told.counts.values())

        def has_counted():
            # On a busy machine the application would never catch up otherwise.
            told.write(100 if told.wanted.total() < before + 1500 else 1)
            told.is_right()
            return sum(told.counts.values()) > before
        wait_for(has_counted, seconds=300)
        told.write(100)

    with test_streams.Application(*arguments) as first:
        write_until_it_counts()
        broker.kill_and_restart()
        write_until_it_counts()
        first.kill()
    with test_streams.Application(*arguments):
        wait_for(told.is_right, seconds=300)
    told.close()


@pytest.mark.full
def test_connect_reads_each_line_once(broker, small_topic, tmp_path):
    lines = test_connect.Lines(tmp_path)
    settings = {"group.id": small_topic, "exactly.once.source.support": "enabled", "session.timeout.ms": "6000", "heartbeat.interval.ms": "1000",
                "scheduled.rebalance.max.delay.ms": "0", "offset.storage.partitions": "1", "status.storage.partitions": "1"}
    for kind in ["config", "offset", "status"]:
        settings |= {f"{kind}.storage.topic": f"{small_topic}-{kind}", f"{kind}.storage.replication.factor": "1"}
    connector = {**test_connect.source("in", lines.into, small_topic), "exactly.once.support": "required"}
    lines.write(100)
    with test_connect.Worker("ConnectDistributed", tmp_path / "first", broker.address, settings) as worker:
        worker.until(lambda: worker.ask("/connectors/in/config", connector, "PUT")[0] in (200, 201), "the connector being taken")
        worker.until(lambda: lines.write(100) or end_of(broker.address, small_topic) > 0, "the first commit")
        lines.write(100)
        worker.kill()
    lines.write(100)
    with test_connect.Worker("ConnectDistributed", tmp_path / "second", broker.address, settings) as worker:
        worker.until(lambda: worker.runs("in") and len(transactors.read(broker.address, small_topic, partitions=1)[0]) >= lines.count, "every line", 120)
        assert transactors.read(broker.address, small_topic, partitions=1)[0] == [f"line {n}" for n in range(lines.count)]
