"""Groups that rebalance: a member joins, a member leaves, a member dies; commits survive."""
import asyncio
import contextlib
import json
import subprocess
import sys
import threading

import pytest
from aiokafka import AIOKafkaConsumer
from confluent_kafka import TopicPartition

import needs
import servers
from ours import Running, described, wait_for
from traffic import FROM_START, fill, kafka_python_consumer, subscribed


class PollingMember:
    """One polling member of a group in its own thread; `owned` is its current assignment."""

    def __init__(self, poll, *args):
        self.owned, self.seen, self.running, self.error = set(), [], True, None
        self.thread = threading.Thread(target=self.guarded, args=(poll, *args), daemon=True)
        self.thread.start()

    def guarded(self, poll, *args):
        try:
            poll(*args)
        except Exception as error:  # shown by the test that looks at it
            self.error = error
        else:
            self.owned = set()

    def leave(self):
        self.running = False
        self.thread.join(60)
        assert not self.thread.is_alive() and self.error is None, self.error

    @classmethod
    def die_with(cls, partitions, *args):
        """Runs a member in a process of its own, and kills that once it owns so many partitions."""
        code = (f"import time\nfrom {cls.__module__} import {cls.__name__} as Member\nmember = Member(*{args!r})\n"
                "while True:\n  time.sleep(.1); print(len(member.owned), flush=True)")
        with subprocess.Popen([sys.executable, "-c", code], cwd=servers.HERE, stdout=subprocess.PIPE, text=True) as victim:
            try:
                assert f"{partitions}\n" in victim.stdout, "the member exited"
            finally:
                victim.kill()


class Member(PollingMember):
    """A member of the classic protocol, by the name of its library."""

    def __init__(self, library, address, topic, group):
        super().__init__(getattr(self, library), address, topic, group)

    def kafka_python(self, address, topic, group):
        with kafka_python_consumer(topic, bootstrap_servers=address, group_id=group, auto_offset_reset="earliest",
                                   session_timeout_ms=6000, heartbeat_interval_ms=500) as consumer:
            while self.running:
                for batch in consumer.poll(timeout_ms=100).values():
                    self.seen += [(m.partition, m.offset) for m in batch]
                self.owned = {tp.partition for tp in consumer.assignment()}

    def confluent(self, address, topic, group, strategy="range"):
        client = {"bootstrap.servers": address, "auto.offset.reset": "earliest", "session.timeout.ms": 6000, "heartbeat.interval.ms": 500,
                  "partition.assignment.strategy": strategy}
        with subscribed(client, group, topic) as consumer:
            while self.running:
                m = consumer.poll(0.1)
                if m is not None and m.error() is None:
                    self.seen.append((m.partition(), m.offset()))
                self.owned = {tp.partition for tp in consumer.assignment()}

    def cooperative(self, address, topic, group):
        self.confluent(address, topic, group, "cooperative-sticky")

    def aiokafka(self, address, topic, group):
        async def run():
            async with AIOKafkaConsumer(topic, bootstrap_servers=address, group_id=group, auto_offset_reset="earliest",
                                        session_timeout_ms=6000, heartbeat_interval_ms=500) as consumer:
                while self.running:
                    for batch in (await consumer.getmany(timeout_ms=100)).values():
                        self.seen += [(m.partition, m.offset) for m in batch]
                    self.owned = {tp.partition for tp in consumer.assignment()}
        asyncio.run(run())


def shared(members, partitions):
    owned = [p for m in members for p in m.owned]
    return sorted(owned) == list(range(partitions)) and all(m.owned for m in members)


@pytest.mark.parametrize("library", ["kafka_python", "confluent", "cooperative", "aiokafka"])
def test_a_group_shares_and_rebalances(broker, topic, library):
    group = f"g-{topic}"
    fill(broker, topic, 300)
    first = Member(library, broker.address, topic, group)
    wait_for(lambda: first.owned == {0, 1, 2} or first.error, what="the first member owning all partitions")
    second = Member(library, broker.address, topic, group)
    wait_for(lambda: shared([first, second], 3) or first.error or second.error, what="two members sharing")
    assert first.error is None and second.error is None, (first.error, second.error)
    first.leave()
    wait_for(lambda: second.owned == {0, 1, 2}, what="the second member taking over")
    wait_for(lambda: len(set(first.seen + second.seen)) == 300, what="every record seen")
    second.leave()


def test_kafkajs_group(broker, topic):
    fill(broker, topic, 30)
    group = f"js-{topic}"
    line = [*needs.node(), servers.HERE / "kafkajs_client.js", "group", broker.address, topic, group, "600"]

    def owned(member):
        joins = [json.loads(line[5:]) for line in member.errors if line.startswith("JOIN ")]
        return len(joins[-1].get(topic, [])) if joins else 0

    with contextlib.ExitStack() as stack:
        members = [stack.enter_context(Running(line))]
        wait_for(lambda: owned(members[0]) == 3, what="the first member owning all partitions")
        members.append(stack.enter_context(Running(line)))
        wait_for(lambda: sorted(map(owned, members)) == [1, 2], what="two members sharing")
        assert members[1].interrupt() == 0, members[1].errors
        wait_for(lambda: owned(members[0]) == 3, what="the first member taking over")
        wait_for(lambda: [it["lag"] for it in described(broker, group)["offsets"]] == [0] * 3, what="everything committed")
        assert members[0].interrupt() == 0, members[0].errors
        assert sum(json.loads(member.lines[-1])["seen"] for member in members) >= 30


def test_a_dead_member_is_replaced(broker, topic):
    group = f"dead-{topic}"
    Member.die_with(3, "confluent", broker.address, topic, group)
    survivor = Member("confluent", broker.address, topic, group)
    wait_for(lambda: survivor.owned == {0, 1, 2}, what="the survivor taking over after the session timeout")
    survivor.leave()


def test_commits_survive_and_static_members_keep_their_place(broker, topic):
    client = {**broker.client, **FROM_START, "group.instance.id": "one", "session.timeout.ms": 10000}
    fill(broker, topic, 10, partitions=1)
    got, rest = [], []
    with subscribed(client, f"s-{topic}", topic) as consumer:
        wait_for(lambda: len(got) >= 5 or got.extend(consumer.consume(5 - len(got), 0.5)), what="five records")
        consumer.commit(offsets=[TopicPartition(topic, 0, 5)], asynchronous=False)
    with subscribed(client, f"s-{topic}", topic) as again:
        wait_for(lambda: len(rest) >= 5 or rest.extend(again.consume(5, 0.5)), what="the other five")
        assert [m.offset() for m in rest] == [5, 6, 7, 8, 9]
        assert again.committed([TopicPartition(topic, 0)])[0].offset == 5
