"""`ringlog restore`: a cluster whose disks are all gone comes back from its bucket, and so does a deleted topic."""
import collections
import concurrent.futures
import contextlib
import json
import re
import shutil

import pytest
import raw
import servers
import tiered
import transactors
from admin_calls import committed_offset, delete_records, delete_topic, describe_configs
from buckets import BucketProxy
from clusters import LONG_TIMEOUTS, Cluster, Node
from confluent_kafka import Consumer, KafkaException, TopicPartition
from ours import Running, command, ours, wait_for
from restores import BACKUP, CLUSTER_IDS, SMALL, Restore, await_backup, backup_settings, client, nodes, program, records
from traffic import send
from watched import Watched, commit, produce

pytestmark = pytest.mark.ours


@pytest.fixture
def settings(directory_bucket):
    return backup_settings(directory_bucket)


@pytest.fixture
def restore(tmp_path, settings):
    return Restore(tmp_path, settings)


def test_a_single_node_comes_back_with_its_records_offsets_and_settings(tmp_path, settings, restore):
    with Watched(settings, data=tmp_path / "old") as old:
        created = [("plain", 2, 1, [("retention.ms", "86400000")]), ("table", 1, 1, [("cleanup.policy", "compact")]), ("expired", 1, 1, [])]
        assert not any(code for _, code, _ in raw.create(old.address, created))
        produce(old.address, "plain", [b"%d" % number for number in range(10)])
        produce(old.address, "table", [{"key": b"k", "value": b"v", "partition": 0}])
        produce(old.address, "expired", [b"a", b"b"])
        delete_records(client(old), "plain", 0, 3)
        delete_records(client(old), "expired", 0, 2)
        commit(old.address, "readers", "plain", {0: 7})
        ours("configs", "set", "broker", "default", "log.retention.ms=123456789", "-b", old.address)
        ours("kafka-configs", "--bootstrap-server", old.address, "--alter", "--user", "alice", "--add-config", "SCRAM-SHA-256=[password=secret]")
        before = {topic: records(old, topic) for topic in ("plain", "table")}
        await_backup(restore)
        assert "only the backup of the target itself" in restore("-b", old.address, code=2)
        assert "is not empty" in restore("-b", old.address, "--from", re.search(r"cluster (\S+)", restore("--dry-run"))[1], code=1)
        old.kill()

    with Watched(settings, data=tmp_path / "new") as new:
        said = restore("-b", new.address)
        assert "Restored 3 topics with 4 partitions, and the offsets of 1 group" in said and "The cut is consistent" in said, said
        assert {topic: records(new, topic) for topic in before} == before
        assert [tiered.offset(new.address, "expired", at) for at in (tiered.EARLIEST, tiered.LATEST)] == [2, 2]
        assert committed_offset(client(new), "readers", "plain") == 7
        retention = [describe_configs(client(new), "topic", topic)["retention.ms"] for topic in before]
        assert retention == ["86400000", "123456789"]
        assert b"SCRAM-SHA-256" in ours("kafka-configs", "--bootstrap-server", new.address, "--describe", "--user", "alice").out
        assert "already been restored" in restore("-b", new.address, code=1)
        status = ours("cluster", "status", "-b", new.address, code=1).out.decode()
        assert "a restore from a backup" in status and "quorum was recovered" not in status, status
        assert b"Retention and compaction resume" in ours("cluster", "recover", "--finish", "-b", new.address).out

    with Watched(settings, data=tmp_path / "new") as new:
        produce(new.address, "plain", [b"later"])
        assert records(new, "plain") == [*before["plain"], (0, 10, None, b"later")]


@pytest.mark.full
def test_an_exactly_once_job_neither_skips_nor_repeats_when_all_disks_are_wiped_twice(tmp_path, settings, restore):
    def run_until_killed(cluster):
        with program(tmp_path, cluster, "feed"), program(tmp_path, cluster, "copy"):
            start = cluster.end("out", 0, "read_committed")
            wait_for(lambda: cluster.end("out", 0, "read_committed") > start + 100, seconds=120)
            safe = cluster.read("in")[0]
            await_backup(restore, "--from", cluster.id)
            cluster.kill()
        return safe

    def restore_and_check(cluster, safe):
        said = restore("-b", cluster.address)
        assert "The cut is consistent" in said, said
        inputs, outputs = cluster.read("in")[0], cluster.read("out")
        assert inputs[:len(safe)] == safe
        assert outputs[0] == outputs[1] == outputs[2] == inputs[:len(outputs[0])]
        assert committed_offset(cluster.client, "job", "in") == len(outputs[0])
        with program(tmp_path, cluster, "copy"):
            wait_for(lambda: committed_offset(cluster.client, "job", "in") == len(inputs), seconds=120)
            assert cluster.read("out") == dict.fromkeys(range(3), inputs)
        cluster.settled("out")

    with nodes(tmp_path, settings, 3) as first:
        first.create("in", 1, 2)
        first.create("out", 3, 2, config={"min.insync.replicas": "1"})
        safe = run_until_killed(first)
    with nodes(tmp_path, settings, 1) as second:
        restore_and_check(second, safe)
        safe = run_until_killed(second)
    with nodes(tmp_path, settings, 2) as third:
        restore_and_check(third, safe)


@pytest.mark.full
def test_a_transaction_that_one_partition_lacks_is_revoked(tmp_path, settings, restore):
    with nodes(tmp_path, settings) as old:
        far = old.add(Node(tmp_path, 2, "broker"))
        old.start().create("near", 1, -1, replica_assignment=[[1]], config=tiered.TIERED)
        producer = transactors.initialized(old.client, "writer")
        old.create("far", 1, -1, replica_assignment=[[2]])

        def write(value):
            transactors.begin(producer, "near", value).produce("far", value)
            producer.commit_transaction(60)

        write("whole")
        await_backup(restore)
        # The second broker's uploads fail from now on, as if it had died just before them.
        far.stop()
        far.configure(old.settings | {"remote.log.storage.url": f"file://{far.file}/not-a-directory"})
        old.start()
        write("torn")
        wait_for(lambda: "near-0" in restore("--dry-run"), seconds=60, every=0.5)

    with nodes(tmp_path, settings) as new:
        assert re.search(r"near-0 +2 ", restore("-b", new.address))
        assert [new.read(topic)[0] for topic in ("near", "far")] == [[b"whole"]] * 2

        # Compaction spares revoked records for an hour, but uploads do not wait for that.
        tiered.write(new.client, "near", range(25))
        wait_for(lambda: (tiered.offset(new.address, "near", tiered.EARLIEST_LOCAL) or 0) > 10, seconds=120)
        assert new.read("near")[0] == [b"whole", *map(tiered.value, range(25))]


@pytest.mark.full
def test_a_tiered_topic_is_restored_without_its_history_being_copied(tmp_path, settings, restore, directory_bucket):
    def values(cluster):
        return cluster.read("history")[0]

    def old_objects():
        """All but the manifests, which a restore claims."""
        return {key: (directory_bucket.path / key).read_bytes() for key in directory_bucket.keys(f"^{old.id}/") if not key.endswith("/manifest")}

    with nodes(tmp_path, settings, 2) as old:
        old.create("history", 1, 2, config=tiered.TIERED)
        tiered.write(old.client, "history", range(45))
        tiered.await_offload(old.leader("history").address, "history", 40)
        await_backup(restore)
    objects = old_objects()

    with nodes(tmp_path, settings, 2) as new:
        assert f"{old.id}/history-" in restore("-b", new.address)
        assert tiered.offset(new.leader("history").address, "history", tiered.EARLIEST_LOCAL) >= 40
        tiered.write(new.client, "history", range(45, 65))
        tiered.await_offload(new.leader("history").address, "history", 60)
        assert values(new) == [tiered.value(number) for number in range(65)]
        new.await_isr("history", 2)
        ours("cluster", "recover", "--finish", "-b", new.address)
        delete_records(new.client, "history", 0, 15)
        await_backup(restore)

        # Wiped disks with the same cluster id must not pass for an interrupted restore of the first backup.
        new.kill()
        for node in new.nodes:
            shutil.rmtree(node.data)
        new[1].format(cluster_id=new.id)
        assert "has a newer backup" in restore("-b", new.start().address, code=1)

    with nodes(tmp_path, settings) as third:
        said = restore("-b", third.address)
        assert f"{old.id}/history-" in said and f"{new.id}/history-" in said, said
        assert values(third) == [tiered.value(number) for number in range(15, 65)]

        # A single broker frees its disk too.
        tiered.write(third.client, "history", range(65, 90))
        tiered.await_offload(third.address, "history", 70)
    assert old_objects() == objects


@pytest.mark.full
def test_a_deleted_topic_comes_back_into_the_running_cluster(tmp_path, settings, restore):
    with nodes(tmp_path, settings) as cluster:
        cluster.create("history", 1, 1, config=tiered.TIERED)
        cluster.create("orders", 2, 1, config={"retention.ms": "3600000"})
        tiered.write(cluster.client, "history", range(25))
        producer = transactors.begin(transactors.initialized(cluster.client, "writer"), "orders", "committed", partition=1)
        producer.commit_transaction(60)
        transactors.begin(producer, "orders", "open", partition=1)
        await_backup(restore)
        delete_topic(cluster.client, "orders")
        wait_for(lambda: "deleted topics" in restore("--dry-run"), every=0.5)

        assert "did you mean `orders`" in restore("-b", cluster.address, "--topic", "order", code=5)
        printed = restore("-b", cluster.address, "--topic", "orders")
        assert "Topic orders was deleted at" in printed and "It was 3600000" in printed
        assert describe_configs(cluster.client, "topic", "orders")["retention.ms"] == "-1"
        assert cluster.write("orders", [b"later"], partition=1) == []
        assert cluster.read("orders") == {1: [b"committed", b"later"]}

        assert "--as" in restore("-b", cluster.address, "--topic", "history", code=1)
        restore("-b", cluster.address, "--topic", "history", "--as", "copy")
        tiered.await_offload(cluster.address, "copy", 10)
        assert cluster.read("copy") == cluster.read("history")


@pytest.mark.full
def test_a_topic_that_was_interrupted_after_its_copy_gets_no_later_records(tmp_path, settings, restore):
    with nodes(tmp_path, settings) as cluster:
        cluster.create("t", 1, 1)
        assert cluster.write("t", [b"a"]) == []
        await_backup(restore)
        restore("-b", cluster.address, "--topic", "t", "--as", "copy")

        [topic] = json.loads(ours("topics", "describe", "t", "-o", "json", "-b", cluster.address).out)["topics"]
        ours("configs", "set", "topic", "copy", f"mirror.source={cluster.id}/{topic['id']}/backup/copied", "-b", cluster.address)
        assert cluster.write("t", [b"b"]) == []
        await_backup(restore)
        restore("-b", cluster.address, "--topic", "t", "--as", "copy")
        assert cluster.read("copy") == {0: [b"a"]}


@pytest.mark.full
def test_it_refuses_a_running_cluster_and_a_wrong_password(tmp_path, settings, restore, monkeypatch):
    with nodes(tmp_path, settings) as old, nodes(tmp_path, settings) as new:
        wait_for(lambda: "has no topics" in restore("--dry-run", "--from", new.id, code=None), every=0.5)
        old.create("t", 1, 1)
        for value in (b"a", b"b"):
            assert old.write("t", [value]) == []
            await_backup(restore, "--from", old.id)
        assert "still writes" in restore("-b", new.address, code=1)
        assert f"--from {old.id}" in restore("--dry-run", code=2)
        with monkeypatch.context() as patched:
            patched.setenv("RINGLOG_BACKUP_PASSWORD", "wrong")
            assert "password differs" in restore("-b", new.address, code=4)

        restore("-b", new.address, "--force")
        assert new.read("t")[0] == [b"a", b"b"]
        with nodes(tmp_path, settings) as third:
            assert f"use --from {new.id}" in restore("-b", third.address, "--from", old.id, code=1)


@pytest.mark.full
def test_it_refuses_brokers_that_upload_with_the_backup_off(tmp_path, settings, restore):
    with nodes(tmp_path, settings) as old, nodes(tmp_path, settings) as new:
        old.create("history", 1, 1, config=tiered.TIERED)
        tiered.write(old.client, "history", range(25))
        tiered.await_offload(old.address, "history", 20)
        await_backup(restore, "--from", old.id)
        ours("configs", "set", "broker", "default", "remote.log.backup.enable=false", "-b", old.address)

        wait_for(lambda: describe_configs(old.client, "broker", "1")["remote.log.backup.enable"] == "false")

        # Each turn seals a segment, which the old cluster uploads.
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            refusal = pool.submit(restore, "--from", old.id, "-b", new.address, code=1)
            while not refusal.done():
                tiered.write(old.client, "history", range(tiered.SEGMENT_RECORDS))
                concurrent.futures.wait([refusal], timeout=0.2)
            assert "still writes" in refusal.result()

        restore("--from", old.id, "--force", "-b", new.address)
        assert new.read("history")[0][:25] == [tiered.value(number) for number in range(25)]


@pytest.mark.full
def test_a_damaged_backup_is_refused_unless_the_loss_is_accepted(tmp_path, settings, restore, directory_bucket):
    values = [b"the first record", b"the second record"]
    with nodes(tmp_path, settings) as old:
        old.create("t", 1, 1)
        for value in values:
            assert old.write("t", [value]) == []
            await_backup(restore)

    # The record may have reached an extent too, at any time, and that may have both.
    for path in [directory_bucket.path / key for key in directory_bucket.keys(rf"^{old.id}/.*\.(journal|extent)$")]:
        if values[0] in path.read_bytes():
            path.unlink()
    loss = re.search(r"t-0 lacks the offsets 0 to ([01])", restore("--dry-run", code=1))
    assert f"Lost: {loss[0]}" in restore("--dry-run", "--accept-loss")

    with nodes(tmp_path, settings) as new:
        assert loss[0] in restore("-b", new.address, code=1)
        assert f"Lost: {loss[0]}" in restore("-b", new.address, "--accept-loss")
        assert new.read("t").get(0, []) == values[int(loss[1]) + 1:]


@pytest.mark.full
def test_accepting_the_loss_gets_past_a_missing_extent(tmp_path, settings, restore, directory_bucket):
    with nodes(tmp_path, settings) as old:
        old.create("history", 1, 1, config=tiered.TIERED)
        for end in (15, 35):
            tiered.write(old.client, "history", range(old.end("history", 0, "read_uncommitted"), end))
            tiered.await_offload(old.address, "history", end - 5)
        await_backup(restore)
    for key in directory_bucket.keys(r"/history-.*/0{20}-.*\.extent$"):
        (directory_bucket.path / key).unlink()

    with nodes(tmp_path, settings) as new:
        options = ["-b", new.address, "--from", old.id, "--topic", "history"]
        loss = re.search(r"history-0 lacks the offsets 0 to (\d+)", restore(*options, code=1))
        assert loss[0] in restore("-b", new.address, code=1)
        assert f"Lost: {loss[0]}" in restore("--dry-run", "--from", old.id, "--accept-loss")
        assert f"Lost: {loss[0]}" in restore(*options, "--accept-loss")
        assert int(loss[1]) < 15 and new.read("history")[0] == [tiered.value(number) for number in range(int(loss[1]) + 1, 35)]


@pytest.mark.full
def test_a_topic_whose_objects_are_all_gone_is_not_taken_for_an_empty_one(tmp_path, settings, restore, directory_bucket):
    with nodes(tmp_path, settings) as old:
        old.create("t", 1, 1)
        assert old.write("t", [b"a"]) == []
        await_backup(restore)

    for key in directory_bucket.keys(f"^{old.id}/"):
        (directory_bucket.path / key).unlink()
    for options in ([], ["--topic", "t"]):
        assert "t-0 lacks the offsets 0 to 0" in restore("--dry-run", *options, code=1)


@pytest.mark.full
def test_clients_wait_for_an_interrupted_restore_which_then_continues(tmp_path, settings, restore):
    with nodes(tmp_path, settings) as old:
        old.create("t", 1, 1)
        tiered.write(old.client, "t", range(60))
        commit(old.address, "readers", "t", {0: 50})
        await_backup(restore)

    with nodes(tmp_path, settings) as new:
        # A quota on the command's client id holds it in the middle of the copy.
        quota = ["kafka-configs", "--bootstrap-server", new.address, "--alter", "--client", "ringlog-restore"]
        ours(*quota, "--add-config", "producer_byte_rate=1000")
        with Running(command("restore", restore.file, "-b", new.address)):
            wait_for(lambda: "t" in raw.metadata(new.address) and tiered.offset(new.address, "t", tiered.LATEST), seconds=60)
        new.stop(1)
        new.start()
        assert 0 < new.end("t", 0, "read_uncommitted") < 60

        assert send({**new.client, "message.timeout.ms": 2000}, "t", [{"value": b"early", "partition": 0}]) != []
        assert raw.create(new.address, [("other", 1, 1, [])])[0][1] == 44
        consumer = Consumer({**new.client, "group.id": "readers", "auto.offset.reset": "earliest", "enable.auto.commit": False})
        with pytest.raises(KafkaException):
            consumer.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)
        consumer.subscribe(["t"])
        assert consumer.poll(2) is None
        for options in ([], ["--dry-run"], ["--yes"]):
            assert "has not ended" in ours("cluster", "recover", "--finish", *options, "-b", new.address, code=1).err

        ours(*quota, "--delete-config", "producer_byte_rate")
        assert "has begun to restore topic t" in restore("-b", new.address, "--exclude", "t", code=1)
        assert "what an interrupted run had copied" in ours("restore", restore.file, "-b", new.address, timeout=180).err
        assert wait_for(lambda: consumer.poll(1), seconds=60).offset() == 50
        consumer.close()
        assert new.read("t")[0] == [tiered.value(number) for number in range(60)]


@pytest.mark.full
def test_acls_quotas_and_share_groups_come_back(tmp_path, settings, restore):
    settings = settings | {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}

    def tool(cluster, name, *options):
        return ours(name, "--bootstrap-server", cluster.address, *options).out.decode()

    def described(cluster):
        return [tool(cluster, "kafka-acls", "--list"), tool(cluster, "kafka-configs", "--describe", "--user", "alice"),
                tool(cluster, "kafka-configs", "--describe", "--group", "queue"), tool(cluster, "kafka-share-groups", "--describe", "--group", "queue")]

    with nodes(tmp_path, settings) as old:
        old.create("t", 1, 1)
        assert old.write("t", [b"a", b"b", b"c"]) == []
        tool(old, "kafka-acls", "--add", "--allow-principal", "User:alice", "--operation", "Read", "--topic", "t")
        tool(old, "kafka-configs", "--alter", "--user", "alice", "--add-config", "consumer_byte_rate=1000")
        tool(old, "kafka-configs", "--alter", "--group", "queue", "--add-config", "share.auto.offset.reset=earliest")
        tool(old, "kafka-share-groups", "--reset-offsets", "--group", "queue", "--topic", "t", "--to-latest", "--execute")
        before = described(old)
        assert all(word in text for word, text in zip(("alice", "1000", "earliest", " 3 "), before, strict=True)), before
        await_backup(restore)

    with nodes(tmp_path, settings) as new:
        restore("-b", new.address)
        assert described(new) == before


@pytest.mark.full
def test_a_compacted_topic_and_a_long_history_come_back_from_s3(tmp_path, s3_bucket, restore):
    settings = BACKUP | SMALL | tiered.SHORT_INTERVALS | s3_bucket.settings | {"log.cleaner.backoff.ms": 100}
    servers.write_properties(restore.file, settings)

    def table(cluster):
        latest = {key: value for _, _, key, value in records(cluster, "table")}
        return {key: value for key, value in latest.items() if value is not None}

    with nodes(tmp_path, settings) as old:
        old.create("table", 1, 1, config={"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0"})
        old.create("history", 1, 1, config=tiered.TIERED)
        for turn in range(6):
            produce(old.address, "table", [{"key": b"%d" % key, "value": None if key == turn else b"%d" % turn} for key in range(turn, 10)])
            tiered.write(old.client, "history", range(100 * turn, 100 * turn + 100))
        wait_for(lambda: len(records(old, "table")) < 20)
        await_backup(restore)

    with nodes(tmp_path, settings) as new:
        restore("-b", new.address)
        assert table(new) == {b"%d" % key: b"5" for key in range(6, 10)}
        restore("-b", new.address, "--from", old.id, "--topic", "history", "--as", "copy")
        # The copy has waited for the upload of its first 16 MiB.
        assert tiered.offset(new.address, "copy", tiered.EARLIEST_PENDING_UPLOAD) > 150
        assert new.read("copy")[0] == [tiered.value(number) for number in range(600)]


def test_a_deleted_topic_is_listed_and_restored_by_its_id(settings, restore):
    with Watched(settings) as node:
        for values in ([b"x" * 50_000], [b"second"], [b"third"]):
            if "orders" in raw.metadata(node.address):
                delete_topic(client(node), "orders")
            wait_for(lambda: raw.create(node.address, [("orders", 1, 1, [])])[0][1] == 0)
            produce(node.address, "orders", values)
            await_backup(restore)

        [(first, size), (second, _)] = re.findall(r"(?m)^orders +(\S{22}) +\S+Z +1 +(.*B)$", restore("--list"))
        assert re.fullmatch(r"50\.\d kB", size)
        said = restore("-b", node.address, "--topic", "orders", "--as", "latest")
        assert "2 other topics of that name, now deleted" in said and first in said and second in said, said
        assert first in restore("--dry-run", "--topic", "orders", "--deleted")

        assert "--as" in restore("-b", node.address, "--topic-id", first, code=1)
        restore("-b", node.address, "--topic-id", first, "--as", "oldest")
        assert [value for topic in ("oldest", "latest") for *_, value in records(node, topic)] == [b"x" * 50_000, b"third"]
        assert "--list" in restore("--dry-run", "--topic-id", "-" + "A" * 21, code=5)


@pytest.mark.full
def test_a_drill_only_reads_the_bucket_while_the_cluster_keeps_running(tmp_path, s3_bucket, restore):
    settings = BACKUP | SMALL | tiered.SHORT_INTERVALS | s3_bucket.settings
    with BucketProxy(s3_bucket) as read_only, nodes(tmp_path, settings) as production:
        read_only.fails = "^(?!GET)"
        servers.write_properties(restore.file, settings | read_only.settings)
        production.create("history", 1, 1, config=tiered.TIERED)
        ours("configs", "set", "broker", "default", "remote.log.backup.enable=true", "-b", production.address)
        for end in (25, 50):
            tiered.write(production.client, "history", range(end - 25, end))
            tiered.await_offload(production.address, "history", end - 10)
            commit(production.address, "readers", "history", {0: end - 1})
            await_backup(restore)

            with nodes(tmp_path, SMALL) as scratch:
                assert "This was a drill" in restore("--drill", "-b", scratch.address)
                ours("cluster", "recover", "--finish", "-b", scratch.address)
                assert committed_offset(scratch.client, "readers", "history") == end - 1
                tiered.write(scratch.client, "history", range(end, end + 15))
                assert scratch.read("history")[0] == [tiered.value(number) for number in range(end + 15)]
                wait_for(lambda: ours("cluster", "status", "-b", scratch.address, code=None).code == 0)
                assert s3_bucket.keys(scratch.id) == []
        assert {request.method for request in read_only.requests} == {"GET"}
        await_backup(restore)

        # The first has the bucket's settings, but cannot write. The second has another name for the bucket.
        with nodes(tmp_path, SMALL | read_only.settings) as scratch:
            assert "uses the backup's bucket" in restore("--drill", "-b", scratch.address, code=1)
        with nodes(tmp_path, SMALL | s3_bucket.settings) as scratch:
            wait_for(lambda: s3_bucket.keys(f"^{scratch.id}/probe-results/"))
            assert "uses the backup's bucket" in restore("--drill", "-b", scratch.address, code=1)


def status_of(cluster):
    return ours("cluster", "status", "-b", cluster.address, code=None)


@pytest.mark.full
def test_a_running_cluster_uploads_and_backs_up_again_once_its_claim_is_released(tmp_path, settings, restore):
    with nodes(tmp_path, settings) as old:
        old.create("history", 1, 1, config=tiered.TIERED)
        old.create("plain", 1, 1)
        tiered.write(old.client, "history", range(25))
        tiered.await_offload(old.address, "history", 20)
        await_backup(restore)
        for end in (50, 75):
            with nodes(tmp_path, settings) as new:
                restore("--from", old.id, "--force", "-b", new.address)
                tiered.write(old.client, "history", range(end - 25, end))
                assert old.write("plain", [b"%d" % end]) == []
                wait_for(lambda: b"--release-claim" in status_of(old).out)
                old.create("unsaved", 1, 1)
                assert "the backup may lack the last records" in ours("topics", "delete", "unsaved", "-b", old.address).err
                await_backup(restore, "--from", new.id)
                assert "still runs" in restore("--release-claim", "--from", old.id, code=1)

            assert "--from" in restore("--release-claim", code=2)
            assert f"Released the backup of cluster {old.id}" in restore("--release-claim", "--from", old.id)
            assert "Nothing was changed" in restore("--release-claim", "--from", old.id)
            tiered.await_offload(old.address, "history", end - 10)
            await_backup(restore, "--from", old.id)
            wait_for(lambda: status_of(old).code == 0)

    with nodes(tmp_path, settings) as new:
        restore("--from", old.id, "-b", new.address)
        assert new.read("history")[0] == [tiered.value(number) for number in range(75)]
        assert new.read("plain")[0] == [b"50", b"75"]


@pytest.mark.full
def test_deleting_a_claimed_backup_does_not_release_its_tiered_history(tmp_path, settings, restore, directory_bucket):
    with nodes(tmp_path, settings) as old:
        old.create("history", 1, 1, config=tiered.TIERED)
        tiered.write(old.client, "history", range(25))
        tiered.await_offload(old.address, "history", 20)
        await_backup(restore)
        with nodes(tmp_path, settings) as new:
            restore("--from", old.id, "--force", "-b", new.address)
            wait_for(lambda: b"has been restored from" in status_of(old).out)
            shutil.rmtree(directory_bucket.path / "backups" / old.id)
            await_backup(restore, "--from", old.id)

            # The old cluster has begun a new backup, and tries to upload.
            tiered.write(old.client, "history", range(25, 50))
            wait_for(lambda: b"has claimed the history" in status_of(old).out)
            assert "still runs" in restore("--release-claim", "--from", old.id, code=1)
            assert new.read("history")[0] == [tiered.value(number) for number in range(25)]

        assert "uploads and backs up again" in restore("--release-claim", "--from", old.id, "--force")
        tiered.await_offload(old.address, "history", 40)
        await_backup(restore, "--from", old.id)


@contextlib.contextmanager
def throttled_restore(restore, new, *options):
    """A restore that is copying the topic t until the block ends."""
    quota = ["kafka-configs", "--bootstrap-server", new.address, "--alter", "--client", "ringlog-restore"]
    ours(*quota, "--add-config", "producer_byte_rate=20000")
    with Running(command("restore", restore.file, "-b", new.address, "--journal-buffer", 1, *options)) as running:
        wait_for(lambda: "t" in raw.metadata(new.address))
        yield running, lambda: ours(*quota, "--delete-config", "producer_byte_rate")


@pytest.mark.full
def test_a_restore_does_not_finish_without_its_claim_nor_a_drill_with_one(tmp_path, settings, restore):
    with nodes(tmp_path, settings) as old:
        old.create("t", 1, 1)
        for _ in range(4):
            assert old.write("t", [bytes(100_000)] * 4) == []
            await_backup(restore)

    with nodes(tmp_path, SMALL) as scratch:
        with throttled_restore(restore, scratch, "--drill"):
            pass
        assert "needs the backup's bucket" in restore("-b", scratch.address, code=1)
        assert "is not claimed" in restore("--release-claim", "--from", old.id)

    with nodes(tmp_path, settings) as new:
        with throttled_restore(restore, new) as (running, unthrottle):
            restore("--release-claim", "--from", old.id, "--force")
            unthrottle()
            running.await_error("was released or replaced")
            assert running.wait(180) == 1
        restore("--from", old.id, "-b", new.address)
        assert len(new.read("t")[0]) == 16


@pytest.mark.full
def test_a_restore_waits_for_a_node_unless_it_may_lower_the_replication_factor(tmp_path, settings, restore):
    @contextlib.contextmanager
    def two_of_three(offsets_factor):
        three = [Node(tmp_path, node_id) for node_id in (1, 2, 3)]
        with Cluster(three, LONG_TIMEOUTS | settings | {"offsets.topic.replication.factor": offsets_factor}) as cluster:
            cluster[1].format(cluster_id=next(CLUSTER_IDS))
            for node in [node.start() for node in three[:2]]:
                node.ready()
            yield cluster, ["--from", old.id, "--force", "-b", cluster[1].address]

    def factor(cluster, topic):
        return len(wait_for(lambda: cluster.partitions(topic))[0].replicas)

    with nodes(tmp_path, settings, 3) as old:
        old.create("orders", 1, 3)
        assert old.write("orders", [b"a"]) == []
        commit(old.address, "readers", "orders", {0: 1})
        await_backup(restore)

    with two_of_three(offsets_factor=3) as (new, options):
        assert "offsets.topic.replication.factor" in restore(*options, "--lower-replication-factor", code=1)
        said = restore(*options, code=1)
        assert "start node 3" in said and "nothing was changed" in said and not new.partitions("orders"), said
        with Running(command("restore", restore.file, *options)) as waiting:
            waiting.await_error("for node 3: topic orders needs 3 brokers")
            new.start_nodes(3)
            assert waiting.wait(180) == 0, waiting.errors
        assert factor(new, "orders") == 3 and new.read("orders")[0] == [b"a"]

        # A single topic is no different.
        new.stop(3)
        restore("--from", old.id, "--topic", "orders", "--as", "copy", "-b", new[1].address)
        assert factor(new, "copy") == 3

    with two_of_three(offsets_factor=2) as (new, options):
        assert "lowered to 2" in restore(*options, "--lower-replication-factor")
        assert factor(new, "orders") == 2 and committed_offset(new.client, "readers", "orders") == 1


@pytest.mark.full
@pytest.mark.parametrize("options", [[], ["--journal-buffer", 100_000]], ids=["whole", "windows"])
def test_the_gets_of_a_restore_follow_its_objects_and_not_their_sections(tmp_path, s3_bucket, restore, options):
    # Each partition gets an extent every twelve minutes, so nearly all records are in the journal.
    settings = BACKUP | SMALL | s3_bucket.settings | {"remote.log.backup.interval.ms": 1000}
    servers.write_properties(restore.file, settings)
    partition_count, values = 200, [b"%0100d" % number for number in range(20)]
    with nodes(tmp_path, settings) as old:
        old.create("small", partition_count, 1)
        for value in values:
            before = s3_bucket.keys(r"\.journal$")
            assert send(old.client, "small", [{"value": value, "partition": index} for index in range(partition_count)]) == []
            wait_for(lambda before=before: set(s3_bucket.keys(r"\.journal$")) - set(before), every=0.2)
        await_backup(restore)

    with BucketProxy(s3_bucket) as proxy, nodes(tmp_path, settings) as new:
        servers.write_properties(restore.file, settings | proxy.settings)
        restore("-b", new.address, *options)
        assert new.read("small") == dict.fromkeys(range(partition_count), values)

    gets = collections.Counter(request.target for request in proxy.requests if request.method == "GET")
    of_journal = [count for target, count in gets.items() if target.endswith(".journal")]
    objects = {f"/{s3_bucket.name}/{key}" for key in s3_bucket.keys()} & set(gets)
    print(f"{gets.total()} GETs for {len(objects)} objects, of which {sum(of_journal)} for {len(of_journal)} journal objects")
    # A journal that exceeds the buffer is read in two passes: the footers, and then the records.
    assert gets.total() <= 2 * len(objects) + (len(of_journal) if options else 0)
    assert len(of_journal) > 10 and max(of_journal) == (2 if options else 1)


@pytest.mark.full
def test_a_journal_that_exceeds_the_buffer_is_restored_across_leader_changes_and_an_interruption(tmp_path, settings, restore):
    one_object_at_a_time = ["--journal-buffer", 1]
    with nodes(tmp_path, settings, 3) as old:
        old.create("t", 3, 3)
        producer = transactors.initialized(old.client, "writer")
        for node_id in (1, 2, 3):
            for partition in range(3):
                transactors.begin(producer, "t", tiered.value(node_id), partition=partition).commit_transaction(60)
            await_backup(restore)
            old.stop(node_id)
            old.start().await_isr("t", 3)
        delete_records(old.client, "t", 0, 2)
        expected = old.read("t")
        await_backup(restore)
        await_backup(restore)

    with nodes(tmp_path, settings) as new:
        verified = [restore("--dry-run", "--from", old.id, *options).splitlines()[-1] for options in ([], one_object_at_a_time)]
        assert verified[0] == verified[1]

        quota = ["kafka-configs", "--bootstrap-server", new.address, "--alter", "--client", "ringlog-restore"]
        ours(*quota, "--add-config", "producer_byte_rate=1000")
        with Running(command("restore", restore.file, "-b", new.address, *one_object_at_a_time)):
            wait_for(lambda: "t" in raw.metadata(new.address) and any(tiered.offset(new.address, "t", tiered.LATEST, it) for it in range(3)), seconds=60)
        ours(*quota, "--delete-config", "producer_byte_rate")

        said = restore("-b", new.address, *one_object_at_a_time)
        assert "lowered to 1" in said, said
        restore("-b", new.address, "--from", old.id, "--topic", "t", "--as", "copy", *one_object_at_a_time)
        assert new.read("t") == new.read("copy") == expected
