"""The records of a backup: how they reach the bucket, what stays there, and what a restore of one topic reads back."""
import itertools
import time

import pytest
import raw
import servers
import tiered
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from ours import ours, wait_for
from traffic import read_topic
from watched import create, produce

pytestmark = pytest.mark.ours

#: The private ListOffsets timestamp for the journaled end.
JOURNALED = -7001
INTERVAL_S = 0.1
BACKUP = {"remote.log.backup.enable": "true", "remote.log.backup.password": "correct horse", "remote.log.backup.interval.ms": 100,
          "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1, "log.cleaner.backoff.ms": 100}
COPIES = itertools.count()


@pytest.fixture
def node(directory_bucket, monkeypatch):
    monkeypatch.setenv("RINGLOG_BACKUP_PASSWORD", BACKUP["remote.log.backup.password"])
    with servers.Ringlog(["--shards", "1"], settings=BACKUP | tiered.SHORT_INTERVALS | directory_bucket.settings, transport="tcp") as running:
        yield running


def await_journaled(address, topic, end, partition=0):
    wait_for(lambda: tiered.offset(address, topic, JOURNALED, partition) == end, what=f"the backup of {topic} up to {end}")


def shorten_window(address):
    ours("configs", "set", "broker", "default", "remote.log.backup.deleted.retention.ms=1000", "-b", address)


def contents(bucket, pattern):
    def read(key):
        try:
            return (bucket.path / key).read_bytes()
        except FileNotFoundError:
            return b""
    return b"".join(map(read, bucket.keys(pattern)))


def records(client, topic, partitions=1):
    return sorted((it.partition(), it.offset(), it.key(), it.value()) for it in read_topic(client, topic, partitions))


def restored(client, bucket, topic, partitions=1):
    """The committed records of a copy of the topic from the bucket."""
    address, copy = client["bootstrap.servers"], f"copy-{next(COPIES)}"
    ours("restore", "--bucket", bucket.settings["remote.log.storage.url"], "--topic", topic, "--as", copy, "-b", address)
    return records(client, copy, partitions)


def await_restore_point(bucket):
    """Waits for three more writes of the head, so that its snapshot has every topic that exists now."""
    for _ in range(3):
        before = contents(bucket, "/head$")
        wait_for(lambda before=before: contents(bucket, "/head$") != before)
    wait_for(lambda: bucket.keys(r"\.snapshot$"))


def test_each_record_is_journaled_once_across_a_crash_and_an_idle_node_adds_nothing(node, directory_bucket):
    bucket, values = directory_bucket, [b"record-%03d" % n for n in range(30)]
    create(node.address, ["t"], partitions=3)
    produce(node.address, "t", [{"value": value, "partition": n % 2} for n, value in enumerate(values[:20])])
    for partition, end in enumerate((10, 10, 0)):
        await_journaled(node.address, "t", end, partition)

    node.kill_and_restart()
    produce(node.address, "t", values[20:])
    await_journaled(node.address, "t", 20)
    await_journaled(node.address, "t", 10, partition=1)
    assert all(contents(bucket, r"\.journal$").count(value) <= 1 for value in values)

    # Each of the two partitions may still get an extent, and a footer that reports it.
    before = set(bucket.keys(r"\.journal$"))
    time.sleep(20 * INTERVAL_S)
    assert len(set(bucket.keys(r"\.journal$")) - before) <= 2

    await_restore_point(bucket)
    assert restored(node.client, bucket, "t", 3) == records(node.client, "t", 3)
    assert not list(node.folder.rglob("ringlog.remote"))


def test_an_outage_stops_no_producer_and_its_backlog_follows(node, directory_bucket):
    create(node.address, ["t"])
    produce(node.address, "t", [b"before"])
    await_journaled(node.address, "t", 1)

    with directory_bucket.outage():
        tiered.write(node.client, "t", range(30))
        wait_for(lambda: "the backup is paused" in node.said() or "uploads to tiered storage are paused" in node.said())
        assert tiered.offset(node.address, "t", JOURNALED) == 1

    await_journaled(node.address, "t", 31)
    await_restore_point(directory_bucket)
    assert restored(node.client, directory_bucket, "t") == records(node.client, "t")


def test_transactions_are_journaled_while_they_are_open(node, directory_bucket):
    create(node.address, ["t"])
    producer = Producer({**node.client, "transactional.id": "job"})
    producer.init_transactions(60)
    for count, (value, finish) in enumerate([(b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction)]):
        producer.begin_transaction()
        producer.produce("t", value, partition=0)
        producer.flush(60)
        await_journaled(node.address, "t", 2 * count + 1)
        finish(60)

    await_journaled(node.address, "t", 4)
    await_restore_point(directory_bucket)
    assert restored(node.client, directory_bucket, "t") == [(0, 2, None, b"committed")]


def test_deleted_records_leave_the_journal_after_the_window(node, directory_bucket):
    shorten_window(node.address)
    create(node.address, ["t"])
    for end, value in enumerate((b"obsolete", b"current"), 1):
        produce(node.address, "t", [value])
        await_journaled(node.address, "t", end)

    admin = AdminClient(node.client)
    [deleted] = admin.delete_records([TopicPartition("t", 0, 1)]).values()
    deleted.result(60)
    wait_for(lambda: b"obsolete" not in contents(directory_bucket, r"\.journal$"))
    assert restored(node.client, directory_bucket, "t") == [(0, 1, None, b"current")]


def test_a_tiered_topic_continues_in_the_journal(node, directory_bucket):
    tiered.create(node.address, "t")
    tiered.write(node.client, "t", range(25))
    tiered.await_offload(node.address, "t", 2 * tiered.SEGMENT_RECORDS)
    await_journaled(node.address, "t", 25)
    await_restore_point(directory_bucket)
    assert [value for *_, value in restored(node.client, directory_bucket, "t")] == [tiered.value(n) for n in range(25)]


def test_the_copy_of_a_compacted_topic_shrinks_with_it_and_keeps_its_tombstones(node, directory_bucket):
    shorten_window(node.address)
    configs = {"cleanup.policy": "compact", "segment.bytes": str(1 << 20), "segment.ms": "500", "min.compaction.lag.ms": "3600000",
               "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0", "file.delete.delay.ms": "200"}
    assert raw.create(node.address, [("t", 1, 1, list(configs.items()))]) == [("t", 0, None)]

    def extent_bytes():
        return len(contents(directory_bucket, r"/t-.*\.extent$"))

    # So many bytes fill an extent.
    produce(node.address, "t", [{"key": b"k%d" % (n % 3), "value": tiered.value(n), "partition": 0} for n in range(350)])
    wait_for(lambda: extent_bytes() > 3 << 20)
    produce(node.address, "t", [{"key": b"k0", "value": None, "partition": 0}])
    ours("configs", "set", "topic", "t", "min.compaction.lag.ms=0", "-b", node.address)

    def has_shrunk():
        produce(node.address, "t", [{"key": b"clock", "value": b"tick", "partition": 0}])
        return extent_bytes() < 1 << 20
    wait_for(has_shrunk, every=0.5)

    await_journaled(node.address, "t", tiered.offset(node.address, "t", tiered.LATEST))
    table = {key: value for _, _, key, value in restored(node.client, directory_bucket, "t")}
    assert {key: value for key, value in table.items() if value} == {b"k1": tiered.value(349), b"k2": tiered.value(347), b"clock": b"tick"}


def test_a_new_leader_continues_where_the_old_one_stopped(tmp_path, directory_bucket, monkeypatch):
    monkeypatch.setenv("RINGLOG_BACKUP_PASSWORD", BACKUP["remote.log.backup.password"])
    values = [b"record-%03d" % n for n in range(20)]
    with tiered.cluster(tmp_path, directory_bucket, BACKUP) as cluster:
        cluster.create("t", 1)
        cluster.write("t", values[:10])
        old = cluster.leader("t")
        await_journaled(old.address, "t", 10)

        cluster.stop(old.id)
        cluster.write("t", values[10:])
        await_journaled(cluster.leader("t").address, "t", 20)
        assert all(contents(directory_bucket, r"\.journal$").count(value) <= 1 for value in values)

        cluster.start_nodes(old.id)
        cluster.await_isr("t", 3)
        await_restore_point(directory_bucket)
        assert [value for *_, value in restored(cluster.client, directory_bucket, "t")] == values
