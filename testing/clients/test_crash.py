"""SIGKILL again and again under idempotent producers: what was acknowledged is there once, in order, without a hole.

`cargo xtask clients -k sigkill --kills 1000` is the long run. RINGLOG_SEED repeats the pauses of a run.
"""
import os
import random
import threading
import time

import pytest
from confluent_kafka import Producer, TopicPartition

import servers
from admin_calls import commit_for_group, committed_offset, make_topic
from ours import wait_for
from traffic import read_topic

PARTITIONS = 4


class Writer(threading.Thread):
    """Produces b"<partition> <n>" with n rising, and remembers the offset of every acknowledged record."""

    def __init__(self, address, topic):
        super().__init__(daemon=True)
        self.topic, self.running, self.failed = topic, True, []
        self.acked = [dict() for _ in range(PARTITIONS)]
        self.producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "acks": "all", "linger.ms": 2,
                                  "message.timeout.ms": 300000, "reconnect.backoff.ms": 20, "retry.backoff.ms": 20,
                                  "reconnect.backoff.max.ms": 200, "queue.buffering.max.messages": 20000})

    def landed(self, error, message):
        if error is not None:
            self.failed.append(error)
        else:
            partition, number = message.value().split()
            self.acked[int(partition)][int(number)] = message.offset()

    def run(self):
        number = 0
        while self.running:
            for partition in range(PARTITIONS):
                while self.running:
                    try:
                        self.producer.produce(self.topic, value=b"%d %d" % (partition, number), partition=partition, on_delivery=self.landed)
                        break
                    except BufferError:
                        self.producer.poll(0.05)
            number += 1
            self.producer.poll(0.001)

    def finish(self):
        self.running = False
        self.join(30)
        left = self.producer.flush(120)
        assert left == 0 and not self.failed, (left, self.failed[:5])


def read_all(address, topic):
    """For each partition the list of (offset, number), up to its high watermark."""
    client = {"bootstrap.servers": address, "auto.offset.reset": "error", "fetch.message.max.bytes": 8 << 20}
    got = [[] for _ in range(PARTITIONS)]
    for m in read_topic(client, topic, PARTITIONS):
        partition, number = m.value().split()
        assert int(partition) == m.partition()
        got[m.partition()].append((m.offset(), int(number)))
    return got


@pytest.mark.ours
@pytest.mark.parametrize("io, transport", [("auto", None), ("posix", None), ("auto", "quic")], ids=["auto", "posix", "quic"])
def test_acknowledged_records_survive_sigkill(request, topic_name, io, transport):
    kills = request.config.getoption("--kills") // (1 if (io, transport) == ("auto", None) else 5)
    seed = int(os.environ.get("RINGLOG_SEED", request.config.getoption("--fire-seed") or time.time_ns() % 1_000_000))
    print(f"RINGLOG_SEED={seed}")
    rng = random.Random(seed)
    # Small segments, so that kills meet rolls as well.
    with servers.Ringlog(["--override", "group.initial.rebalance.delay.ms=0"], io=io, transport=transport) as broker:
        committed = 0
        make_topic(broker, topic_name, PARTITIONS, {"segment.bytes": "1048576"})
        writer = Writer(broker.address, topic_name)
        writer.start()
        wait_for(lambda: sum(map(len, writer.acked)) > kills)
        for kill in range(kills):
            time.sleep(rng.uniform(0.05, 0.6))
            if kill % 10 == 5:
                committed = commit_forward(broker, topic_name, committed)
            broker.kill_and_restart()
        writer.finish()
        check(writer, read_all(broker.address, topic_name))
        assert last_commit(broker, topic_name) >= committed


def check(writer, got):
    for partition in range(PARTITIONS):
        offsets = [o for o, _ in got[partition]]
        numbers = [n for _, n in got[partition]]
        assert offsets == list(range(len(offsets))), f"partition {partition}: a hole in the offsets"
        assert numbers == sorted(set(numbers)), f"partition {partition}: reordered or twice"
        there = dict((n, o) for o, n in got[partition])
        lost = [n for n in writer.acked[partition] if n not in there]
        assert not lost, f"partition {partition}: {len(lost)} acknowledged records are lost, first {lost[:3]}"
        # librdkafka reports no offset (-1001) for a batch that the broker had already: those are only looked up.
        moved = [n for n, o in writer.acked[partition].items() if o >= 0 and there[n] != o]
        assert not moved, f"partition {partition}: not at the acknowledged offset: {moved[:3]}"


def last_commit(broker, topic):
    return max(committed_offset(broker.client, "crash", topic, seconds=30), 0)


def commit_forward(broker, topic, so_far):
    """Commits a higher offset and returns it; what was committed before must still be there."""
    assert last_commit(broker, topic) >= so_far
    commit_for_group(broker.client, "crash", [TopicPartition(topic, 0, so_far + 1)], retries=False)
    return so_far + 1
