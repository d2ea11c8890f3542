"""`ringlog mirror` from Kafka 3.9 with ZooKeeper, and from a Ringlog where the source has to misbehave."""
import contextlib
import json
import shutil

import pytest
import servers
import transactors
from admin_calls import commit_for_group, commit_offsets, wait_until_served
from clusters import QUIET, Cluster, Node
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from group_members import SETTINGS, fill, share_group, streams_member, take
from migrations import WithZooKeeper
from ours import Running, command, described, ours, wait_for
from traffic import FROM_START, read_to_ends, send, subscribed
from watched import Watched

pytestmark = [pytest.mark.ours, pytest.mark.migration]


def records(address, topic, partitions=1, isolation="read_uncommitted"):
    """All that a consumer is told of each record."""
    settings = {"bootstrap.servers": address, "isolation.level": isolation, "check.crcs": True, **QUIET}
    found = read_to_ends(settings, topic, dict.fromkeys(range(partitions), 0), seconds=30)
    return sorted((it.partition(), it.offset(), max(it.timestamp()[1], 0), it.key(), it.value(), it.headers()) for it in found)


def write(address, topic, count, size=10, **settings):
    producer, errors = Producer({"bootstrap.servers": address, "enable.idempotence": not topic.startswith("old"), **QUIET, **settings}), []
    for n in range(count):
        producer.produce(topic, b"%d" % n * size, key=b"%d" % (n % 7), headers=[] if topic.startswith("old") else [("n", b"%d" % n)],
                         on_delivery=lambda error, _: error and errors.append(error))
        if n % 50 == 0:
            producer.flush(60)
    assert producer.flush(60) == 0
    return errors


def create(address, topic, partitions=1, *settings):
    ours("topics", "create", topic, "--partitions", partitions, *(word for it in settings for word in ("--config", it)), "-b", address)
    wait_until_served(address, topic, partitions)


def lag(*sides):
    """None while something is not mirrored."""
    told = json.loads(ours("mirror", "status", *sides, "-o", "json", code=None).out or "null")
    return told["lag"] if told and not told["not_mirrored"] and all(it["lag"] is not None for it in told["partitions"]) else None


@pytest.mark.full
def test_kafka_with_zookeeper_is_copied_and_cut_over(tmp_path):
    # Only with the protocol of 2.8 it still writes old formats.
    with WithZooKeeper(tmp_path, {"inter.broker.protocol.version": "2.8", "log.cleaner.backoff.ms": 100, "log.retention.hours": 1000}) as kafka, \
            Cluster([Node(tmp_path, node_id) for node_id in (1, 2, 3)]) as cluster:
        source, target = kafka.start().address, cluster.start().client["bootstrap.servers"]
        assert "ringlog mirror" in ours("migrate", "plan", "-b", source, code=1).err
        assert "ringlog mirror" in ours("migrate", "step", kafka.file, code=1).err
        topics = {"events": 3, "ledger": 3, "kept": 1, "old-0": 1, "old-1": 1, "emptied": 1, "cut": 1, "stamped": 1}
        settings = {"kept": ["cleanup.policy=compact", "segment.bytes=2000", "min.cleanable.dirty.ratio=0"], "old-0": ["message.format.version=0.9.0"],
                    "old-1": ["message.format.version=0.10.0"], "stamped": ["message.timestamp.type=LogAppendTime"]}
        for topic, partitions in topics.items():
            create(source, topic, partitions, *settings.get(topic, []))
            for codec in [] if topic == "ledger" else ["none", "gzip", "snappy"]:
                assert write(source, topic, 120, **{"compression.type": codec}) == []
        transactors.by_confluent(source, "ledger", 6, ["before"])
        for topic, offset in [("emptied", 360), ("cut", 77)]:
            ours("delete-records", f"{topic}:0:{offset}", "-b", source)
        wait_for(lambda: len(records(source, "kept")) < 200, seconds=60)
        sides = ["--from", source, "-b", target]
        assert "not Ringlog" in ours("mirror", "start", "--from", target, "-b", source, code=1).err
        mirror = Running(command("mirror", "start", *sides, "--replication-factor", 3))
        try:
            wait_for(lambda: lag(*sides) == 0, seconds=60)
            assert [error.code() for error in write(target, "events", 1)] == [KafkaError.POLICY_VIOLATION]
            open_one = transactors.initialized({"bootstrap.servers": source, **QUIET}, "open")
            transactors.begin(open_one, "stamped", "aborted")
            ours("topics", "add-partitions", "events", "--total", 4, "-b", source)
            topics["events"] = 4
            wait_until_served(source, "events", 4)
            # The mirror and a broker of the target die while records come.
            assert write(source, "events", 300, size=20_000) == []
            mirror.stop(), cluster[2].kill()
            mirror = Running(command("mirror", "start", *sides))
            assert write(source, "events", 300) == []
            cluster[2].start().ready()
            assert "a transaction is open in stamped-0" in wait_for(lambda: "lag is" not in (it := ours("mirror", "cutover", *sides, "--timeout", 0, code=6).err)
                                                                    and "cannot be read" not in it and it, seconds=60)
            open_one.abort_transaction(60)
            with subscribed(kafka.client, "readers", "events", **FROM_START) as member:
                assert member.poll(60).error() is None
                commit_offsets(member, [TopicPartition("events", 1, 17, metadata="a note")])
                wait_for(lambda: "readers still has members" in ours("mirror", "cutover", *sides, "--timeout", 0, code=6).err, seconds=60)
            assert b"Cut over, with the offsets of 2 groups" in ours("mirror", "cutover", *sides, "--quiet", 1, timeout=120).out
            assert mirror.interrupt() == 0
        finally:
            mirror.stop()
        for topic, partitions in topics.items():
            cluster.settled(topic, {"emptied": 360, "cut": 77}.get(topic, 0))
            for isolation in ("read_uncommitted", "read_committed"):
                here, there = (records(address, topic, partitions, isolation) for address in (target, source))
                # Each side compacts in its own time.
                assert here == there or topic == "kept" and set(map(str, here)) >= set(map(str, there[-7:])), topic
        assert not list(tmp_path.glob("*/*-stray")) and "re-replicated" not in "".join(node.said() for node in cluster.nodes)
        with Consumer({"bootstrap.servers": target, "group.id": "readers"}) as reader:
            [committed] = reader.committed([TopicPartition("events", 1)], 60)
        assert (committed.offset, committed.metadata) == (17, "a note")
        assert b"retention.ms=3600000000" in ours("kafka-topics", "--bootstrap-server", target, "--describe", "--topic", "events").out
        assert write(target, "emptied", 1) == [] and records(target, "emptied")[0][1] == 360
        # Its producer ids begin where the source's did.
        transactors.by_confluent(target, "ledger", 6, ["after"])
        transactors.check(target, "ledger", 6, ["before", "after"])


def test_status_and_cutover_ask_for_the_selection_of_start():
    with servers.Ringlog() as source, servers.Ringlog() as target:
        sides, selection = ["--from", source.address, "-b", target.address], ["--topics", "wanted"]
        for topic in ("wanted", "other"):
            create(source.address, topic)
        with Running(command("mirror", "start", *sides, *selection)):
            wait_for(lambda: lag(*sides, *selection) == 0)
            assert "the same options" not in ours("mirror", "status", *sides, *selection).err
            ran = ours("mirror", "status", *sides)
            assert b"other is not mirrored: it has no copy yet" in ran.out and "the same options" in ran.err
            ran = ours("mirror", "cutover", *sides, "--dry-run", "--timeout", 0, code=None)
            assert ran.code != 0 and "the same options" in ran.err


def test_a_source_that_is_another_log_by_now_is_not_followed(tmp_path):
    with servers.Ringlog(["--override", "auto.create.topics.enable=false"]) as source, servers.Ringlog() as target, contextlib.ExitStack() as stack:
        sides = ["--from", source.address, "-b", target.address]
        for topic in ("t", "again", "own"):
            create(source.address, topic)
            assert write(source.address, topic, 10) == []
        create(target.address, "own")
        source.terminate()
        shutil.copytree(source.folder, tmp_path / "earlier")
        source.start()
        assert write(source.address, "t", 10) == []
        open_one = transactors.initialized({"bootstrap.servers": source.address, **QUIET}, "open")
        transactors.begin(open_one, "again", "open")
        mirror = stack.enter_context(Running(command("mirror", "start", *sides)))
        wait_for(lambda: lag(*sides, "--topics", "t|again") == 0)
        # No coordinator of the target knows that transaction, and it stays open.
        target.kill_and_restart()
        open_one.commit_transaction(60)
        wait_for(lambda: lag(*sides, "--topics", "t|again") == 0)
        assert records(target.address, "again", isolation="read_committed")[-1][4] == b"open"
        copied = records(target.address, "t")
        mirror.stop(), source.terminate()
        shutil.rmtree(source.folder), shutil.copytree(tmp_path / "earlier", source.folder)
        source.start()
        assert write(source.address, "t", 30, size=3) == []
        ours("topics", "delete", "again", "-b", source.address)
        create(source.address, "again")
        mirror = stack.enter_context(Running(command("mirror", "start", *sides)))
        for words in ("t-0: the source has lost or replaced", "again is not mirrored: the copy is of another", "own is not mirrored"):
            wait_for(lambda words=words: any(words in line for line in mirror.errors))
            assert words.encode() in ours("mirror", "status", *sides, code=1).out
        assert "lost or replaced" in ours("mirror", "cutover", *sides, code=1).err
        assert (records(target.address, "t"), records(target.address, "own")) == (copied, [])
        source.terminate()
        ours("mirror", "cutover", "-b", target.address, "--force")
        assert write(target.address, "t", 1) == []


def test_nothing_is_left_behind_in_silence():
    with servers.Ringlog() as source, servers.Ringlog(["--override", "group.initial.rebalance.delay.ms=0"]) as target, contextlib.ExitStack() as stack:
        sides = ["--from", source.address, "-b", target.address]
        for topic in ("a", "b", "gone", "made", "jumps"):
            create(source.address, topic, 1, "cleanup.policy=compact,delete")
            assert write(source.address, topic, 10) == []
        create(target.address, "made")
        open_one = transactors.initialized({"bootstrap.servers": source.address, **QUIET}, "open")
        transactors.begin(open_one, "jumps", "aborted", key="k")
        mirror = stack.enter_context(Running(command("mirror", "start", *sides)))
        wait_for(lambda: lag(*sides, "--exclude", "made") == 0)
        ours("topics", "delete", "a", "-b", target.address)
        wait_for(lambda: lag(*sides, "--exclude", "made") == 0)
        mirror.stop()
        # The marker is deleted before it is copied.
        open_one.abort_transaction(60)
        assert write(source.address, "jumps", 3) == []
        ours("delete-records", "jumps:0:13", "-b", source.address)
        ours("configs", "set", "topic", "jumps", "cleanup.policy=compact", "-b", source.address)
        ours("topics", "delete", "gone", "-b", source.address)
        mirror = stack.enter_context(Running(command("mirror", "start", *sides)))
        assert "made is not mirrored" in ours("mirror", "cutover", *sides, code=1).err
        assert "gone is not mirrored" in ours("mirror", "cutover", *sides, "--exclude", "made", code=1).err
        commit_for_group(source.client, "both", [TopicPartition("a", 0, 5)])
        ours("mirror", "cutover", *sides, "--topics", "a|jumps", "--quiet", 0)
        target.kill_and_restart()
        wait_for(lambda: records(target.address, "jumps", isolation="read_committed") == records(source.address, "jumps"))
        with subscribed(target.client, "both", "a") as member:
            assert member.poll(60).offset() == 5
            commit_for_group(source.client, "both", [TopicPartition("b", 0, 8)])
            assert "has members at the target" in ours("mirror", "cutover", *sides, "--topics", "b", "--quiet", 0, code=1).err
        ours("mirror", "cutover", *sides, "--topics", "b", "--quiet", 0)


def test_a_missed_tombstone_prevents_the_cutover():
    def keys(broker):
        return {record[3] for record in records(broker.address, "kept")}

    def is_compacted():
        # Each record rolls the segment, which makes the cleaner run again.
        assert send(source.client, "kept", [{"key": b"other", "value": b"v"}]) == []
        return b"deleted" not in keys(source)

    with Watched({"log.cleaner.backoff.ms": 50}) as source, Watched() as target:
        sides = ["--from", source.address, "-b", target.address]
        create(source.address, "kept", 1, "cleanup.policy=compact", "segment.ms=1", "delete.retention.ms=0", "min.cleanable.dirty.ratio=0")
        assert send(source.client, "kept", [{"key": key, "value": b"v"} for key in (b"deleted", b"stays")]) == []
        with Running(command("mirror", "start", *sides)):
            wait_for(lambda: lag(*sides) == 0)
        ours("mirror", "cutover", *sides, "--quiet", 0, "--dry-run")

        assert send(source.client, "kept", [{"key": b"deleted", "value": None}]) == []
        wait_for(is_compacted, seconds=60)
        with Running(command("mirror", "start", *sides)):
            wait_for(lambda: lag(*sides) == 0)
        assert "has 1 key that the source has deleted, the first at offset 0" in ours("mirror", "cutover", *sides, "--quiet", 0, code=1).err
        ours("mirror", "cutover", *sides, "--quiet", 0, "--skip-key-check")
        assert keys(target) == {b"deleted", b"stays", b"other"}


@pytest.mark.full
def test_share_and_streams_groups_resume_on_the_target():
    with Watched(SETTINGS) as source, Watched(SETTINGS) as target:
        fill(source, "jobs", 9)
        share_group(source, "workers", "jobs")
        ours("groups", "reset", "workers", "--to", 4, "--execute", "-b", source.address)
        sides = ["--from", source.address, "-b", target.address]
        with streams_member(source, "app", "jobs"):
            mirror = Running(command("mirror", "start", *sides))
        with mirror:
            wait_for(lambda: lag(*sides) == 0)
            ours("mirror", "cutover", *sides)
        assert take(target, "workers", "jobs", 1).out == b"4\n"
        assert described(target, "app")["offsets"][0]["offset"] == 2
