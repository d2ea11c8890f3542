"""What the records of a folder count for that Kafka 4.3.1 wrote: committed transactions are read, aborted and abandoned ones only by
those who ask for everything, compaction keeps what was committed, and messages of the formats before 0.11 are there. Without this a
consumer of committed records would get others, and the last good value of a key could go for the sake of one that never counted.
"""
import contextlib
import shutil
import struct
import time

import pytest
from confluent_kafka import Consumer, TopicPartition
from kafka import KafkaProducer
from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka.record.legacy_records import LegacyRecordBatchBuilder

import raw
import servers
import transactors
from admin_calls import committed_offset, make_topic
from commit_history import log_directory
from ours import ours
from servers import java
from traffic import read_partition, read_to_ends, send

pytestmark = pytest.mark.ours

LEDGER, KEPT, GROUP = "ledger", "kept", "in-transactions"
OLD = {"old-0": 0, "old-1": 1, "both": 1}


def transactional(address, name):
    return transactors.initialized({"bootstrap.servers": address, "linger.ms": 5, "transaction.timeout.ms": 300_000}, name, seconds=30)


def write_transactions(address):
    """Three producers in turn, over several segments; returns the values that were committed, and all of them."""
    producers = [transactional(address, f"p{n}") for n in range(3)]
    committed, all_values = [], []
    for turn in range(12):
        values = []
        for producer in producers:
            producer.begin_transaction()
        # Their records lie between each other's.
        for n in range(12):
            values.append(b"%d:%d:" % (turn, n) + b"." * 12000)
            producers[n % 3].produce(LEDGER, value=values[-1], key=b"%d" % n, partition=0)
            producers[n % 3].flush()
        all_values += values
        for at, producer in enumerate(producers):
            if (turn + at) % 3:
                producer.commit_transaction()
                committed += values[at::3]
            else:
                producer.abort_transaction()
    return committed, all_values


def commit_offsets(address):
    """Offset 5 counts, 9 does not."""
    consumer = Consumer({"bootstrap.servers": address, "group.id": GROUP})
    producer = transactional(address, "offsets")
    for offset, end in [(5, producer.commit_transaction), (9, producer.abort_transaction)]:
        producer.begin_transaction()
        producer.send_offsets_to_transaction([TopicPartition(LEDGER, 0, offset)], consumer.consumer_group_metadata(), 30)
        end()
    consumer.close()


def write_kept(address):
    """Of key k the last committed value is good; a later one was aborted."""
    producer = transactional(address, "keeper")
    for value, end in [(b"older", producer.commit_transaction), (b"good", producer.commit_transaction), (b"bad", producer.abort_transaction)]:
        transactors.begin(producer, KEPT, value, key=b"k")
        end()


def by_librdkafka(address, topic, isolation):
    return [message.value() for message in read_to_ends({"bootstrap.servers": address, "isolation.level": isolation}, topic, {0: 0}, start=0)]


def by_kafka_python(address, topic, isolation):
    return [record.value for record in read_partition(address, topic, isolation_level=isolation)]


def by_java(address, topic, isolation):
    out, _ = java("console-consumer", "--bootstrap-server", address, "--topic", topic, "--partition", "0", "--offset", "earliest",
                  "--isolation-level", isolation, "--max-messages", len(by_librdkafka(address, topic, isolation)))
    return [line.encode() for line in out.splitlines()]


def old_messages(magic):
    """A log as Kafka 0.10 left it: plain messages, then a compressed one for each codec; and its values."""
    log, values = bytearray(), []
    # The library has no lz4 for magic 0, whose frames Kafka wrote in a way of its own.
    for codec in [0, 1, 2] if magic == 0 else [0, 1, 2, 3]:
        builder, first = LegacyRecordBatchBuilder(magic, codec, 1 << 20), len(values)
        for n in range(5):
            values.append(b"old %d %d %d" % (magic, codec, n))
            # Inside a compressed message, magic 1 counts from the first.
            offset = n if magic == 1 and codec else first + n
            builder.append(offset, 1_500_000_000_000 + first + n, b"key", values[-1])
        built = bytearray(builder.build())
        if codec:
            struct.pack_into(">q", built, 0, len(values) - 1)
        log += built
    return bytes(log), values


def put_old_messages(data):
    """As if these topics were from before 0.11; behind the last one's messages lies a batch of today."""
    expected = {}
    for topic, magic in OLD.items():
        folder = data / f"{topic}-0"
        segment = folder / f"{0:020}.log"
        today = segment.read_bytes()
        log, expected[topic] = old_messages(magic)
        if topic == "both":
            log += struct.pack(">q", len(expected[topic])) + today[8:]
            expected[topic] = [*expected[topic], b"today"]
        segment.write_bytes(log)
        for index in [*folder.glob("*index"), *folder.glob("*.snapshot")]:
            index.unlink()
    return expected


def compact(broker):
    """Compacts the topic, and waits until its older value is gone."""
    ours("configs", "set", "topic", KEPT, "cleanup.policy=compact", "segment.ms=200", "min.cleanable.dirty.ratio=0.01", "-b", broker.address)
    with KafkaProducer(bootstrap_servers=broker.address) as producer:
        deadline = time.monotonic() + 60
        while b"older" in by_librdkafka(broker.address, KEPT, "read_uncommitted"):
            assert time.monotonic() < deadline, "never compacted"
            producer.send(KEPT, key=b"tick", value=b"tick").get(30)
            time.sleep(0.25)


def at_every_offset(address, topic):
    """What Fetch 4 says from each offset on, for both isolation levels: where the log and its stable part end, which transactions were
    aborted, and the first batch."""
    found, offset, end = [], 0, 0
    while offset <= end:
        for isolation in [0, 1]:
            asked = raw.array([raw.string(topic) + raw.array([struct.pack(">iqi", 0, offset, 1)])])
            answer = raw.ask(address, 1, 4, struct.pack(">iiiib", -1, 0, 0, 1, isolation) + asked).data
            at = 12 + len(raw.string(topic)) + 8
            error, end, stable, count = struct.unpack_from(">hqqi", answer, at)
            aborted = [struct.unpack_from(">qq", answer, at + 22 + 16 * n) for n in range(count)]
            batch = answer[at + 26 + 16 * len(aborted):]
            # Kafka may name more than touch what it returns.
            last = struct.unpack_from(">q", batch)[0] + struct.unpack_from(">i", batch, 23)[0] if batch else -1
            found.append((offset, isolation, error, end, stable, count < 0, sorted(it for it in aborted if it[1] <= last), batch[:61]))
        offset += 1
    return found


def producers_of(address, topic):
    said = servers.hosted("org.apache.kafka.tools.TransactionsCommand", "--bootstrap-server", address, "describe-producers", "--topic", topic, "--partition", 0)
    assert said.code == 0, said
    return sorted(map(str.split, said.out.splitlines()))


@pytest.mark.full
@pytest.mark.migration
def test_only_what_was_committed_counts():
    with servers.Kafka({"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}) as kafka, contextlib.ExitStack() as stack:
        make_topic(kafka, LEDGER, 1, {"segment.bytes": "1048576"})
        for topic in [KEPT, *OLD]:
            make_topic(kafka, topic, 1)
        committed, everything = write_transactions(kafka.address)
        commit_offsets(kafka.address)
        write_kept(kafka.address)
        abandoned = transactional(kafka.address, "abandoned")
        transactors.begin(abandoned, LEDGER, b"abandoned", partition=0)
        for topic in [LEDGER, *OLD]:
            assert send(kafka.client, topic, [{"value": b"today", "partition": 0}]) == []
        assert by_librdkafka(kafka.address, LEDGER, "read_committed") == sorted_as(everything, committed)
        as_kafka = at_every_offset(kafka.address, LEDGER), producers_of(kafka.address, LEDGER)
        kafka.kill()
        data = kafka.folder / "data"
        assert len(list((data / f"{LEDGER}-0").glob("*.log"))) > 1, "transactions lie over several segments"
        old = put_old_messages(data)

        broker = stack.enter_context(servers.Ringlog(["--override", "log.cleaner.backoff.ms=100"], data=data))
        assert (at_every_offset(broker.address, LEDGER), producers_of(broker.address, LEDGER)) == as_kafka
        # Its next producer finds the transaction that was open, and aborts it.
        transactional(broker.address, "abandoned")

        def check(*readers):
            for reader in readers:
                found = reader(broker.address, LEDGER, "read_committed")
                assert found == [*sorted_as(everything, committed), b"today"], reader
                if reader != by_java:
                    found = reader(broker.address, LEDGER, "read_uncommitted")
                    assert found == [*everything, b"abandoned", b"today"], reader
                for topic, values in old.items() if reader != by_java else []:
                    assert reader(broker.address, topic, "read_committed") == values, (reader, topic)
            assert committed_offset(broker.client, GROUP, LEDGER) == 5

        check(by_librdkafka, by_kafka_python, by_java)
        broker.kill_and_restart()
        check(by_librdkafka)
        compact(broker)
        assert b"good" in by_librdkafka(broker.address, KEPT, "read_committed")
        assert not {b"bad", b"older"} & set(by_librdkafka(broker.address, KEPT, "read_uncommitted"))
        assert broker.terminate() == 0
        ours("verify", data)

        # And back: Kafka finds every transaction ended, and the old messages as batches.
        shutil.rmtree(data / ".ringlog")
        kafka.start()
        assert by_librdkafka(kafka.address, LEDGER, "read_committed") == [*sorted_as(everything, committed), b"today"]
        for topic, values in old.items():
            assert by_librdkafka(kafka.address, topic, "read_committed") == values, topic


def sorted_as(everything, some):
    """The values in `some`, in the order of the log."""
    wanted = set(some)
    return [value for value in everything if value in wanted]


def batch(offset, key, value, producer):
    """A batch with one record, as Kafka stores it; of a transaction, if it has a producer."""
    ids = (-1, -1, -1) if producer is None else (producer, 0, 0)
    builder = DefaultRecordBatchBuilder(2, 0, producer is not None, *ids, 1 << 20)
    builder.append(0, 1_700_000_000_000, key, value, [])
    built = bytearray(builder.build())
    struct.pack_into(">q", built, 0, offset)
    return bytes(built)


def test_what_kafka_had_decided_counts_though_its_marker_is_missing(tmp_path):
    """Kafka answers a client that commits once that is decided; markers follow. A crash in between must not take it back."""
    place = struct.pack(">ih1sii", 1, 1, b"t", 1, 0)
    state = [struct.pack(">hqhib", 0, producer, 0, 60_000, step) + place + bytes(16) for producer, step in [(7, 2), (8, 1)]]
    logs = {
        "t": batch(0, b"a", b"decided", 7) + batch(1, b"b", b"undecided", 8) + batch(2, b"c", b"plain", None),
        "__transaction_state": b"".join(batch(n, struct.pack(">hh1s", 0, 1, b"%d" % n), value, None) for n, value in enumerate(state)),
    }
    with servers.Ringlog(data=log_directory(tmp_path / "data", logs)) as broker:
        for _ in range(2):
            assert transactors.read(broker.address, "t", partitions=1) == {0: ["decided", "plain"]}
            assert by_librdkafka(broker.address, "t", "read_uncommitted") == [b"decided", b"undecided", b"plain"]
            broker.kill_and_restart()
