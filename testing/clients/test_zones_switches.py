"""Real clients, with and without a zone, while `replication.path` is switched twenty times and nodes are killed six times."""
import collections

import counters
import pytest
import raw
import zoned
from clusters import runs_of
from counters import KEYS, PARTITIONS, Client
from ours import ours, wait_for
from traffic import read_to_ends
from zoned import DOWNLOADS, UPLOADS, count

pytestmark = [pytest.mark.ours, pytest.mark.full]
SPREAD = ([1, 2, 3], [2, 3, 1], [3, 1, 2])
TOPICS = {"events": {}, "ledger": {}, "table": {"cleanup.policy": "compact", "segment.ms": "2000", "min.cleanable.dirty.ratio": "0.01"}}
SETTINGS = {"replication.bucket.window.ms": 100, "log.cleaner.backoff.ms": 1000, "group.share.min.heartbeat.interval.ms": 500,
            "group.share.heartbeat.interval.ms": 500, "group.share.record.lock.duration.ms": 15_000}
#: The node that is killed after each of these switches. Odd switches turn the setting on.
KILLS = {3: 1, 6: 2, 9: 3, 13: 2, 15: 1, 19: 3}


def clients_of(library):
    roles = [("idempotent", "events", 1), ("transactional", "ledger", 2), ("idempotent", "table", 3), ("consumer", "ledger", 3)]
    if library == "java":
        roles.append(("share", "events", 2))
    return [Client(name := f"{role}-{topic}-{kind}", role, topic, name + token)
            for role, topic, node_id in roles for kind, token in (("plain", ""), ("zoned", f",zone=rack{node_id}"))]


def parse(value):
    name, number, _padding = value.decode().split()
    return name, int(number)


def committed(cluster, topic):
    """Partition, offset, producer and number of each record."""
    ends = {index: cluster.end(topic, index, "read_uncommitted") for index in PARTITIONS}
    return [(it.partition(), it.offset(), *parse(it.value())) for it in read_to_ends(cluster.client, topic, ends)]


def check_compacted(cluster, counts):
    """Each replica compacts by itself. All must have each key's last value, and agree on whatever else they have."""
    for index in PARTITIONS:
        end, by_offset = cluster.end("table", index, "read_uncommitted"), {}
        assert end == sum(counts.values()), "a record was lost or duplicated"
        for node in cluster.nodes:
            wait_for(lambda node=node, index=index, end=end: node.fetch("table", index, end).high_watermark == end)
            records = zoned.stored(node, "table", index)
            assert len(records) < end, "nothing was compacted"
            assert all(by_offset.setdefault(it.offset, it.value) == it.value for it in records)
            for name, total in counts.items():
                numbers = [number for producer, number in (parse(it.value) for it in records) if producer == name]
                assert numbers == sorted(set(numbers)) and numbers[-KEYS:] == list(range(total - KEYS, total))


@pytest.mark.parametrize("library", counters.PROGRAMS)
def test_nothing_is_lost_duplicated_or_reordered(tmp_path, faulty_bucket, library):
    line, clients = counters.PROGRAMS[library](), clients_of(library)
    producers = [it for it in clients if it.role in ("idempotent", "transactional")]
    with zoned.cluster(tmp_path, faulty_bucket, SETTINGS) as cluster:
        for topic, configs in TOPICS.items():
            zoned.create(cluster, topic, configs, SPREAD)
        for group in (it.name for it in clients if it.role == "share"):
            ours("kafka-configs", "--bootstrap-server", cluster[1].address, "--alter", "--group", group, "--add-config", "share.auto.offset.reset=earliest")

        with counters.Program(tmp_path, line, cluster.client["bootstrap.servers"], clients) as program:
            def await_progress():
                def latest():
                    written = program.events("written")
                    return [max((int(n) for [n] in written[it.name]), default=-1) for it in producers]
                before = latest()
                wait_for(lambda: all(map(int.__gt__, latest(), before, strict=True)), 120, every=0.3, what="progress of every producer")

            await_progress()
            for number in range(1, 21):
                for topic in TOPICS:
                    zoned.switch(cluster, topic, "bucket" if number % 2 else "direct")
                await_progress()
                if number in KILLS:
                    node = cluster[KILLS[number]]
                    node.kill()
                    await_progress()
                    node.start().ready()
                    wait_for(lambda node=node: all(len(it.isrs) == 3 for topic in raw.metadata(node.address).values() for it in topic))
                    ours("kafka-leader-election", "--bootstrap-server", node.address, "--election-type", "preferred", "--all-topic-partitions")
            assert count(faulty_bucket, UPLOADS) > 20 and count(faulty_bucket, DOWNLOADS) > 20

            program.process.stdin.close()
            wait_for(lambda: len(program.events("finished")) == len(producers), every=0.2)
            counts = {name: int(total) for name, [[total]] in program.events("finished").items()}

            logs = {topic: committed(cluster, topic) for topic in ("events", "ledger")}
            for topic, log in logs.items():
                cluster.settled(topic)
                numbers = collections.defaultdict(list)
                for partition, _offset, name, number in log:
                    numbers[name, partition].append(number)
                expected = {(it.name, index): [(0, counts[it.name] - 1)] for it in producers if it.topic == topic for index in PARTITIONS}
                assert {key: runs_of(it) for key, it in numbers.items()} == expected
            check_compacted(cluster, {it.name: counts[it.name] for it in producers if it.topic == "table"})

            for client in (it for it in clients if it not in producers):
                def consumed(name=client.name):
                    return [(int(partition), int(offset), producer, int(n)) for partition, offset, producer, n in program.events("consumed")[name]]

                log = logs[client.topic]
                wait_for(lambda log=log, consumed=consumed: set(consumed()) >= set(log), every=0.5, what=f"{client.name} reading everything")
                assert set(consumed()) == set(log)
                # A group delivers records again whose acknowledgement or commit was lost.
                if client.role != "share" and library != "kafkajs":
                    assert sorted(consumed(), key=lambda it: it[0]) == sorted(log)
