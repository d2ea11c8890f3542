"""Tiered storage on a real S3 server, MinIO: its requests, mistakes in the settings, and a store that misbehaves."""
import json
import re
import time

import pytest
import tiered
from admin_calls import delete_topic
from buckets import S3Bucket
from confluent_kafka import Consumer, TopicPartition
from ours import ours, wait_for
from tiered import EARLIEST, EARLIEST_LOCAL

pytestmark = pytest.mark.ours


def test_round_trip_below_a_prefix(s3_bucket):
    with tiered.single_node(s3_bucket, {"remote.log.storage.url": f"s3://{s3_bucket.name}/some/prefix"}) as node:
        wait_for(lambda: "tiered storage is ready" in node.said())
        tiered.fill(node, "t")
        node.kill_and_restart()
        assert tiered.read(node.client, "t", 25) == list(range(25))
        assert tiered.extents(s3_bucket, "t") == [0, 10]
        assert s3_bucket.keys() == s3_bucket.keys("^some/prefix/")

        delete_topic(node.client, "t")
        wait_for(lambda: [key.rsplit("/", 1)[1] for key in s3_bucket.keys("/t-")] == ["manifest"])


def check_refused(node, cause):
    """The log names the cause at the start, and the status once an upload is due. The records stay on disk."""
    wait_for(lambda: "tiered storage cannot use" in node.said())
    assert cause in node.said()

    tiered.create(node.address, "t")
    tiered.write(node.client, "t", range(25))
    wait_for(lambda: tiered.metric(node, "failing_seconds") > 1)
    [status] = json.loads(ours("cluster", "status", "-b", node.address, "-o", "json", code=1).out)["nodes"]
    assert cause in status["tiered_storage"]["outage"]["cause"]
    assert tiered.offset(node.address, "t", EARLIEST_LOCAL) == 0


def test_wrong_credentials(s3_bucket):
    with tiered.single_node(s3_bucket, {"remote.log.storage.secret.access.key": "wrong-secret"}) as node:
        check_refused(node, "SignatureDoesNotMatch")
        assert re.search(r'does not match .*", request id \w+, for \S+/probe-', node.said())
        assert s3_bucket.keys() == [] and "wrong-secret" not in node.said()


def test_a_missing_bucket_is_used_once_it_exists(minio):
    bucket = S3Bucket(minio.address, "missing")
    with tiered.single_node(bucket) as node:
        check_refused(node, "NoSuchBucket")
        bucket.create()
        tiered.await_offload(node.address, "t", 20)


@pytest.mark.full
def test_another_bucket_is_not_taken_for_lost_records(minio, tmp_path):
    own, other = minio.new_bucket(), minio.new_bucket()
    with tiered.single_node(own, data=tmp_path / "data") as node:
        tiered.fill(node, "t", 15)

    with tiered.single_node(other, data=tmp_path / "data") as node:
        tiered.write(node.client, "t", range(15, 25))
        wait_for(lambda: "not the bucket that the node has used" in node.said() and tiered.metric(node, "failing_seconds") > 1)
        assert ([tiered.offset(node.address, "t", it) for it in (EARLIEST, EARLIEST_LOCAL)], other.keys()) == ([0, 10], [])

    with tiered.single_node(own, data=tmp_path / "data") as node:
        tiered.await_offload(node.address, "t", 20)
        assert tiered.read(node.client, "t", 25) == list(range(25))


def test_a_store_that_ignores_conditional_writes_gets_no_records(faulty_bucket):
    faulty_bucket.ignores_conditions = True
    with tiered.single_node(faulty_bucket) as node:
        check_refused(node, "the store ignores conditional writes")
        assert all("/probe-" in it.target for it in faulty_bucket.requests if it.method == "PUT")


def test_a_store_that_wants_unquoted_etags_is_used(faulty_bucket):
    faulty_bucket.rejects_quoted_etags = True
    with tiered.single_node(faulty_bucket) as node:
        tiered.fill(node, "t", 15)
        tiered.write(node.client, "t", range(15, 25))
        tiered.await_offload(node.address, "t", 20)


def test_an_idle_partition_makes_no_request(faulty_bucket):
    def requests_in_ten_intervals():
        before = len(faulty_bucket.requests)
        time.sleep(2)
        return [it for it in faulty_bucket.requests[before:] if not it.target.endswith("/history")]

    with tiered.single_node(faulty_bucket) as node:
        for topic in ("first", "t"):
            tiered.fill(node, topic, configs={"retention.ms": "86400000"})
        tiered.create(node.address, "empty")
        assert requests_in_ten_intervals() == []

        node.terminate()
        faulty_bucket.requests.clear()
        node.start()
        wait_for(lambda: node.said().count("tiered storage is ready") == 2)
        assert tiered.read(node.client, "t", 25, start=20) == list(range(20, 25))
        wait_for(lambda: any("/empty-" in it.target for it in faulty_bucket.requests))
        assert requests_in_ten_intervals() == []

        # The node recognizes its bucket by the first manifest, and an empty leader looks for records that it lacks.
        requests = [f"{it.method} {it.target}" for it in faulty_bucket.requests if not re.search("probe-|/history$", it.target)]
        assert sorted(re.sub(r"/\S*/(\w+)-\w{32}", r"\1", it) for it in requests) == ["GET empty/0/manifest", "GET first/0/manifest"]


@pytest.mark.full
def test_a_hanging_store_delays_no_start_no_producer_and_no_local_partition(faulty_bucket):
    with tiered.single_node(faulty_bucket) as node:
        tiered.create(node.address, "t", partitions=2)
        tiered.write(node.client, "t", range(25))
        tiered.await_offload(node.address, "t", 20)

        with Consumer({**node.client, "group.id": "unused", "auto.offset.reset": "latest", "log_level": 0}) as consumer:
            def take(count):
                return [(it.partition(), it.offset()) for it in consumer.consume(count, 60)]

            with faulty_bucket.hang():
                node.kill_and_restart()
                consumer.assign([TopicPartition("t", partition, 0) for partition in range(2)])
                tiered.write(node.client, "t", range(25, 35))
                wait_for(lambda: any(it.method == "GET" and "/t-" in it.target for it in faulty_bucket.requests))
                tiered.write(node.client, "t", range(3), partition=1)
                assert take(3) == [(1, offset) for offset in range(3)]
                assert [tiered.offset(node.address, "t", it) for it in (EARLIEST, EARLIEST_LOCAL)] == [0, 20]

            assert take(35) == [(0, offset) for offset in range(35)]
        tiered.await_offload(node.address, "t", 30)


@pytest.mark.full
@pytest.mark.parametrize("key", ["extent", "manifest"])
def test_bytes_that_were_corrupted_in_transit_are_not_served(faulty_bucket, key):
    with tiered.single_node(faulty_bucket) as node:
        tiered.fill(node, "t")
        # A node may read and cache the manifest as soon as it starts.
        faulty_bucket.corrupts = f"^GET .*{key}$"
        node.kill_and_restart()
        with Consumer({**node.client, "group.id": "unused", "auto.offset.reset": "latest", "log_level": 0}) as consumer:
            consumer.assign([TopicPartition("t", 0, 0)])
            wait_for(lambda: "cannot read from tiered storage" in node.said())
            assert consumer.poll(0) is None

            faulty_bucket.corrupts = None
            assert [it.value() for it in consumer.consume(25, 60)] == [tiered.value(it) for it in range(25)]


@pytest.mark.full
@pytest.mark.parametrize("restarts", [False, True])
def test_an_extent_without_its_manifest_frees_no_segment_and_is_reused_or_swept(faulty_bucket, restarts):
    def writes(pattern):
        return sum(it.method == "PUT" and re.search(pattern, it.target) is not None for it in faulty_bucket.requests)

    with tiered.single_node(faulty_bucket) as node:
        tiered.fill(node, "t", 15)
        faulty_bucket.fails = "^PUT .*/manifest$"
        faulty_bucket.requests.clear()
        tiered.write(node.client, "t", range(15, 25))
        # An append tries the manifest three times.
        wait_for(lambda: writes("manifest$") > 6)
        assert (tiered.offset(node.address, "t", EARLIEST_LOCAL), writes("extent$")) == (10, 1)
        if restarts:
            node.kill_and_restart()
            wait_for(lambda: tiered.extents(faulty_bucket, "t").count(10) == 2)

        faulty_bucket.fails = None
        tiered.await_offload(node.address, "t", 20)
        wait_for(lambda: tiered.extents(faulty_bucket, "t") == [0, 10])
        assert tiered.read(node.client, "t", 25) == list(range(25))
