"""KafkaJS and sarama, which implement the idempotent producer themselves, and less strictly than the Java client.

Each runs in a small program. A line of its input is a JSON list of records to send together. It prints `acknowledged VALUE` or
`failed VALUE REASON` for each record, and `consumed VALUE` for each one that its consumer group receives.
"""
import itertools
import json
import re
import subprocess

import needs
import pytest
import servers
from clusters import LONG_TIMEOUTS, Cluster, Node
from failovers import ACKNOWLEDGEMENTS, RECORDS, ProxiedCluster, differences, until
from ours import ours
from processes import Background

pytestmark = [pytest.mark.application, pytest.mark.full, pytest.mark.ours]


def kafkajs(*options):
    return [*needs.node(), servers.HERE / "applications/kafkajs_application.js", *options]


def sarama(version, *options):
    return [needs.installed(f"applications/sarama-{version}/client"), *options]


class Client(Background):
    def __init__(self, folder, line, address):
        super().__init__(folder / "client.log")
        self.spawn([*line, "--servers", address], stdin=subprocess.PIPE, text=True)
        self.numbers, self.sent = itertools.count(), []

    def records(self, topic, count, **fields):
        return [{"topic": topic, "value": f"{topic}-{next(self.numbers)}", **fields} for _ in range(count)]

    def submit(self, records):
        print(json.dumps(records), file=self.process.stdin, flush=True)
        self.sent += [record["value"] for record in records]

    def send(self, records):
        """Waits until every record so far is acknowledged or has failed."""
        self.submit(records)
        self.flush()

    def flush(self):
        until(self, lambda: len(self.reported("acknowledged") + self.reported("failed")) == len(self.sent), "a result for each record")

    def reported(self, event):
        return re.findall(rf"(?m)^{event} (.*)\n", self.said())


@pytest.mark.parametrize("library", ["kafkajs", "sarama"])
def test_a_batch_whose_leader_is_killed_before_acknowledging_it_is_stored_once(library, tmp_path):
    line = kafkajs("--retries", "1000") if library == "kafkajs" else sarama("1.63.0")
    with ProxiedCluster(tmp_path) as cluster:
        cluster.start_with("out")
        with Client(tmp_path, [*line, "--consume", "out"], cluster.servers) as client:
            def send_and_consume():
                # One partition per request: after an error, KafkaJS also resets the sequences of the partitions that succeeded.
                for partition in range(3):
                    client.send(client.records("out", 10, partition=partition))
                assert client.reported("failed") == []
                until(client, lambda: set(client.reported("consumed")) == set(client.sent), "consuming every record")

            send_and_consume()
            with cluster.losing(ACKNOWLEDGEMENTS) as affected_node:
                client.submit(client.records("out", 10, partition=0))
                until(client, affected_node, "a lost acknowledgement").kill()
            client.flush()
            send_and_consume()
        assert differences(cluster.values("out"), client.sent) == {}


def has_producers(node, topic, partition):
    table = ours("kafka-transactions", "--bootstrap-server", node.address, "describe-producers", "--topic", topic, "--partition", partition).out
    return len(table.splitlines()) > 1


@pytest.mark.parametrize("mode", ["idempotent", "transactional"])
def test_kafkajs_writes_to_partitions_that_have_expired_its_producer_id(mode, tmp_path):
    """The leader must accept an unknown producer's batch at once, whatever its sequence. After a retriable error, KafkaJS resets the
    sequences of the whole request and partitions its records again: that duplicates one, loses a later one, or uses up the retries."""
    line = kafkajs(*(["--transactional"] if mode == "transactional" else []))
    settings = {**LONG_TIMEOUTS, "producer.id.expiration.ms": 8000, "producer.id.expiration.check.interval.ms": 500,
                "transaction.state.log.num.partitions": 1}
    topics = {"busy": 3, "quiet": 1, "wide": 8}
    with Cluster([Node(tmp_path, n) for n in (1, 2, 3)], settings) as cluster:
        cluster.start()
        # With one leader, the records of one call travel in one request.
        for topic, partitions in topics.items():
            cluster.create(topic, partitions, -1, replica_assignment=[[1, 2, 3]] * partitions)

        with Client(tmp_path, line, cluster[1].address) as client:
            client.send([record for topic, partitions in topics.items() for record in client.records(topic, partitions)])
            assert has_producers(cluster[1], "quiet", 0)

            def have_expired():
                client.send(client.records("busy", 3))
                return not any(has_producers(cluster[1], topic, n) for topic in ("quiet", "wide") for n in range(topics[topic]))
            until(client, have_expired, "the producer id's expiry")

            client.send(client.records("busy", 1) + client.records("quiet", 1))
            for _ in range(3):
                client.send(client.records("busy", 1))
            client.send(client.records("wide", 1))

        stored = [value.decode() for topic in topics for partition in cluster.read(topic).values() for value in partition]
        assert (client.reported("failed"), differences(stored, client.reported("acknowledged"))) == ([], {})


@pytest.mark.parametrize("version", ["1.45.2", "1.63.0"])
def test_sarama_reports_only_stored_records_as_written_after_an_outage_and_an_oversized_record(version, tmp_path):
    """A failed record makes sarama 1.45 start a new epoch. It retries the waiting records there with their old sequences, and then
    numbers new ones from 0. It would take DUPLICATE_SEQUENCE_NUMBER for success, so these need OUT_OF_ORDER_SEQUENCE_NUMBER."""
    line = sarama(version, "--hold-retries")
    with ProxiedCluster(tmp_path) as cluster:
        cluster.start_with("out")
        cluster.create("small", 1, config={"max.message.bytes": 200})
        with Client(tmp_path, line, cluster.servers) as client:
            with cluster.losing(RECORDS):
                client.submit(client.records("out", 10))
                until(client, lambda: "retrying" in client.said(), "a retry")
            client.send(client.records("small", 1, value="x" * 300))
            assert client.reported("failed")[0].startswith("x" * 300)

            # Its sequence is below the five batches that the leader remembers. It may fail, but the producer must then recover.
            client.send(client.records("out", 1))
            client.send(client.records("out", 10))

        assert differences(cluster.values("out"), client.reported("acknowledged")) == {}
        assert client.reported("acknowledged")[-10:] == client.sent[-10:]
