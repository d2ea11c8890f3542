"""`ringlog restore --at` and `--purge`: what has left a log stays restorable for the backup's window, unless it is purged."""
import datetime
import re
import time

import pytest
import raw
import tiered
import transactors
from admin_calls import committed_offset, delete_records, delete_topic, describe_configs, set_configs
from confluent_kafka.admin import AdminClient, NewTopic
from ours import ours, wait_for
from restores import Restore, await_backup, backup_settings, client, nodes, program, records
from watched import Watched, commit, produce

pytestmark = pytest.mark.ours


@pytest.fixture
def settings(directory_bucket):
    return backup_settings(directory_bucket)


@pytest.fixture
def restore(tmp_path, settings):
    return Restore(tmp_path, settings)


def moment():
    """A time that is after all earlier records, and before all later ones."""
    time.sleep(0.01)
    now = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    time.sleep(0.01)
    return now


def values(node, topic):
    return [value for *_, value in records(node, topic)]


def await_log_start(address, topic, offset, partition=0):
    wait_for(lambda: (tiered.offset(address, topic, tiered.EARLIEST, partition) or 0) >= offset, seconds=120)


def test_a_cluster_comes_back_as_it_was_before_its_records_were_deleted_in_every_way(tmp_path, settings, restore):
    topics = {"expired": [], "deleted": [], "cut": [], "table": [("cleanup.policy", "compact")]}
    with Watched(settings, data=tmp_path / "old") as old:
        assert not any(code for _, code, _ in raw.create(old.address, [(name, 1, 1, configs) for name, configs in topics.items()]))
        tiered.fill(old, "history")
        for topic in topics:
            produce(old.address, topic, [{"key": b"k%d" % number, "value": b"early", "partition": 0} for number in range(3)])
        commit(old.address, "readers", "cut", {0: 2})
        await_backup(restore)

        # No restore point has these, and they are deleted at once.
        produce(old.address, "expired", [b"last"])
        before, at = {topic: records(old, topic) for topic in [*topics, "history"]}, moment()
        for topic in ("expired", "history"):
            set_configs(client(old), "topic", topic, {"retention.ms": "7"})
        delete_topic(client(old), "deleted")
        delete_records(client(old), "cut", 0, 3)
        commit(old.address, "readers", "cut", {0: 3})
        produce(old.address, "table", [{"key": b"k0", "value": None, "partition": 0}])
        await_log_start(old.address, "expired", 4)
        await_log_start(old.address, "history", 20)
        await_backup(restore)

        assert re.search(r"FIRST +LAST +RESTORE-POINTS\n\S+Z +\S+Z +\d+\n", restore("--list"))
        assert "its earliest time is" in restore("--dry-run", "--at", "-1h", code=5)
        assert "add the time's zone" in restore("--dry-run", "--at", "2999-01-01", code=2)
        assert "did not exist" in restore("--dry-run", "--at", moment(), "--topic", "deleted", code=5)
        restore("-b", old.address, "--at", at, "--topic", "expired", "--as", "copy")
        assert records(old, "copy") == before["expired"]
        old.kill()

    with Watched(settings, data=tmp_path / "new") as new:
        said = restore("-b", new.address, "--at", at)
        assert "The cut is consistent" in said and "/history-" in said, said
        assert {topic: records(new, topic) for topic in before} == before
        assert tiered.offset(new.address, "history", tiered.EARLIEST_LOCAL) == 20
        assert committed_offset(client(new), "readers", "cut") == 2
        assert describe_configs(client(new), "topic", "history")["retention.ms"] == "-1"

        await_backup(restore, "--from", new_id := re.search(r"cluster.id=(\S+)", (new.folder / "meta.properties").read_text())[1])
        assert "was restored from" in restore("-b", new.address, "--purge", "--dry-run")
        assert "may have that time" in restore("--dry-run", "--from", new_id, "--at", at, code=5)


@pytest.mark.parametrize("deletion", ["records", "topic"])
def test_a_deletion_waits_until_the_backup_has_the_records(tmp_path, settings, restore, deletion):
    with Watched(settings | {"remote.log.backup.interval.ms": 120_000}, data=tmp_path / "node") as node:
        assert not any(code for _, code, _ in raw.create(node.address, [("orders", 1, 1, [])]))
        produce(node.address, "orders", [b"backed up"])
        wait_for(lambda: ours("backup", "-b", node.address, code=None).code == 0)
        produce(node.address, "orders", [b"only on disk"])
        at = moment()
        if deletion == "records":
            delete_records(client(node), "orders", 0, 2)
            assert tiered.offset(node.address, "orders", tiered.EARLIEST) == 2
        else:
            delete_topic(client(node), "orders")

        ours("backup", "-b", node.address)
        restore("-b", node.address, "--at", at, "--topic", "orders", "--as", "copy")
        assert values(node, "copy") == [b"backed up", b"only on disk"]


def test_a_topic_that_is_newer_than_the_restore_point_comes_back_in_place_of_its_namesake(tmp_path, settings, restore):
    with Watched(settings | {"remote.log.backup.interval.ms": 120_000}, data=tmp_path / "node") as node:
        wait_for(lambda: ours("backup", "-b", node.address, code=None).code == 0)
        before = moment()
        times = {}
        for value in (b"first", b"second"):
            assert not any(code for _, code, _ in raw.create(node.address, [("orders", 1, 1, [])]))
            produce(node.address, "orders", [value])
            times[value] = moment()
            delete_records(client(node), "orders", 0, 1)
            delete_topic(client(node), "orders")

        ours("backup", "-b", node.address)
        assert "did not exist" in restore("--dry-run", "--at", before, "--topic", "orders", code=5)
        for value, at in times.items():
            said = restore("-b", node.address, "--at", at, "--topic", "orders", "--as", value.decode())
            assert value == b"second" or "Topic orders is newer than that point" in said
            assert values(node, value.decode()) == [value]


@pytest.mark.full
def test_a_restore_point_that_waits_for_the_bucket_has_the_settings_of_its_time(tmp_path, settings, restore, directory_bucket):
    with Watched(settings, data=tmp_path / "old") as old:
        assert not any(code for _, code, _ in raw.create(old.address, [("orders", 1, 1, [("retention.ms", "86400000")])]))
        produce(old.address, "orders", [b"first"])
        await_backup(restore)
        away = directory_bucket.path.rename(tmp_path / "away")
        produce(old.address, "orders", [b"second"])
        wait_for(lambda: "orders-0 is still being uploaded" in old.said() or "cannot write the restore point" in old.said())
        at = moment()
        set_configs(client(old), "topic", "orders", {"retention.ms": "3600000"})
        away.rename(directory_bucket.path)
        await_backup(restore)
        old.kill()

    with Watched(settings, data=tmp_path / "new") as new:
        restore("-b", new.address, "--at", at)
        assert values(new, "orders") == [b"first", b"second"]
        assert describe_configs(client(new), "topic", "orders")["retention.ms"] == "86400000"


def test_a_creation_does_not_overtake_a_deletion_that_waits_for_the_backup(tmp_path, settings):
    with Watched(settings, data=tmp_path / "node") as node:
        admin = AdminClient(client(node))
        admin.create_topics([NewTopic("orders", 1, 1)])["orders"].result(30)
        produce(node.address, "orders", [b"old"])
        wait_for(lambda: ours("backup", "-b", node.address, code=None).code == 0)
        deleted, created = admin.delete_topics(["orders"]), admin.create_topics([NewTopic("orders", 2, 1)])
        assert (deleted["orders"].result(30), created["orders"].result(30)) == (None, None)
        assert len(admin.list_topics("orders", timeout=30).topics["orders"].partitions) == 2


def test_a_deletion_does_not_wait_long_for_a_bucket_that_is_down(tmp_path, settings, directory_bucket):
    with Watched(settings, data=tmp_path / "node") as node:
        assert not any(code for _, code, _ in raw.create(node.address, [("cut", 1, 1, []), ("deleted", 1, 1, [])]))
        wait_for(lambda: ours("backup", "-b", node.address, code=None).code == 0)
        directory_bucket.path.rename(tmp_path / "away")
        produce(node.address, "cut", [b"only on disk"])
        delete_records(client(node), "cut", 0, 1)
        delete_topic(client(node), "deleted")
        assert "cut-0: deleting the records 0 to 0, which the backup may lack" in node.said()


def test_a_transaction_that_has_reached_only_one_partition_by_that_time_is_aborted_in_a_single_topic(tmp_path, settings, restore):
    with Watched(settings, data=tmp_path / "node") as node:
        assert not any(code for _, code, _ in raw.create(node.address, [("near", 1, 1, []), ("far", 1, 1, [])]))
        producer = transactors.initialized(client(node), "writer")
        transactors.begin(producer, "near", "whole").commit_transaction(60)
        await_backup(restore)

        # The next restore point is far away, and this timestamp ends the restore of "far" before the commit marker.
        ours("configs", "set", "broker", "default", "remote.log.backup.interval.ms=3000", "-b", node.address)
        await_backup(restore)
        transactors.begin(producer, "near", "torn").produce("far", "torn", timestamp=int(time.time() * 1000) + 600_000)
        producer.commit_transaction(60)
        wait_for(lambda: raw.latest_offset(node.address, "near", 0, "read_committed") == 4)
        at = moment()
        await_backup(restore)

        for topic in ("near", "far"):
            assert "transactions are whole" in restore("-b", node.address, "--at", at, "--topic", topic, "--as", f"{topic}-copy")
        assert (values(node, "near-copy"), values(node, "far-copy")) in [([b"whole"], []), ([b"whole", b"torn"], [b"torn"])]


@pytest.mark.full
def test_a_retention_of_seven_milliseconds_under_transactional_load_is_undone(tmp_path, settings, restore):
    with nodes(tmp_path, settings, 3) as old:
        old.create("in", 1, 2)
        old.create("out", 3, 2, config={"min.insync.replicas": "1"})
        with program(tmp_path, old, "feed"), program(tmp_path, old, "copy"):
            wait_for(lambda: old.end("out", 0, "read_committed") > 100, seconds=120)
            await_backup(restore)
            copied, fed, at = old.read("out")[0], old.read("in")[0], moment()
            ours("configs", "set", "broker", "default", "log.retention.ms=7", "log.roll.ms=300", "-b", old.address)
            for topic, partition in [("in", 0), ("out", 0), ("out", 1), ("out", 2)]:
                await_log_start(old.leader(topic, partition).address, topic, len(copied), partition)
            await_backup(restore)

    with nodes(tmp_path, settings, 2) as new:
        said = restore("-b", new.address, "--at", at)
        assert "The cut is consistent" in said, said
        inputs, outputs = new.read("in")[0], new.read("out")
        assert inputs[:len(fed)] == fed and outputs[0][:len(copied)] == copied
        assert outputs[0] == outputs[1] == outputs[2] == inputs[:len(outputs[0])]
        assert committed_offset(new.client, "job", "in") == len(outputs[0])


def test_the_window_ends(tmp_path, settings, restore, directory_bucket):
    with Watched(settings | {"remote.log.backup.deleted.retention.ms": 3000}, data=tmp_path / "node") as node:
        tiered.fill(node, "history")
        await_backup(restore)
        at = moment()
        delete_records(client(node), "history", 0, 20)
        # The backup may upload the remaining records at any time.
        wait_for(lambda: all(base >= 20 for base in tiered.extents(directory_bucket, "history")), seconds=60)
        wait_for(lambda: "does not go back" in restore("--dry-run", "--at", at, code=None))
        restore("--dry-run", "--at", moment())


def test_a_purge_erases_what_has_left_the_logs_and_keeps_the_rest(tmp_path, settings, restore, directory_bucket):
    def objects_with(text):
        return [key for key in directory_bucket.keys() if text in read_if_present(directory_bucket.path / key)]

    def read_if_present(path):
        try:
            return path.read_bytes()
        except FileNotFoundError:
            return b""

    with Watched(settings | {"log.segment.delete.delay.ms": 200}, data=tmp_path / "node") as node:
        assert not any(code for _, code, _ in raw.create(node.address, [("cut", 1, 1, []), ("deleted", 1, 1, [])]))
        for value in (b"first secret", b"second secret", b"kept"):
            produce(node.address, "cut", [value])
        produce(node.address, "deleted", [b"first secret"])
        await_backup(restore)
        at = moment()
        delete_topic(client(node), "deleted")

        # The first purge moves the remaining records into an extent, which the second must replace.
        for end, secret in enumerate((b"first secret", b"second secret"), 1):
            delete_records(client(node), "cut", 0, end)
            assert "Nothing was changed" in restore("-b", node.address, "--purge", "--dry-run") and objects_with(secret)
            assert "Erased or replaced" in restore("-b", node.address, "--purge")
            assert objects_with(secret) == []

        assert "does not go back" in restore("--dry-run", "--at", at, code=5)
        restore("-b", node.address, "--topic", "cut", "--as", "copy")
        assert values(node, "copy") == [b"kept"]
        wait_for(lambda: ours("cluster", "status", "-b", node.address, code=None).code == 0)


@pytest.mark.full
def test_a_time_before_a_change_of_the_password_needs_the_old_one(tmp_path, settings):
    password = "remote.log.backup.password"
    changed = settings | {password: "another"}
    both = changed | {"remote.log.backup.old.password": settings[password]}
    with Watched(settings, data=tmp_path / "data") as node:
        tiered.create(node.address, "t")
        await_backup(Restore(tmp_path, settings))
        before = moment()
        await_backup(Restore(tmp_path, settings))
    with Watched(both, data=tmp_path / "data"):
        await_backup(Restore(tmp_path, changed))

    assert "needs remote.log.backup.old.password too" in Restore(tmp_path, changed)("--dry-run", "--at", before, code=4)
    restore = Restore(tmp_path, both)
    restore("--dry-run", "--at", before)
    assert "write -5m" in restore("--dry-run", "--at", "5m", code=2)
