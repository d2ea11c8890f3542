"""The bucket as a replica for repair. If this breaks, a partition loses records that the bucket has, and the backup follows."""
import contextlib
import re
import shutil
import signal

import pytest
import raw
import tiered
from admin_calls import delete_records
from clusters import Node
from confluent_kafka import KafkaError, Producer
from ours import ours, wait_for
from test_backup_journal import BACKUP, await_journaled, records
from test_skip_corrupt import corrupt
from tiered import EARLIEST, LATEST, TIERED
from tiers import cases
from traffic import send
from watched import commit

pytestmark = pytest.mark.ours

KEPT = {"segment.bytes": str(1 << 20), "retention.ms": "-1"}
ONE_REPLICA = {"min.insync.replicas": 1, "offsets.topic.replication.factor": 1, "transaction.state.log.replication.factor": 1,
               "transaction.state.log.min.isr": 1}


@pytest.fixture
def node(tmp_path, directory_bucket):
    with tiered.single_node(directory_bucket, BACKUP, data=tmp_path / "data") as running:
        assert raw.create(running.address, [("t", 1, 1, list(KEPT.items()))]) == [("t", 0, None)]
        yield running


def transact(client, values, *, commits):
    producer = Producer({**client, "transactional.id": "job"})
    producer.init_transactions(60)
    producer.begin_transaction()
    for value in values:
        producer.produce("t", value, partition=0)
    producer.flush(60)
    (producer.commit_transaction if commits else producer.abort_transaction)(60)


def fill(node):
    """Four segments, of which the first has an aborted transaction. Returns the committed records, once the backup has them."""
    transact(node.client, [b"aborted"], commits=False)
    transact(node.client, [b"committed"], commits=True)
    wait_for(lambda: tiered.offset(node.address, "t", LATEST) == 4)
    tiered.write(node.client, "t", range(35))
    await_journaled(node.address, "t", 39)
    return records(node.client, "t")


def remove_segments(node, which):
    for segment in sorted((node.folder / "t-0").glob("*.log"))[which]:
        segment.unlink()
        segment.with_suffix(".ridx").unlink(missing_ok=True)


def skip_corrupt(node, *options):
    return ours("skip-corrupt", "t-0", "-b", node.address, *options)


DAMAGE = {
    "oldest": lambda node: remove_segments(node, slice(0, 2)),
    "middle": lambda node: remove_segments(node, slice(1, 3)),
    "newest": lambda node: remove_segments(node, slice(3, 4)),
    "two newest": lambda node: remove_segments(node, slice(2, 4)),
    "all": lambda node: remove_segments(node, slice(0, 4)),
    "directory": lambda node: shutil.rmtree(node.folder / "t-0"),
    "corrupt": lambda node: corrupt(node.folder / "t-0", tiered.value(13)),
    "corrupt at startup": lambda node: corrupt(node.folder / "t-0", tiered.value(33)).with_suffix(".ridx").unlink(),
}


@pytest.mark.parametrize("damage", cases(DAMAGE, quick=["oldest", "two newest", "directory", "corrupt"]))
def test_a_single_node_repairs_itself_from_its_backup(node, damage):
    before = fill(node)
    assert node.terminate() == 0
    DAMAGE[damage](node)

    node.start()
    assert records(node.client, "t") == before
    wait_for(lambda: "t-0 is repaired" in node.said())
    tiered.write(node.client, "t", range(1))
    await_journaled(node.address, "t", 40)
    assert node.terminate() == 0
    ours("verify", node.folder)


def test_a_missing_directory_gets_the_records_that_are_newer_than_the_checkpoint(node):
    assert send(node.client | {"linger.ms": 100}, "t", [{"value": b"%d" % number, "partition": 0} for number in range(10)]) == []
    delete_records(node.client, "t", 0, 4)
    assert node.terminate() == 0
    node.start()
    tiered.write(node.client, "t", range(5))
    await_journaled(node.address, "t", 15)
    before = records(node.client, "t")
    node.kill()
    shutil.rmtree(node.folder / "t-0")

    node.start()
    wait_for(lambda: "t-0 is repaired" in node.said())
    assert records(node.client, "t") == before


def test_a_missing_directory_of_a_compacted_log_is_repaired_from_a_compacted_copy(tmp_path, directory_bucket):
    configs = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}
    with tiered.single_node(directory_bucket, BACKUP | {"remote.log.backup.enable": "false", "log.cleaner.backoff.ms": 100}, data=tmp_path / "data") as node:
        assert raw.create(node.address, [("t", 1, 1, list(configs.items()))]) == [("t", 0, None)]

        def has_gaps():
            assert send(node.client, "t", [{"key": b"k%d" % (number % 3), "value": b"v", "partition": 0} for number in range(6)]) == []
            return len(records(node.client, "t")) < tiered.offset(node.address, "t", LATEST)

        wait_for(has_gaps)
        ours("configs", "set", "topic", "t", "min.compaction.lag.ms=3600000", "-b", node.address)
        ours("configs", "set", "broker", "default", "remote.log.backup.enable=true", "-b", node.address)
        newest, end = records(node.client, "t")[-3:], tiered.offset(node.address, "t", LATEST)
        await_journaled(node.address, "t", end)
        assert node.terminate() == 0
        shutil.rmtree(node.folder / "t-0")

        node.start()
        wait_for(lambda: "t-0 is repaired" in node.said())
        assert records(node.client, "t")[-3:] == newest and tiered.offset(node.address, "t", LATEST) == end


def test_a_tiered_topic_is_repaired_from_its_extents(tmp_path, directory_bucket):
    with tiered.single_node(directory_bucket, data=tmp_path / "data") as node:
        tiered.create(node.address, "t", {"local.retention.bytes": "-2"})
        tiered.write(node.client, "t", range(25))
        wait_for(lambda: tiered.offset(node.address, "t", tiered.LATEST_TIERED) == 19)
        assert node.terminate() == 0
        corrupt(node.folder / "t-0", tiered.value(3))
        node.start()
        assert tiered.read(node.client, "t", 25) == list(range(25))


def test_a_coordinator_loads_its_log_once_that_is_repaired(node):
    commit(node.address, "the-group", "t", {0: 7})
    wait_for(lambda: tiered.offset(node.address, "__consumer_offsets", -7001))
    assert node.terminate() == 0
    corrupt(node.folder / "__consumer_offsets-0", b"the-group")
    node.start()
    assert re.search(rb"\b7\b", ours("groups", "describe", "the-group", "-b", node.address).out)


def test_missing_oldest_segments_wait_for_a_bucket_that_is_down(node, directory_bucket):
    before = fill(node)
    assert node.terminate() == 0
    remove_segments(node, slice(0, 2))

    with directory_bucket.outage():
        # Otherwise the node would create an empty bucket.
        directory_bucket.path.touch()
        node.start()
        assert Node.fetch(node, "t", 0, 0).error == KafkaError.KAFKA_STORAGE_ERROR
        assert tiered.offset(node.address, "t", EARLIEST) == 0
        directory_bucket.path.unlink()
    assert records(node.client, "t") == before


def test_skip_corrupt_gives_up_only_what_the_bucket_lacks(node, directory_bucket):
    before = fill(node)
    with directory_bucket.outage():
        tiered.write(node.client, "t", range(2))
        node.terminate()
    remove_segments(node, slice(3, 4))
    assert "the bucket was not checked" in ours("accept-loss", node.folder / "t-0", "--dry-run").err

    node.start()
    planned = skip_corrupt(node, "--dry-run").out
    assert b"would lose 7 offsets (34 to 40)" in planned and b"the bucket has 5 offsets (34 to 38)" in planned, planned
    assert b"the bucket had 5 offsets (34 to 38)" in skip_corrupt(node).out
    tiered.write(node.client, "t", range(1))
    assert records(node.client, "t") == [*before, (0, 41, None, tiered.value(0))]


@contextlib.contextmanager
def two_brokers(tmp_path, bucket, settings, replicas, config=KEPT):
    """Node 1 is the controller and has the coordinators. The topic is on the brokers 2 and 3."""
    with tiered.cluster(tmp_path, bucket, ONE_REPLICA | settings, size=1) as cluster:
        Producer({**cluster.client, "transactional.id": "job"}).init_transactions(60)
        for node_id in (2, 3):
            cluster.add(Node(tmp_path, node_id, "broker"))
        cluster.start().create("t", 1, -1, replica_assignment=[replicas], config=config)
        yield cluster


def elect(cluster, *options):
    line = ("kafka-leader-election", "--bootstrap-server", cluster[1].address, "--election-type", "unclean", "--topic", "t", "--partition", 0)
    wait_for(lambda: b"would lead" in ours(*line, "--dry-run", code=None).out)
    return ours(*line, *options)


def test_an_empty_leader_continues_from_the_backup_with_its_transactions(tmp_path, directory_bucket):
    with two_brokers(tmp_path, directory_bucket, BACKUP, [2]) as cluster:
        only = cluster[2]
        transact(cluster.client, [b"aborted"], commits=False)
        transact(cluster.client, [b"committed"], commits=True)
        spanning = Producer({**cluster.client, "transactional.id": "job", "transaction.timeout.ms": 600_000})
        spanning.init_transactions(60)
        spanning.begin_transaction()
        spanning.produce("t", b"begun", partition=0)
        spanning.flush(60)
        await_journaled(only.address, "t", 5)

        only.kill()
        shutil.rmtree(only.data)
        only.start().ready()
        assert b"t-0: the bucket has 5 offsets (0 to 4)" in elect(cluster, "--dry-run").out
        elect(cluster, "--check")

        # The producer's sequence numbers and its open transaction continue.
        assert cluster.end("t", 0, "read_committed") == 4
        spanning.produce("t", b"ended", partition=0)
        spanning.commit_transaction(60)
        await_journaled(only.address, "t", 7)
        assert cluster.read("t")[0] == [b"committed", b"begun", b"ended"]


@pytest.mark.parametrize("source", cases(["backup", "tier", "both"], quick=["both"]))
def test_a_stale_leader_continues_from_the_bucket(tmp_path, directory_bucket, source):
    settings, config = {} if source == "tier" else BACKUP, KEPT if source == "backup" else TIERED
    with two_brokers(tmp_path, directory_bucket, settings, [2, 3], config) as cluster:
        lost, stale, end = cluster[2], cluster[3], 30 if source == "tier" else 35
        tiered.write(cluster.client, "t", range(5))
        stale.stop()
        tiered.write(cluster.client, "t", range(5, 35))
        if source != "backup":
            tiered.await_offload(lost.address, "t", 30)
        if source != "tier":
            await_journaled(lost.address, "t", 35)

        lost.kill()
        stale.start().ready()
        elect(cluster)
        tiered.write(cluster.client, "t", range(100, 102))
        assert tiered.read(cluster.client, "t", end + 2) == [*range(end), 100, 101]

        lost.start().ready()
        cluster.await_isr("t", 2)


@pytest.mark.full
def test_a_leader_replaces_its_uncommitted_tail_with_the_backups_records(tmp_path, directory_bucket):
    with two_brokers(tmp_path, directory_bucket, BACKUP | {"broker.session.timeout.ms": 20_000}, [2, 3]) as cluster:
        first, second = cluster[2], cluster[3]
        assert cluster.write("t", [b"shared"]) == []
        second.process.send_signal(signal.SIGSTOP)
        # Up to four of these complete fetches that the follower has pipelined.
        for value in (b"tail-%d" % n for n in range(6)):
            assert send({"bootstrap.servers": first.address, "acks": 1}, "t", [{"value": value, "partition": 0}]) == []
        first.kill()
        second.process.send_signal(signal.SIGCONT)
        wait_for(lambda: cluster.leader("t") is second)
        assert cluster.write("t", [b"new-1", b"new-2", b"new-3"]) == []
        before = cluster.read("t")[0]
        assert b"tail-5" not in before
        await_journaled(second.address, "t", len(before))

        second.kill()
        first.start().ready()
        elect(cluster, "--check")
        assert cluster.read("t")[0] == before and list(first.data.glob("t-0.*-stray"))


@pytest.mark.full
def test_a_bucket_that_is_down_keeps_a_new_leader_offline_only_for_a_while(tmp_path, directory_bucket):
    with two_brokers(tmp_path, directory_bucket, BACKUP, [2, 3]) as cluster:
        lost, stale = cluster[2], cluster[3]
        tiered.write(cluster.client, "t", range(2))
        stale.stop()
        tiered.write(cluster.client, "t", range(2, 4))
        await_journaled(lost.address, "t", 4)

        lost.kill()
        stale.start().ready()
        with directory_bucket.outage():
            assert "the bucket could not be checked" in elect(cluster, "--dry-run").err
            elect(cluster)
            wait_for(lambda: tiered.offset(stale.address, "t", LATEST) == 2, seconds=120)
            assert "without the later records that the bucket may have" in stale.said()
