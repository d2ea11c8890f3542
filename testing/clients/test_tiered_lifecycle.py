"""What moves the log start offset of a tiered topic, what must not, and what leaves the bucket then. All on a single node."""
import time

import pytest
import raw
import tiered
from admin_calls import delete_records, delete_topic, set_configs
from buckets import Directory
from confluent_kafka import KafkaError
from ours import Running, command, ours, wait_for
from test_mirror import lag
from tiered import EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, TIERED
from traffic import STAMP
from watched import Watched

pytestmark = pytest.mark.ours

HOUR_MS = 3_600_000
DISABLED = {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}


@pytest.fixture
def bucket(directory_bucket):
    return directory_bucket


@pytest.fixture
def node(bucket):
    with tiered.single_node(bucket) as node:
        yield node


def await_log_start(node, offset):
    wait_for(lambda: tiered.offset(node.address, "t", EARLIEST) == offset, what=f"a log start offset of {offset}")


def test_a_restart_and_a_kill_keep_the_log_start_offset(node, bucket):
    tiered.fill(node, "t")
    for log_start, end in [(0, node.terminate), (0, node.kill), (7, node.kill), (13, node.terminate)]:
        assert delete_records(node.client, "t", 0, log_start) == log_start
        end()
        node.start()
        assert [tiered.offset(node.address, "t", it) for it in (EARLIEST, EARLIEST_LOCAL)] == [log_start, 20]
        assert tiered.read(node.client, "t", 25) == list(range(log_start, 25))

    # Uploads continue where they ended.
    tiered.write(node.client, "t", range(25, 35))
    tiered.await_offload(node.address, "t", 30)
    wait_for(lambda: tiered.extents(bucket, "t") == [10, 20])
    assert tiered.read(node.client, "t", 35) == list(range(13, 35))


def test_delete_records_in_either_tier(node, bucket):
    tiered.fill(node, "t", 35)
    assert delete_records(node.client, "t", 0, 15) == 15
    assert tiered.read(node.client, "t", 35) == list(range(15, 35))
    assert tiered.offset(node.address, "t", STAMP) == 15
    with pytest.raises(AssertionError, match="Offset out of range"):
        tiered.read(node.client, "t", 35, start=14)
    wait_for(lambda: tiered.extents(bucket, "t") == [10, 20])

    # A log start offset inside the active segment does not stop uploads.
    assert delete_records(node.client, "t", 0, 33) == 33
    wait_for(lambda: tiered.extents(bucket, "t") == [])
    tiered.write(node.client, "t", range(35, 55))
    tiered.await_offload(node.address, "t", 50)
    assert tiered.read(node.client, "t", 55) == list(range(33, 55))


@pytest.mark.parametrize("limit", [{"retention.bytes": "2300000"}, pytest.param({"retention.ms": str(HOUR_MS)}, marks=pytest.mark.full)], ids=["size", "time"])
def test_total_retention_deletes_from_the_bucket(node, bucket, limit):
    tiered.create(node.address, "t")
    tiered.write(node.client, "t", range(20), first_timestamp=STAMP - 2 * HOUR_MS)
    tiered.write(node.client, "t", range(20, 45))
    tiered.await_offload(node.address, "t", 40)
    assert tiered.offset(node.address, "t", EARLIEST) == 0

    set_configs(node.client, "topic", "t", limit)
    wait_for(lambda: tiered.extents(bucket, "t") == [20, 30])
    assert tiered.read(node.client, "t", 45) == list(range(20, 45))


def test_records_in_both_tiers_count_once_towards_retention(node, bucket):
    tiered.create(node.address, "t", {"retention.bytes": "3300000", "local.retention.bytes": "2300000"})
    tiered.write(node.client, "t", range(45))
    wait_for(lambda: tiered.extents(bucket, "t") == [10, 20, 30])
    tiered.await_offload(node.address, "t", 20)
    assert tiered.read(node.client, "t", 45) == list(range(10, 45))


@pytest.mark.full
def test_a_future_timestamp_keeps_no_uploaded_segment_on_disk(node):
    configs = {"local.retention.bytes": "-2", "local.retention.ms": "1000", "message.timestamp.after.max.ms": str(1 << 62)}
    tiered.create(node.address, "t", configs)
    tiered.write(node.client, "t", range(15), first_timestamp=1 << 42)
    tiered.await_offload(node.address, "t", 10)
    assert tiered.read(node.client, "t", 15) == list(range(15))


@pytest.mark.full
def test_local_retention_by_time_offloads_the_active_segment_too(node):
    tiered.create(node.address, "t", {"local.retention.bytes": "-2", "local.retention.ms": "1000"})
    tiered.write(node.client, "t", range(5))
    tiered.await_offload(node.address, "t", 5)
    node.kill_and_restart()
    assert tiered.read(node.client, "t", 5) == list(range(5))


def test_enabling_disabling_and_enabling_again(node, bucket):
    assert raw.create(node.address, [("t", 1, 1, list((TIERED | {"remote.storage.enable": "false"}).items()))])[0][1] == 0
    tiered.write(node.client, "t", range(25))
    assert bucket.keys("/t-") == []
    set_configs(node.client, "topic", "t", {"remote.storage.enable": "true"})
    tiered.await_offload(node.address, "t", 20)
    assert tiered.read(node.client, "t", 25) == list(range(25))

    set_configs(node.client, "topic", "t", DISABLED)
    await_log_start(node, 20)
    wait_for(lambda: tiered.extents(bucket, "t") == [])
    tiered.write(node.client, "t", range(25, 45))
    node.kill_and_restart()
    assert [tiered.offset(node.address, "t", it) for it in (EARLIEST, EARLIEST_LOCAL, LATEST_TIERED)] == [20, 20, -1]

    set_configs(node.client, "topic", "t", {"remote.storage.enable": "true"})
    tiered.await_offload(node.address, "t", 40)
    assert tiered.extents(bucket, "t") == [20, 30]
    assert tiered.read(node.client, "t", 45) == list(range(20, 45))


@pytest.mark.full
def test_with_copying_disabled_the_bucket_is_only_read(node, bucket):
    tiered.fill(node, "t")
    set_configs(node.client, "topic", "t", {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"})
    tiered.write(node.client, "t", range(25, 45))
    # This topic's upload shows that the node has had time for the other.
    tiered.fill(node, "later", 15)
    assert (tiered.extents(bucket, "t"), tiered.read(node.client, "t", 45)) == ([0, 10], list(range(45)))

    set_configs(node.client, "topic", "t", {"remote.log.copy.disable": "false", "local.retention.bytes": "1"})
    tiered.await_offload(node.address, "t", 40)


@pytest.mark.full
def test_the_throttles_limit_uploads_and_downloads(bucket):
    rate = 500_000
    limits = {f"remote.log.manager.{it}.max.bytes.per.second": rate for it in ("copy", "fetch")}
    with tiered.single_node(bucket, limits) as node:
        # As in Kafka, a quota allows a burst of its window, which is eleven seconds.
        for transfer in (lambda: tiered.fill(node, "t", 105), lambda: tiered.read(node.client, "t", 105)):
            began = time.monotonic()
            transfer()
            assert time.monotonic() - began > 90 * tiered.RECORD_BYTES / rate - 12


@pytest.mark.full
def test_a_deleted_topic_leaves_the_bucket_and_its_name_is_free(node, bucket):
    tiered.fill(node, "t")
    tiered.fill(node, "t-kept", 15)
    delete_topic(node.client, "t")
    tiered.create(node.address, "t")
    tiered.write(node.client, "t", range(100, 115))
    tiered.await_offload(node.address, "t", 10)

    wait_for(lambda: tiered.extents(bucket, "t") == [0])
    assert tiered.read(node.client, "t", 15) == list(range(100, 115))
    assert tiered.read(node.client, "t-kept", 15) == list(range(15))


def test_a_deletion_during_an_outage_is_completed_after_a_restart(node, bucket):
    tiered.fill(node, "t")
    with bucket.outage():
        delete_topic(node.client, "t")
        wait_for(lambda: tiered.metric(node, "request_failures_total"))
        node.kill()
    assert tiered.extents(bucket, "t") == [0, 10]

    node.start()
    wait_for(lambda: tiered.extents(bucket, "t") == [])


def test_invalid_settings_are_rejected_with_kafkas_messages(node):
    def creation(address, configs):
        return raw.create(address, [("new", 1, 1, list((TIERED | configs).items()))])[0][1:]

    def alteration(configs):
        return raw.incremental(node.address, [(raw.TOPIC, "t", [(key, raw.SET, value) for key, value in configs.items()])])[0][2:]

    tiered.create(node.address, "t")
    for configs, text in [
        ({"cleanup.policy": "compact"}, "only supports topics with cleanup.policy=delete"),
        ({"retention.bytes": "100", "local.retention.bytes": "101"}, "must not be more than retention.bytes"),
        ({"retention.ms": "100", "local.retention.ms": "-1"}, "must not be -1 as retention.ms"),
        ({"remote.log.copy.disable": "true"}, "must be set to the identical value"),
    ]:
        for code, message in (creation(node.address, configs), alteration(configs)):
            assert code == KafkaError.INVALID_CONFIG and text in message, configs

    code, message = alteration({"remote.storage.enable": "false"})
    assert code == KafkaError.INVALID_CONFIG and "remote.log.delete.on.disable=true" in message
    with Watched() as without_bucket:
        code, message = creation(without_bucket.address, {})
        assert code == KafkaError.INVALID_CONFIG and "Tiered Storage functionality is disabled" in message


def test_hand_back_refuses_while_records_are_only_in_the_bucket(node, bucket):
    tiered.fill(node, "t")
    wait_for(lambda: tiered.segments(node.folder, "t") == [20])
    node.terminate()
    for options in (["--dry-run"], []):
        refused = ours("hand-back", *options, node.config, code=None)
        assert refused.code != 0 and "the offsets 0 to 19 exist only in the bucket" in refused.err

    node.start()
    assert tiered.read(node.client, "t", 25) == list(range(25))
    set_configs(node.client, "topic", "t", DISABLED)
    wait_for(lambda: tiered.extents(bucket, "t") == [])
    node.terminate()
    assert b"without tiered storage" in ours("hand-back", node.config).out
    assert list(node.folder.rglob("*ringlog*")) == []


@pytest.mark.full
def test_the_mirror_copies_both_tiers_into_a_tiered_target(node, tmp_path):
    tiered.fill(node, "t", 45)
    delete_records(node.client, "t", 0, 3)
    target_bucket = Directory(tmp_path / "target")
    with tiered.single_node(target_bucket) as target:
        sides = ["--from", node.address, "-b", target.address]
        with Running(command("mirror", "start", *sides)):
            wait_for(lambda: lag(*sides) == 0)
            ours("mirror", "cutover", *sides, "--quiet", 0)

        tiered.await_offload(target.address, "t", 35)
        assert tiered.read(target.client, "t", 45) == list(range(3, 45))
