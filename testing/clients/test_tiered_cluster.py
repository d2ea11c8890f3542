"""Tiered storage with replicas: what a new one copies and knows, and what an outage of the bucket must not block."""
import shutil
import struct

import needs
import pytest
import raw
import tiered
from admin_calls import delete_records, delete_topic
from clusters import LONG_TIMEOUTS, Cluster, Node
from confluent_kafka import Consumer, TopicPartition
from ours import wait_for
from test_odd_batches import NONE, batch, records
from tiered import EARLIEST, LATEST, TIERED
from traffic import STAMP, read_to_ends

pytestmark = pytest.mark.ours


def produce_first_batch(node):
    """The error code and the base offset for the first batch of one idempotent producer."""
    response = raw.produce(node.address, "t", batch(NONE, records(1), 1, STAMP, STAMP, producer=(77, 0, 0)))
    return response.take("h"), response.take("q")


def end_of_epoch(node, epoch):
    """OffsetForLeaderEpoch, version 2: the error code and the end offset."""
    response = raw.ask(node.address, 23, 2, raw.array([raw.string("t") + raw.array([struct.pack(">iii", 0, -1, epoch)])]))
    return struct.unpack(">h8xq", response.data[-18:])


def await_all_offloaded(nodes, local_start):
    wait_for(lambda: all(tiered.segments(node.data, "t") == [local_start] for node in nodes), what="the offload on every replica")


@pytest.mark.parametrize("log_start", [pytest.param(0, marks=pytest.mark.full), 2])
@pytest.mark.parametrize("starts_at_tiered_end", ["false", pytest.param("true", marks=pytest.mark.full)])
def test_a_new_replica_copies_only_the_tail_and_can_lead(tmp_path, directory_bucket, starts_at_tiered_end, log_start):
    settings = {"min.insync.replicas": 1, "follower.fetch.last.tiered.offset.enable": starts_at_tiered_end}
    with tiered.cluster(tmp_path, directory_bucket, settings, size=1) as cluster:
        old = cluster[1]
        cluster.create("t", 1, 1, config=TIERED | {"local.retention.bytes": "1300000"})
        tiered.write(cluster.client, "t", range(3))
        assert produce_first_batch(old) == (0, 3)
        tiered.write(cluster.client, "t", range(4, 46))
        wait_for(lambda: tiered.offset(old.address, "t", tiered.LATEST_TIERED) == 40)
        tiered.await_offload(old.address, "t", 31)
        delete_records(cluster.client, "t", 0, log_start)

        new = cluster.add(Node(tmp_path, 2, "broker"))
        new.start().ready()
        new.reassign("t", [2])
        wait_for(lambda: tiered.offset(new.address, "t", LATEST) == 46 and not tiered.segments(old.data, "t"))
        assert tiered.segments(new.data, "t")[0] == (41 if starts_at_tiered_end == "true" else 31)
        assert sum(tiered.metric(node, "downloaded_bytes_total") for node in cluster.nodes) < tiered.RECORD_BYTES

        # The producer's only batch is in the bucket.
        for _ in range(2):
            assert produce_first_batch(new) == (0, 3)
            assert [tiered.offset(new.address, "t", it) for it in (EARLIEST, LATEST)] == [log_start, 46]
            assert tiered.read(cluster.client, "t", 46, start=4) == list(range(4, 46))
            new.kill()
            new.start().ready()
            wait_for(lambda: tiered.offset(new.address, "t", LATEST) == 46)


def test_an_outage_blocks_no_producer_no_election_and_no_local_partition(tmp_path, directory_bucket):
    with tiered.cluster(tmp_path, directory_bucket) as cluster:
        # One leader, so that both partitions are in the same fetch.
        cluster.create("t", 2, -1, replica_assignment=[[1, 2, 3], [1, 2, 3]], config=TIERED)
        tiered.write(cluster.client, "t", range(25))
        await_all_offloaded(cluster.nodes, 20)

        offsets = {0: [], 1: []}
        with Consumer({**cluster.client, "group.id": "unused", "auto.offset.reset": "latest", "enable.auto.commit": False}) as consumer:
            def poll():
                for message in consumer.consume(100, 0.05):
                    assert message.error() is None, message.error()
                    offsets[message.partition()].append(message.offset())
                return offsets

            with directory_bucket.outage():
                consumer.assign([TopicPartition("t", partition, 0) for partition in offsets])
                tiered.write(cluster.client, "t", range(3), partition=1)
                wait_for(lambda: len(poll()[1]) == 3 and tiered.metric(cluster[1], "request_failures_total"))

                cluster[1].kill()
                tiered.write(cluster.client, "t", range(25, 45))
                tiered.write(cluster.client, "t", range(3, 6), partition=1)
                leader = cluster.leader("t")
                wait_for(lambda: len(poll()[1]) == 6 and tiered.metric(leader, "request_failures_total", operation="get"))
                assert (offsets[0], tiered.offset(leader.address, "t", EARLIEST)) == ([], 0)
                assert [tiered.segments(cluster[it].data, "t") for it in (2, 3)] == [[20, 30, 40]] * 2

            wait_for(lambda: len(poll()[0]) >= 45)
            assert offsets == {0: list(range(45)), 1: list(range(6))}

        cluster.start_nodes(1)
        cluster.await_isr("t", 3)
        await_all_offloaded(cluster.nodes, 40)


@pytest.mark.full
def test_each_leader_continues_the_uploads_and_knows_the_whole_log(tmp_path, directory_bucket):
    with tiered.cluster(tmp_path, directory_bucket, {"auto.leader.rebalance.enable": "false"}) as cluster:
        cluster.create("t", 1, config=TIERED)
        epoch_ends = {}
        for end in (15, 30, 45):
            tiered.write(cluster.client, "t", range(end - 15, end))
            leader = cluster.leader("t")
            epoch_ends[tiered.list_offset(leader.address, "t", tiered.MAX_TIMESTAMP)[3]] = end
            leader.kill()
            wait_for(lambda: tiered.offset(cluster.leader("t").address, "t", LATEST))
            leader.start().ready()
            cluster.await_isr("t", 3)
        tiered.write(cluster.client, "t", range(45, 55))
        await_all_offloaded(cluster.nodes, 50)
        wait_for(lambda: tiered.extents(directory_bucket, "t") == [0, 10, 20, 30, 40])
        assert delete_records(cluster.client, "t", 0, 12) == 12

        # Only the followers' own files can have the log start offset and the epochs.
        cluster.kill()
        cluster.start().await_isr("t", 3)
        cluster.leader("t").kill()
        wait_for(lambda: tiered.offset(cluster.leader("t").address, "t", LATEST))
        leader = cluster.leader("t")
        assert {epoch: end_of_epoch(leader, epoch) for epoch in epoch_ends} == {epoch: (0, end) for epoch, end in epoch_ends.items()}
        assert tiered.read(cluster.client, "t", 55) == list(range(12, 55))

        delete_topic(cluster.client, "t")
        wait_for(lambda: tiered.extents(directory_bucket, "t") == [])


@pytest.mark.full
def test_a_follower_that_fell_behind_the_local_log_catches_up(tmp_path, directory_bucket):
    with tiered.cluster(tmp_path, directory_bucket) as cluster:
        cluster.create("t", 1, -1, replica_assignment=[[1, 2, 3]], config=TIERED)
        tiered.write(cluster.client, "t", range(5))
        cluster.stop(3)
        tiered.write(cluster.client, "t", range(5, 35))
        await_all_offloaded([cluster[1], cluster[2]], 30)

        cluster.start_nodes(3)
        cluster.await_isr("t", 3)
        await_all_offloaded(cluster.nodes, 30)
        cluster[1].reassign("t", [3, 2])
        wait_for(lambda: tiered.offset(cluster.leader("t").address, "t", LATEST) and cluster.leader("t").id == 3)
        assert tiered.read(cluster.client, "t", 35) == list(range(35))


@pytest.mark.full
def test_an_empty_replica_that_is_elected_uncleanly_continues_the_bucket(tmp_path, directory_bucket):
    with tiered.cluster(tmp_path, directory_bucket, {"min.insync.replicas": 1}, size=1) as cluster:
        lost, empty = (cluster.add(Node(tmp_path, node_id, "broker")) for node_id in (2, 3))
        cluster.start().create("t", 1, -1, replica_assignment=[[2, 3]], config=TIERED | {"unclean.leader.election.enable": "true"})
        empty.stop()
        tiered.write(cluster.client, "t", range(25))
        tiered.await_offload(lost.address, "t", 20)

        lost.kill()
        empty.start().ready()
        wait_for(lambda: tiered.offset(empty.address, "t", LATEST) == 20)
        tiered.write(cluster.client, "t", range(100, 115))
        tiered.await_offload(empty.address, "t", 30)
        assert tiered.read(cluster.client, "t", 35) == [*range(20), *range(100, 115)]

        lost.start().ready()
        cluster.await_isr("t", 2)
        await_all_offloaded([lost, empty], 30)


@pytest.mark.full
def test_a_broker_with_another_bucket_reports_it_and_keeps_its_segments(tmp_path, directory_bucket):
    with tiered.cluster(tmp_path, directory_bucket, {"min.insync.replicas": 1}, size=1) as cluster:
        new = cluster.add(Node(tmp_path, 2, "broker"), {"remote.log.storage.url": f"file://{tmp_path}/other"})
        new.start().ready()
        cluster.create("t", 1, 2, config=TIERED)
        tiered.write(cluster.client, "t", range(15))

        wait_for(lambda: "the brokers [1] have not used this node's bucket" in new.said() and tiered.metric(new, "failing_seconds"))
        assert tiered.segments(new.data, "t")[0] == 0 and not list((tmp_path / "other").rglob("*.extent"))


@pytest.mark.full
@pytest.mark.parametrize("is_unclean", [False, True])
def test_a_leader_that_missed_a_deletion_serves_what_is_left_and_goes_on_uploading(tmp_path, directory_bucket, is_unclean):
    with tiered.cluster(tmp_path, directory_bucket) as cluster:
        config = {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"} if is_unclean else {"min.insync.replicas": "2"}
        cluster.create("t", 1, -1, replica_assignment=[[1, 2]], config=TIERED | config)
        tiered.write(cluster.client, "t", range(25))
        await_all_offloaded(cluster.nodes[:2], 20)
        cluster.stop(2)
        if is_unclean:
            tiered.write(cluster.client, "t", range(25, 65))
            await_all_offloaded([cluster[1]], 60)
        delete_records(cluster.client, "t", 0, 50 if is_unclean else 10)
        wait_for(lambda: 0 not in tiered.extents(directory_bucket, "t"))
        cluster[1].kill()
        cluster.start_nodes(2)
        # An unclean leader continues from the bucket, which has all but the active segment.
        wait_for(lambda: tiered.offset(cluster[2].address, "t", LATEST) == (60 if is_unclean else 25), seconds=120)

        if is_unclean:
            tiered.write(cluster.client, "t", range(60, 85))
            await_all_offloaded([cluster[2]], 80)
        start, end = (50, 85) if is_unclean else (10, 25)
        records = read_to_ends({**cluster.client, "auto.offset.reset": "earliest"}, "t", {0: end})
        assert [it.offset() for it in records] == list(range(start, end))
        assert tiered.offset(cluster[2].address, "t", EARLIEST) == start


@pytest.mark.full
def test_a_follower_with_a_small_disk_evicts_only_what_the_bucket_has(tmp_path, directory_bucket):
    disk, leader, follower = tmp_path / "disk", Node(tmp_path, 1), Node(tmp_path, 2, "broker")
    follower.data = disk / "data"
    settings = LONG_TIMEOUTS | directory_bucket.settings | {"remote.log.manager.task.interval.ms": 200}
    with needs.file_system(disk, "64M"), Cluster([leader, follower], settings) as cluster:
        cluster.start().create("t", 1, -1, replica_assignment=[[1, 2]], config={
            "remote.storage.enable": "true", "segment.bytes": str(1 << 20), "retention.ms": "-1", "min.insync.replicas": "2"})

        def free_share():
            usage = shutil.disk_usage(disk)
            return usage.free / usage.total

        count = 0
        with directory_bucket.outage():
            while free_share() > 0.06:
                tiered.write(cluster.client, "t", range(count, count + 5))
                count += 5
            follower.says("cannot use its manifest yet")
            assert tiered.segments(follower.data, "t")[0] == 0

        for start in range(count, count + 100, 10):
            wait_for(lambda: free_share() > 0.07, what="eviction")
            tiered.write(cluster.client, "t", range(start, start + 10))
        assert tiered.segments(follower.data, "t")[0] >= 80 and tiered.segments(leader.data, "t")[0] == 0
        assert "refuse producers" not in follower.said()
