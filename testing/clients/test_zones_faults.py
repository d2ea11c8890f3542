"""`replication.path=bucket` when the bucket or a node fails, and the objects that are left afterwards."""
import contextlib
import signal
import time

import pytest
import zoned
from confluent_kafka import KafkaError
from ours import wait_for
from zoned import DOWNLOADS, OBJECTS, UPLOADS, Connection, Load, batch_of, count, create, crossing_share, fault, in_zone, zone

pytestmark = [pytest.mark.ours, pytest.mark.full]
SPREAD = ([1, 2, 3], [2, 3, 1], [3, 1, 2])
FAULT_S, CLEANUP_S = 30, 120
#: Every error reaches the test.
NO_RETRIES = {"enable.idempotence": False, "retries": 0, "socket.timeout.ms": 60_000}
A, B = b"a" * 1000, b"b" * 1000


@pytest.mark.parametrize("name", zoned.FAULTS)
def test_a_failing_bucket_causes_no_produce_error_and_no_isr_change(tmp_path, faulty_bucket, name):
    # A follower that waited for the end of the fault would leave the ISR.
    settings = {"replication.bucket.timeout.ms": 1000, "replication.bucket.window.ms": 250, "replica.lag.time.max.ms": 10_000}
    with zoned.cluster(tmp_path, faulty_bucket, settings | zoned.OVER_TCP) as cluster:
        for topic in ("plain", "zoned", "probe"):
            create(cluster, topic, replicas=SPREAD)
        with Load(cluster, "plain", **NO_RETRIES) as plain, Load(cluster, "zoned", **NO_RETRIES, **zone(2)) as steered:
            changes = zoned.isr_changes(cluster)
            with zoned.FAULTS[name](faulty_bucket):
                before, end = count(faulty_bucket, UPLOADS), time.monotonic() + FAULT_S
                while time.monotonic() < end:
                    plain.goes_on()
                    steered.goes_on()
                assert count(faulty_bucket, UPLOADS) > before
            for node_id in (1, 2, 3):
                wait_for(lambda it=node_id: crossing_share(cluster, "probe", **zone(it)) < 0.5, every=2, what="relaying again")
            assert zoned.isr_changes(cluster) == changes


def test_an_entry_does_not_resend_a_batch_whose_leader_has_died(tmp_path, faulty_bucket):
    with zoned.cluster(tmp_path, faulty_bucket) as cluster:
        create(cluster, "t", replicas=([1, 3, 2],))
        with in_zone(cluster[2], "t") as entry:
            with fault(faulty_bucket, "delays_s", {DOWNLOADS: 2.5}):
                entry.send_produce(batch_of(A))
                wait_for(lambda: count(faulty_bucket, DOWNLOADS), every=0.005)
                cluster[1].kill()
            # NOT_LEADER_OR_FOLLOWER would claim that the batch was not written.
            assert entry.produced().error == KafkaError.REQUEST_TIMED_OUT
            wait_for(lambda: entry.leaders() == [(2, 1)], what="the new leader's epoch at the entry")
            entry.send_produce(batch_of(B))
            assert entry.is_closed()

        assert cluster.write("t", [B], **zone(2)) == []
        assert cluster.read("t", **zone(2)) == {0: [B]}
        with Connection(cluster[2].address, "t", zone(1)["client.id"]) as orphan:
            assert orphan.leaders() == [(3, 1)], "a zone without an in-sync replica uses the leader"


def test_a_paused_entry_does_not_write_a_batch_after_newer_ones(tmp_path, faulty_bucket):
    with zoned.cluster(tmp_path, faulty_bucket, {"replica.lag.time.max.ms": 3000}) as cluster:
        create(cluster, "t")
        with in_zone(cluster[2], "t") as entry, in_zone(cluster[1], "t") as leader:
            assert entry.produce(batch_of(b"first")).error == 0
            cluster[2].pause()
            try:
                # Too small for the bucket, so that the entry forwards it before it hears of the new ISR.
                entry.send_produce(batch_of(b"stale"))
                assert leader.produce(batch_of(b"newer")).error == 0
            finally:
                cluster[2].process.send_signal(signal.SIGCONT)
            assert entry.is_closed() or entry.produced().error != 0

        cluster.await_isr("t", 3)
        assert cluster.read("t") == {0: [b"first", b"newer"]}


@pytest.mark.parametrize("node_id", [1, 2], ids=["leader", "entry"])
def test_acks_1_gets_no_error_when_the_isr_falls_below_its_minimum(tmp_path, faulty_bucket, node_id):
    with zoned.cluster(tmp_path, faulty_bucket, {"replica.lag.time.max.ms": 3000}) as cluster:
        create(cluster, "t", zoned.RELAYED | {"min.insync.replicas": "3"})
        with in_zone(cluster[node_id], "t") as connection:
            cluster[3].pause()
            try:
                assert connection.produce(batch_of(A), acks=1)[:2] == (0, 0)
                assert count(faulty_bucket, UPLOADS) == 1
                wait_for(lambda: connection.in_sync() == [{1, 2}])
                assert connection.produce(batch_of(B), acks=1)[:2] == (0, 1)
                assert count(faulty_bucket, UPLOADS) == 1, "under min ISR, batches go directly"
            finally:
                cluster[3].process.send_signal(signal.SIGCONT)


def test_under_min_isr_acks_1_waits_for_the_remaining_follower(tmp_path, faulty_bucket):
    with zoned.cluster(tmp_path, faulty_bucket) as cluster:
        create(cluster, "t", zoned.RELAYED | {"min.insync.replicas": "3"})
        create(cluster, "busy")
        with in_zone(cluster[1], "busy") as large, in_zone(cluster[1], "t") as small, fault(faulty_bucket, "delays_s", {DOWNLOADS: 2.5}):
            def start_download(connection, value, acks):
                before = count(faulty_bucket, DOWNLOADS)
                connection.send_produce(batch_of(value), acks)
                wait_for(lambda: count(faulty_bucket, DOWNLOADS) > before, every=0.005)

            # The ISR shrinks during the batch's own download.
            start_download(small, A, 1)
            cluster[3].process.terminate()
            assert small.produced().error == 0 and A in cluster[2].segment().read_bytes()

            # A direct batch follows another topic's download.
            cluster.await_isr("t", 2)
            start_download(large, A, -1)
            assert small.produce(batch_of(B), acks=1).error == 0 and B in cluster[2].segment().read_bytes()


def test_acks_1_goes_on_without_a_controller_quorum(tmp_path, faulty_bucket):
    with zoned.cluster(tmp_path, faulty_bucket) as cluster:
        create(cluster, "t")
        # Both stop at once, so that the ISR cannot shrink.
        for node_id in (2, 3):
            cluster[node_id].process.send_signal(signal.SIGSTOP)
        cluster[2].kill()
        cluster[3].kill()
        assert cluster.write("t", [A, B], acks=1, **{"enable.idempotence": False}) == []


def test_a_node_starts_and_catches_up_while_the_bucket_hangs(tmp_path, faulty_bucket):
    with zoned.cluster(tmp_path, faulty_bucket, {"replication.bucket.timeout.ms": 500}) as cluster:
        create(cluster, "t", replicas=SPREAD)
        with Load(cluster, "t", **zone(2)) as load, faulty_bucket.hang():
            cluster[2].kill()
            load.goes_on()
            cluster[2].start().ready()
            cluster.await_isr("t", 3)
            load.goes_on()

            cluster.kill()
            cluster.start().await_isr("t", 3)
            load.goes_on()


@pytest.mark.parametrize("ending", ["idle", "kill", "switch and kill", "failed deletions"])
def test_no_object_is_left_two_minutes_after_the_load(tmp_path, faulty_bucket, ending):
    with zoned.cluster(tmp_path, faulty_bucket) as cluster, contextlib.ExitStack() as faults:
        create(cluster, "t")
        for node_id in (1, 2, 3):
            assert cluster.write("t", [A], **zone(node_id)) == []
        end = time.monotonic() + CLEANUP_S
        assert len(faulty_bucket.keys(OBJECTS)) == 3

        if "switch" in ending:
            zoned.switch(cluster, "t", "direct")
        # Node 1 is the one that sweeps. It stays down, and so cannot delete its own object either.
        if "kill" in ending:
            cluster[1].kill()
        if ending == "failed deletions":
            faults.enter_context(fault(faulty_bucket, "fails", "^(DELETE|POST) "))
            wait_for(lambda: count(faulty_bucket, "^(DELETE|POST) ") >= 3, every=1)
            time.sleep(15)
            faults.close()
        wait_for(lambda: not faulty_bucket.keys(OBJECTS), end - time.monotonic(), every=2, what="the deletion of all objects")
        assert cluster.read("t") == {0: [A] * 3}
