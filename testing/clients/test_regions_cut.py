"""A failover on a lagging link lands on a consistent cut: chained exactly-once jobs neither skip nor repeat input."""
import contextlib
import json
import shutil

import pytest
import servers
import transactors
from admin_calls import delete_records
from clusters import LONG_TIMEOUTS, Node
from confluent_kafka import Producer
from ours import ours, wait_for
from processes import Background
from proxies import Proxy
from test_cluster_far import is_replica_fetch
from test_regions import Region, level

pytestmark = pytest.mark.ours
SETTINGS = {"inter.broker.transport": "tcp", **LONG_TIMEOUTS}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}


class LaggingLink(Proxy):
    """While it `lags`, it drops the connections on which nodes fetch. Clients are served as before."""

    lags = False

    def handlers(self, to_broker, to_client):
        def ask(frame):
            if self.lags and is_replica_fetch(frame):
                raise EOFError
            to_broker(frame)
        return ask, to_client


def jobs(region, folder):
    line = servers.java_program("CopyJob", region.all, "a:mid", "b:mid", "mid:out")
    return Background(folder / "jobs.log").spawn(line, stderr=None)


def writer(region):
    """A function that commits a value under one key to each (topic, partition), in one transaction."""
    producer = Producer({**region.client, "transactional.id": "writer", "linger.ms": 0})
    producer.list_topics(timeout=60)
    producer.init_transactions(60)

    def write(value, *partitions):
        producer.begin_transaction()
        for topic, partition in partitions:
            producer.produce(topic, value, key="key", partition=partition)
        producer.commit_transaction(60)
        return True
    return write


def values(region, topic):
    return transactors.read(region.all, topic, partitions=1)[0]


def await_baseline(follower):
    wait_for(lambda: follower.partitions("__ringlog_region_transactions"))
    wait_for(lambda: follower.committed("__ringlog_region_baseline", "__ringlog_region_transactions") >= 0, seconds=120)
    wait_for(lambda: not follower.replication()["notes"], seconds=120)


@contextlib.contextmanager
def torn(folder):
    """A dead primary and its follower, which has the transaction "torn" in the topic near, but not in far."""
    far = Node(folder, 2, "broker")
    with LaggingLink(far.port) as link, Region(folder, "first", 1, **SETTINGS) as first, Region(folder, "second", 1, **SETTINGS) as second:
        first.start().create("near", 1, 1, config={**COMPACTED, "min.compaction.lag.ms": "3600000"})
        write = writer(first)
        first.add(far, {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{link.port}"})
        first.start().create("far", 1, -1, replica_assignment=[[2]])
        write("whole", ("near", 0), ("far", 0))
        second.start().region("add", "--from", first[1].address)
        wait_for(lambda: len(second.log("far") or []) == 2)
        # A fetch that is already waiting would get through.
        second[1].stop()
        link.lags = True
        write("torn", ("near", 0), ("far", 0))
        second.start()
        wait_for(lambda: len(second.log("near") or []) == 4)
        wait_for(lambda: second.log("__ringlog_region_transactions") == first.log("__transaction_state"))
        first[1].kill(), far.kill()
        link.lags = False
        yield first, second


def committed(region, topic):
    return [sorted(values) for values in transactors.read(region.all, topic, partitions=2).values()]


@pytest.mark.full
@pytest.mark.parametrize("protocol", [1, 2])
def test_chained_java_jobs_neither_skip_nor_repeat_input_after_a_failover(tmp_path, protocol):
    inputs = []

    def feed(count):
        for topic in "ab":
            values = [f"{topic}{len(inputs) + n}" for n in range(count)]
            assert first.write(topic, [value.encode() for value in values]) == []
            inputs.extend(values)

    def await_output(region):
        wait_for(lambda: all(len(values) >= 2 * len(inputs) for values in committed(region, "out")), seconds=120)

    def check(region):
        await_output(region)
        assert committed(region, "mid") == [sorted(inputs)] * 2
        assert committed(region, "out") == [sorted(inputs * 2)] * 2

    far = Node(tmp_path, 2, "broker")
    with LaggingLink(far.port) as link, Region(tmp_path, "first", 1, **SETTINGS) as first, Region(tmp_path, "second", 1, **SETTINGS) as second:
        first.start(), second.start()
        if protocol == 1:
            ours("kafka-features", "--bootstrap-server", first.all, "downgrade", "--feature", "transaction.version=1")
        for topic, partitions in (("a", 1), ("b", 1), ("out", 2), ("warm-up", 3)):
            first.create(topic, partitions, 1)
        transactors.by_confluent(first.all, "warm-up", 1, ["warm-up"])
        # Only mid-1 is behind the lagging link, so the last job's transactions arrive whole.
        first.add(far, {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{link.port}"})
        first.start().create("mid", 2, -1, replica_assignment=[[1], [2]])
        second.region("add", "--from", first[1].address)

        with jobs(first, tmp_path):
            feed(20)
            check(second)
            wait_for(lambda: not second.replication()["notes"])
            link.lags = True
            feed(40)
            await_output(first)
            feed(20)
            for topic in "ab":
                level(first, second, topic)
            first.kill()
        before = second.log("mid")

        said = second.region("failover").out.decode()
        assert "the cut is consistent" in said and "SET ASIDE IN" in said, said
        one, other = committed(second, "mid")
        assert one == other and set(inputs[:40]) <= set(one) and set(committed(second, "out")[0]) <= set(one)
        assert second.log("mid")[:len(before)] == before, "nothing is truncated"
        set_aside = [json.loads(line) for line in second.region("set-aside").out.splitlines()]
        revoked = [it["value"] for it in set_aside if (it["topic"], it["partition"], it["outcome"]) == ("mid", 0, "committed")]
        assert revoked and len(set(revoked + one)) == len(revoked + one) and set(revoked + one) >= set(inputs[:120])

        second[1].stop()
        link.lags = False
        with jobs(second.start(), tmp_path):
            first.start()
            check(second)

        wait_for(lambda: any(it["tail_from"] for it in first.status()["partitions"]) and all(it["peer_end"] is not None for it in first.status()["partitions"]))
        first.region("add", "--cut-tail")
        for topic in ("mid", "out"):
            level(second, first, topic, 2)
        check(first)


@pytest.mark.full
@pytest.mark.parametrize("resolution", ["restart", "skip"])
def test_a_cut_waits_for_an_offline_partition_and_outlives_its_controller(tmp_path, resolution):
    with Region(tmp_path, "first", 1, **SETTINGS) as first, Region(tmp_path, "second", 1, **SETTINGS) as second:
        second.add(Node(tmp_path, 2, "broker"))
        first.start().create("t", 3, 1)
        transactors.by_confluent(first.all, "t", 2, ["job"])
        second.start().region("add", "--from", first.all)
        wait_for(lambda: second.committed("job", "t") == 1 and not second.replication()["notes"])
        assert b"__ringlog" not in second.region("status", "--all").out + ours("groups", "list", "-b", second.all).out
        first[1].kill(), second[2].stop()

        # As after `failover --force` was interrupted.
        ours("configs", "set", "broker", "default", "region.role=promoting", "region.cut=pending", "-b", second.all)
        wait_for(lambda: b"has no leader" in second.region("status", code=1).out)
        assert "in progress" in second.region("switchover", code=1).err
        if resolution == "skip":
            assert "--skip-cut" in second.region("failover", code=1).err
            assert b"it was skipped" in second.region("failover", "--force", "--skip-cut").out
        second[1].kill()
        second.start()
        wait_for(lambda: second.status()["takes_records"])
        assert (second.status()["cut"] == "consistent") == (resolution == "restart")
        transactors.check(second.all, "t", 2, ["job"])


@pytest.mark.full
def test_offsets_follow_a_primary_whose_internal_logs_start_above_zero(tmp_path):
    settings = {**SETTINGS, "offsets.topic.num.partitions": 1, "log.retention.check.interval.ms": 200}
    with Region(tmp_path, "first", 1, **settings) as first, Region(tmp_path, "second", 1, **settings) as second:
        first.start().create("t", 3, 1)
        transactors.by_confluent(first.all, "t", 2, ["job"])
        ours("configs", "set", "topic", "__consumer_offsets", "cleanup.policy=compact,delete", "retention.ms=1", "-b", first.all)
        earliest = ("kafka-get-offsets", "--bootstrap-server", first.all, "--topic", "__consumer_offsets", "--time", "earliest")
        wait_for(lambda: not ours(*earliest).out.endswith(b":0\n"))

        second.start().region("add", "--from", first.all)
        wait_for(lambda: second.committed("job", "t") == 1 and not second.replication()["notes"])


def test_a_failover_sets_aside_a_transaction_that_arrived_in_part(tmp_path):
    with torn(tmp_path) as (_, second):
        assert b"the cut is consistent" in second.region("failover", "--force").out
        assert values(second, "near") == values(second, "far") == ["whole"]
        assert ("near", "torn") in [(it["topic"], it["value"]) for it in map(json.loads, second.region("set-aside").out.splitlines())]


@pytest.mark.full
def test_an_old_primary_drops_a_revoked_value_whose_revocation_was_compacted_away(tmp_path):
    with torn(tmp_path) as (first, second):
        second.region("failover", "--force")
        write, before = writer(second), second.log("near")
        ours("configs", "set", "topic", "near", "min.compaction.lag.ms=0", "delete.retention.ms=1", "-b", second.all)
        wait_for(lambda: write("new", ("near", 0)) and before[2] not in second.log("near"))
        write("last", ("near", 0))
        ours("configs", "set", "topic", "near", "min.compaction.lag.ms=3600000", "delete.retention.ms=86400000", "-b", second.all)

        first.start()
        wait_for(lambda: "last" in values(first, "near"))
        assert "torn" not in values(first, "near")


@pytest.mark.full
def test_a_primary_compacts_and_purges_only_what_its_follower_has(tmp_path):
    with Region(tmp_path, "first", 1, **SETTINGS) as first, Region(tmp_path, "second", 1, **SETTINGS) as second:
        first.start().create("app-repartition", 1, 1)
        first.create("state", 1, 1, config=COMPACTED), first.create("plain", 1, 1, config=COMPACTED)
        write = writer(first)

        second.start().region("add", "--from", first.all)
        await_baseline(second)
        second[1].stop()
        for value in "abc":
            write(value, ("state", 0), ("app-repartition", 0))
        # The cleaner passes over the held log, which is the dirtiest.
        for value in ("1", "2"):
            produce = ("produce", "plain", "--key-separator", ":", "-b", first.all)
            ours(*produce, stdin=f"key:{value}\n".encode())
            wait_for(lambda produce=produce, value=value: ours(*produce, stdin=b"key:later\n") and value not in values(first, "plain"))
        assert (values(first, "state"), delete_records(first.client, "app-repartition", 0, 1, seconds=60)) == (list("abc"), 0)

        second.start()
        wait_for(lambda: values(first, "app-repartition") == ["b", "c"] and "a" not in values(first, "state"), seconds=180)


@pytest.mark.full
def test_a_forced_failover_makes_its_cut_without_an_unrelated_offline_partition(tmp_path):
    with Region(tmp_path, "first", 1, **SETTINGS) as first, Region(tmp_path, "second", 1, **SETTINGS) as second:
        first.start().create("t", 3, 1)
        transactors.by_confluent(first.all, "t", 2, ["job"])
        second.start().region("add", "--from", first.all)
        await_baseline(second)
        second.add(Node(tmp_path, 2, "broker"))
        second.start(), first.create("scratch", 2, 1)
        level(first, second, "scratch", 2)
        first[1].kill(), second[2].stop()

        said = second.region("failover", "--force").out.decode()
        assert "has no leader, so its topic was not checked" in said and "skipped" not in said, said
        transactors.check(second.all, "t", 2, ["job"])


@pytest.mark.full
def test_jobs_survive_a_rolling_disaster_in_regions_of_three_nodes(tmp_path):
    inputs = []
    with Region(tmp_path, "first", 3) as first, Region(tmp_path, "second", 3) as second:
        first.start(), second.start()
        for topic, partitions in (("a", 1), ("b", 1), ("mid", 2), ("out", 2), ("warm-up", 3)):
            first.create(topic, partitions)
        transactors.by_confluent(first.all, "warm-up", 1, ["warm-up"])
        second.region("add", "--from", first.all)
        await_baseline(second)

        with jobs(first, tmp_path):
            for victims in ([second[1]], [first[1]], [first[2], first[3]]):
                before = len(inputs)
                for topic in "ab":
                    inputs += (batch := [f"{topic}{len(inputs) + n}" for n in range(200)])
                    assert first.write(topic, [value.encode() for value in batch]) == []
                wait_for(lambda before=before: len(committed(first, "mid")[0]) > before, seconds=180)
                for node in victims:
                    node.kill()

        assert b"the cut is consistent" in second.region("failover", "--force").out
        survivors = sorted(values(second, "a") + values(second, "b"))
        assert set(inputs[:400]) <= set(survivors)
        with jobs(second.start(), tmp_path):
            wait_for(lambda: all(len(it) >= 2 * len(survivors) for it in committed(second, "out")), seconds=180)
        assert committed(second, "mid") == [survivors] * 2
        assert committed(second, "out") == [sorted(survivors * 2)] * 2


@pytest.mark.full
def test_a_failover_is_refused_if_the_follower_has_lost_its_copy_of_the_transaction_log(tmp_path):
    with Region(tmp_path, "first", 1, **SETTINGS) as first, Region(tmp_path, "second", 1, **SETTINGS) as second:
        first.start().create("t", 1, 1)
        writer(first)("value", ("t", 0))
        second.start().region("add", "--from", first.all)
        await_baseline(second)
        first[1].kill(), second[1].stop()
        shutil.rmtree(second[1].data / "__ringlog_region_transactions-0")

        assert "no consistent cut" in second.start().region("failover", code=1).err
        said = second.region("failover", "--force").out.decode()
        assert "CORRUPT_MESSAGE" in said and "the cut is consistent" not in said, said
        assert values(second, "t") == ["value"]


class ProbeCounter(Proxy):
    """Counts the nodes' connections whose first request is DescribeQuorum."""

    connections = 0

    def handlers(self, to_broker, to_client):
        def ask(frame):
            self.connections += frame[4:6] == b"\0\x37" and frame[8:12] == b"\0\0\0\1"
            to_broker(frame)
        return ask, to_client


@pytest.mark.full
def test_each_failover_attempt_probes_the_primary_on_a_new_connection(tmp_path):
    far = Node(tmp_path, 2, "broker")
    with ProbeCounter(far.port) as link, Region(tmp_path, "first", 1, **SETTINGS) as first, Region(tmp_path, "second", 1, **SETTINGS) as second:
        first.add(far, {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{link.port}"})
        second.start().region("add", "--from", first.start()[1].address)
        for attempt in (1, 2):
            before = link.connections
            ours("configs", "set", "broker", "default", "region.role=promoting", "-b", second.all)
            wait_for(lambda attempt=attempt: second[1].said().count("is not promoted") == attempt)
            wait_for(lambda before=before: link.connections > before)
