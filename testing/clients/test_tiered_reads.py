"""Clients find and read records that exist only in the bucket, as if they were on disk."""
import hashlib
import struct

import pytest
import raw
import servers
import tiered
import transactors
from buckets import Directory, flipped
from confluent_kafka import Consumer, KafkaError, TopicPartition
from group_members import SETTINGS, share_group, take
from ours import wait_for
from tiered import EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST, LATEST_TIERED, MAX_TIMESTAMP
from traffic import STAMP, read_partition, read_to_ends, send

pytestmark = pytest.mark.ours


@pytest.fixture(scope="module")
def bucket(tmp_path_factory):
    return Directory(tmp_path_factory.mktemp("bucket") / "objects")


@pytest.fixture(scope="module")
def node(bucket):
    with tiered.single_node(bucket, SETTINGS | {"transaction.state.log.num.partitions": 1}) as node:
        yield node


@pytest.fixture(scope="module")
def history(node):
    """A topic with the offsets 0 to 19 only in the bucket, and 20 to 24 only on disk."""
    tiered.fill(node, "history")
    return "history"


def test_librdkafka_reads_from_any_offset(node, bucket, history):
    assert tiered.extents(bucket, history) == [0, 10]
    wait_for(lambda: tiered.segments(node.folder, history) == [20])

    assert tiered.read(node.client, history, 25) == list(range(25))
    for start in (9, 10, 19, 20):
        assert tiered.read(node.client, history, 25, start) == list(range(start, 25))


def test_java_reads_from_the_start(node, history):
    out, _ = servers.java("console-consumer", "--bootstrap-server", node.address, "--topic", history, "--from-beginning", "--max-messages", 25)
    assert out.encode().split() == [tiered.value(it) for it in range(25)]


def test_each_sentinel_of_list_offsets(node, history):
    expected = {EARLIEST: 0, LATEST_TIERED: 19, EARLIEST_PENDING_UPLOAD: 20, EARLIEST_LOCAL: 20, MAX_TIMESTAMP: 24, LATEST: 25}
    assert {it: tiered.list_offset(node.address, history, it)[2:] for it in expected} == {it: (offset, 0) for it, offset in expected.items()}

    # Before the first upload.
    tiered.create(node.address, "young")
    tiered.write(node.client, "young", range(1))
    expected = {EARLIEST: 0, LATEST_TIERED: -1, EARLIEST_PENDING_UPLOAD: 0, EARLIEST_LOCAL: 0, LATEST: 1}
    assert {it: tiered.offset(node.address, "young", it) for it in expected} == expected


@pytest.mark.full
def test_kafkas_tool_gets_the_sentinels(node, history):
    for name, offset in {"earliest": 0, "latest-tiered": 19, "earliest-pending-upload": 20, "earliest-local": 20}.items():
        out, _ = servers.java("get-offsets", "--bootstrap-server", node.address, "--topic", history, "--time", name)
        assert out.split() == [f"{history}:0:{offset}"], name


def test_timestamps_are_found_on_both_sides_of_each_boundary(node, history):
    with Consumer({**node.client, "group.id": "unused"}) as consumer:
        def find(timestamp):
            return consumer.offsets_for_times([TopicPartition(history, 0, timestamp)], 60)[0].offset

        for offset in (0, 9, 10, 19, 20, 24):
            following = offset + 1 if offset < 24 else -1
            assert [find(STAMP + 10 * offset + delta) for delta in (-1, 0, 1)] == [offset, offset, following]


def test_the_largest_timestamp_may_be_in_the_bucket(node, topic_name):
    tiered.create(node.address, topic_name)
    tiered.write(node.client, topic_name, range(13))
    tiered.write(node.client, topic_name, range(13, 25), first_timestamp=STAMP - 1000)
    tiered.await_offload(node.address, topic_name, 20)

    assert tiered.list_offset(node.address, topic_name, MAX_TIMESTAMP)[:3] == (0, STAMP + 120, 12)
    assert tiered.offset(node.address, topic_name, STAMP + 115) == 12


def test_read_committed_hides_aborted_transactions_in_the_bucket(node, topic_name):
    tiered.create(node.address, topic_name)
    producer = transactors.initialized({**node.client, "batch.num.messages": 1}, topic_name)
    # The second spans a whole extent. The last ends on disk.
    transactions = [(range(4), True), (range(4, 23), False), (range(23, 26), True), (range(26, 27), False), (range(27, 28), True), (range(28, 33), False)]
    for numbers, commits in transactions:
        producer.begin_transaction()
        for number in numbers:
            producer.produce(topic_name, tiered.value(number))
        assert producer.flush(60) == 0
        (producer.commit_transaction if commits else producer.abort_transaction)(60)
    tiered.await_offload(node.address, topic_name, 35)
    # What the node remembers of the transactions must not matter.
    node.kill_and_restart()

    committed = [number for numbers, commits in transactions if commits for number in numbers]
    assert tiered.read(node.client, topic_name, 39) == committed
    assert tiered.read(node.client, topic_name, 39, start=15) == committed[4:]
    assert [int(it.value[:9]) for it in read_partition(node.address, topic_name, isolation_level="read_committed")] == committed
    assert tiered.read({**node.client, "isolation.level": "read_uncommitted"}, topic_name, 39) == list(range(33))


@pytest.mark.full
def test_an_open_transaction_holds_back_the_upload(node, bucket, topic_name):
    tiered.fill(node, topic_name, 15)
    producer = transactors.begin(transactors.initialized(node.client, topic_name), topic_name, "aborted")
    tiered.write(node.client, topic_name, range(15, 35))
    # This topic's upload shows that the node has had time for the other.
    tiered.fill(node, f"{topic_name}-later", 15)
    assert tiered.offset(node.address, topic_name, LATEST_TIERED) < 15

    producer.abort_transaction(60)
    tiered.await_offload(node.address, topic_name, 31)
    assert tiered.read(node.client, topic_name, 37) == list(range(35))


def test_compressed_batches_of_many_records_survive_in_extents_of_several_blocks(node, topic_name):
    tiered.create(node.address, topic_name, {"segment.bytes": str(4 << 20)})
    values = [b"%d %s" % (number, hashlib.shake_128(b"%d" % number).digest(1000)) for number in range(5000)]
    for index, codec in enumerate(["none", "gzip", "snappy", "lz4", "zstd"]):
        records = [{"value": values[at], "timestamp": STAMP + at} for at in range(1000 * index, 1000 * (index + 1))]
        assert send({**node.client, "compression.type": codec, "batch.num.messages": 100}, topic_name, records) == []
    tiered.await_offload(node.address, topic_name, 3500)

    assert [it.value() for it in read_to_ends({**node.client, "check.crcs": True}, topic_name, {0: 5000})] == values
    assert [tiered.offset(node.address, topic_name, STAMP + at) for at in (50, 1234, 2345, 3456)] == [50, 1234, 2345, 3456]


@pytest.mark.full
def test_a_fetch_of_several_remote_partitions_keeps_its_size_limit(node, topic_name):
    tiered.create(node.address, topic_name, partitions=3)
    for partition in range(3):
        tiered.write(node.client, topic_name, range(11), partition)
        tiered.await_offload(node.address, topic_name, 10, partition)

    def fetched_bytes(max_bytes):
        partitions = raw.array([struct.pack(">iqi", partition, 0, 150_000) for partition in range(3)])
        return len(raw.ask(node.address, 1, 4, struct.pack(">iiiib", -1, 500, 1, max_bytes, 0) + raw.array([raw.string(topic_name) + partitions])).data)

    wait_for(lambda: fetched_bytes(1 << 20) > 3 * tiered.RECORD_BYTES)
    assert fetched_bytes(1) // tiered.RECORD_BYTES == 1


def test_a_share_group_gets_each_record_once(node, topic_name):
    tiered.fill(node, topic_name)
    share_group(node, topic_name, topic_name)
    assert take(node, topic_name, topic_name, 25).out.split() == [tiered.value(it) for it in range(25)]


def test_a_consumer_stays_at_a_corrupt_object_until_it_is_restored(node, bucket, topic_name):
    tiered.fill(node, topic_name)
    [key] = bucket.keys(rf"{topic_name}.*/0+10-.*\.extent")
    intact = (bucket.path / key).read_bytes()
    (bucket.path / key).write_bytes(flipped(intact))

    # This consumer would not notice the damage, and would skip it after a reset.
    with Consumer({**node.client, "group.id": "unused", "check.crcs": False, "auto.offset.reset": "latest", "log_level": 0}) as consumer:
        consumer.assign([TopicPartition(topic_name, 0, 0)])
        values = []

        def poll():
            for message in consumer.consume(25, 0.05):
                assert message.error() is None or message.error().code() == KafkaError.KAFKA_STORAGE_ERROR
                values.extend([] if message.error() else [message.value()])
            return len(values)

        wait_for(lambda: poll() >= 10 and key in node.said())
        assert poll() == 10
        assert tiered.read(node.client, topic_name, 25, start=20) == list(range(20, 25))

        (bucket.path / key).write_bytes(intact)
        wait_for(lambda: poll() >= 25)
        assert values == [tiered.value(it) for it in range(25)]
