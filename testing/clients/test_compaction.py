"""A compacted topic through real clients: the last value of each key stays at its offset, deleted keys go in time, every
library reads across the gaps, Kafka's own dump-log takes the files, and a SIGKILL in the middle loses nothing."""
import asyncio
import itertools
import random
import subprocess
import time

import aiokafka
import kafka
import pytest
from kafka.errors import InvalidRecordError, KafkaError

import admin_calls
import needs
import servers
from ours import ours, wait_for
from traffic import kafka_python_consumer, read_partition, read_to_ends

# Makes compaction happen while we look: small segments, a pass as soon as anything is dirty.
CONFIGS = {"cleanup.policy": "compact", "segment.ms": "500", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0.01",
           "delete.retention.ms": "1000"}
OFTEN = {"log.cleaner.backoff.ms": 100}
#: The records that roll segments have distinct keys, so that a compacted log does not change between two reads.
ROLLS = itertools.count()


@pytest.fixture
def cleaner(request):
    """A broker whose cleaner looks often."""
    with servers.start(request.config.getoption("--against"), OFTEN) as server:
        yield server


def make_topic(broker, name, **configs):
    admin_calls.make_topic(broker, name, 1, {**CONFIGS, **configs})


def producer(broker, **options):
    return kafka.KafkaProducer(bootstrap_servers=broker.address, acks="all", retries=5, **options)


def write(broker, topic, rounds, keys, value_bytes=200, first=0, **options):
    """`rounds` versions of each key; returns offset and value of the last version of each."""
    last = {}
    with producer(broker, **options) as sender:
        for version in range(first, first + rounds):
            sent = []
            for key in range(keys):
                value = f"{version}:{key}:".encode().ljust(value_bytes, b".")
                sent.append((key, value, sender.send(topic, key=f"k{key}".encode(), value=value)))
            for key, value, future in sent:
                last[f"k{key}".encode()] = (future.get(30).offset, value)
    return last


def push_out(broker, topic):
    """Rolls the active segment twice, so that what was written before can be compacted."""
    for _ in range(2):
        # Longer than segment.ms.
        time.sleep(0.6)
        with producer(broker) as sender:
            for _ in range(2):
                sender.send(topic, key=b"roll-%d" % next(ROLLS), value=b"x").get(30)


def read(broker, topic):
    """(offset, key, value) of everything, from the beginning."""
    return [(it.offset, it.key, it.value) for it in read_partition(broker.address, topic, auto_offset_reset="earliest")]


def compact(broker, topic, keys):
    """Rolls the segment, and returns the records once each key but those that roll segments is there once."""
    def compacted():
        found = read(broker, topic)
        seen = [key for _, key, _ in found if not key.startswith(b"roll")]
        return len(seen) == len(set(seen)) == keys and found

    push_out(broker, topic)
    return wait_for(compacted, seconds=60, every=0.3, what=f"{topic} being compacted")


def last_values(found):
    return {key: (offset, value) for offset, key, value in found if not key.startswith(b"roll")}


def check_last(found, last):
    assert last_values(found) == last
    offsets = [offset for offset, _, _ in found]
    assert offsets == sorted(set(offsets))


@pytest.mark.parametrize("compression", [None, "gzip", "snappy", "lz4", "zstd"])
def test_last_values_stay_where_they_were(cleaner, topic_name, compression):
    make_topic(cleaner, topic_name)
    last = write(cleaner, topic_name, rounds=30, keys=40, compression_type=compression, linger_ms=5)
    found = compact(cleaner, topic_name, keys=40)
    check_last(found, last)


@pytest.mark.full
def test_java_console_tools_with_keys(cleaner, topic_name):
    make_topic(cleaner, topic_name)
    lines = "".join(f"key{n % 7}|value {n}\n" for n in range(700))
    servers.java("console-producer", "--bootstrap-server", cleaner.address, "--topic", topic_name,
                 "--property", "parse.key=true", "--property", "key.separator=|", stdin=lines)
    found = compact(cleaner, topic_name, keys=7)
    out, _ = servers.java("console-consumer", "--bootstrap-server", cleaner.address, "--topic", topic_name, "--from-beginning",
                          "--property", "print.key=true", "--property", "print.offset=true",
                          "--max-messages", len(found), "--timeout-ms", "60000")
    seen = [line.split("\t") for line in out.splitlines() if "key" in line]
    assert seen == [[f"Offset:{693 + n}", f"key{(693 + n) % 7}", f"value {693 + n}"] for n in range(7)]


def test_every_library_reads_across_the_gaps(cleaner, topic_name):
    make_topic(cleaner, topic_name)
    last = write(cleaner, topic_name, rounds=20, keys=30)
    found = compact(cleaner, topic_name, keys=30)
    expected = [(offset, key) for offset, key, _ in found]
    kcat = subprocess.run([needs.program("kcat"), "-C", "-b", cleaner.address, "-t", topic_name, "-o", "beginning", "-e", "-q", "-f", "%o %k\n"],
                          capture_output=True, text=True, timeout=60, check=True)
    assert [(int(o), k.encode()) for o, k in (line.split() for line in kcat.stdout.splitlines())] == expected

    # From within the gap.
    middle = last[b"k0"][0] - 5
    got = [(message.offset(), message.key()) for message in read_to_ends(cleaner.client, topic_name, {0: 0}, start=middle)]
    assert got == [(offset, key) for offset, key in expected if offset >= middle]

    async def aio():
        async with aiokafka.AIOKafkaConsumer(bootstrap_servers=cleaner.address, auto_offset_reset="earliest") as consumer:
            consumer.assign([aiokafka.TopicPartition(topic_name, 0)])
            await consumer.seek_to_beginning()
            got = []
            while len(got) < len(expected):
                message = await asyncio.wait_for(consumer.getone(), 60)
                got.append((message.offset, message.key))
        return got

    assert asyncio.run(aio()) == expected


def test_tombstones_go_after_their_retention(cleaner, topic_name):
    kept = f"{topic_name}-kept"
    for topic, retention_ms in [(kept, "3600000"), (topic_name, "1000")]:
        make_topic(cleaner, topic, **{"delete.retention.ms": retention_ms})
        write(cleaner, topic, rounds=5, keys=10)
        with producer(cleaner) as sender:
            for key in range(0, 10, 2):
                sender.send(topic, key=f"k{key}".encode(), value=None).get(30)
    push_out(cleaner, kept)

    def are_tombstones_gone():
        # Only what is new makes a pass worth it.
        push_out(cleaner, topic_name)
        left = {key for _, key, _ in read(cleaner, topic_name) if not key.startswith(b"roll")}
        return left == {f"k{key}".encode() for key in range(1, 10, 2)}

    wait_for(are_tombstones_gone, seconds=60, every=0)
    found = compact(cleaner, kept, keys=10)
    assert {key for _, key, value in found if value is None} == {f"k{key}".encode() for key in range(0, 10, 2)}


def test_records_without_a_key_are_refused(cleaner, topic_name):
    make_topic(cleaner, topic_name)
    with producer(cleaner) as sender, pytest.raises(KafkaError) as refused:
        sender.send(topic_name, value=b"no key").get(30)
    assert isinstance(refused.value, InvalidRecordError) or "InvalidRecord" in repr(refused.value)


def test_a_policy_that_is_changed_takes_effect(cleaner, topic_name):
    make_topic(cleaner, topic_name, **{"cleanup.policy": "delete"})
    last = write(cleaner, topic_name, rounds=10, keys=10)
    push_out(cleaner, topic_name)
    # The cleaner has had its chance once it has compacted a topic that was written later.
    later = f"{topic_name}-later"
    make_topic(cleaner, later)
    write(cleaner, later, rounds=2, keys=1)
    compact(cleaner, later, keys=1)
    assert len([1 for _, key, _ in read(cleaner, topic_name) if not key.startswith(b"roll")]) == 100
    admin_calls.set_configs(cleaner.client, "topic", topic_name, {"cleanup.policy": "compact"})
    check_last(compact(cleaner, topic_name, keys=10), last)


@pytest.mark.ours
def test_kafkas_dump_log_reads_what_is_left(cleaner, topic_name):
    make_topic(cleaner, topic_name)
    write(cleaner, topic_name, rounds=20, keys=20)
    found = compact(cleaner, topic_name, keys=20)
    assert cleaner.terminate() == 0
    files = sorted((cleaner.folder / f"{topic_name}-0").glob("*.log"))
    out, err = servers.java("dump-log", "--print-data-log", "--files", ",".join(map(str, files)))
    offsets = [int(line.split("offset: ")[1].split()[0]) for line in out.splitlines() if line.startswith("| offset")]
    assert offsets == [offset for offset, _, _ in found]
    assert "isvalid: true" in out and "isvalid: false" not in out, out
    assert "Could not" not in err and "corrupt" not in err.lower(), err
    ours("verify", cleaner.folder)


@pytest.mark.ours
def test_committed_offsets_survive_their_compaction(topic_name):
    """`__consumer_offsets` is compacted too, and loading it goes across the gaps."""
    with servers.start("ringlog", {**OFTEN, "log.roll.ms": 300, "log.cleaner.min.cleanable.ratio": 0.01, "offsets.topic.num.partitions": 1}) as server:
        make_topic(server, topic_name)
        write(server, topic_name, rounds=1, keys=500)
        place = kafka.TopicPartition(topic_name, 0)
        consumers = {group: kafka_python_consumer(bootstrap_servers=server.address, group_id=group, enable_auto_commit=False)
                     for group in ("a", "b", "c")}
        for at in range(1, 120):
            for group, consumer in consumers.items():
                if at == 1:
                    consumer.assign([place])
                if group != "c" or at < 10:
                    consumer.commit({place: kafka.OffsetAndMetadata(at, "", -1)})
            time.sleep(0.01)
        for consumer in consumers.values():
            consumer.close()
        folder = server.folder / "__consumer_offsets-0"
        wait_for((folder / "ringlog.compacted").exists, seconds=30, every=0.2)
        server.kill_and_restart()
        for group, expected in (("a", 119), ("b", 119), ("c", 9)):
            with kafka_python_consumer(bootstrap_servers=server.address, group_id=group, enable_auto_commit=False) as consumer:
                assert consumer.committed(place) == expected, group


@pytest.mark.ours
@pytest.mark.full
def test_sigkill_while_compacting_loses_nothing(cleaner, topic_name):
    make_topic(cleaner, topic_name, **{"segment.ms": "100"})
    rng = random.Random(7)
    # The kills begin once compaction is under way.
    last = write(cleaner, topic_name, rounds=2, keys=600)
    compact(cleaner, topic_name, keys=600)
    for life in range(8):
        # Many keys, so that a pass takes a while, and a kill at any moment of one.
        last.update(write(cleaner, topic_name, rounds=3, keys=600, first=3 * life))
        time.sleep(rng.random() * 0.4)
        cleaner.kill_and_restart()
        assert last_values(read(cleaner, topic_name)) == last, f"life {life}"
    check_last(compact(cleaner, topic_name, keys=600), last)
