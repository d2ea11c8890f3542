"""Groups under fire: while a producer writes numbered records, members are killed, stalled for longer than their session, told to
go, and new ones join; the broker is killed and comes back. Whatever the client library:

* no partition has two owners in one generation, and none has two at one time among members that were never cut off;
* in the end every partition has an owner;
* no record that was acknowledged to the producer is skipped by the group: each was processed at least once;
* what the group has committed is everything there is.

`--fire-seconds` says how long; the seed of what happens when is printed and taken from `--fire-seed`."""
import collections
import random
import signal
import sys
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

import needs
import servers
import tiers
from admin_calls import make_topic
from ours import wait_for
from processes import Background
from traffic import Writer

PARTITIONS = 6
SESSION_MS = 6_000
CLASSIC = {"session.timeout.ms": SESSION_MS, "heartbeat.interval.ms": 500}
RANGE = "org.apache.kafka.clients.consumer.RangeAssignor"
COOPERATIVE = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor"


def java(**settings):
    return lambda fire: servers.java_program("FireMember", fire.broker.address, fire.topic, fire.group,
                                             *(f"{key.replace('_', '.')}={value}" for key, value in settings.items()))


def python(library, settings):
    return lambda fire: [sys.executable, str(servers.HERE / "fire_member.py"), library, fire.broker.address, fire.topic, fire.group,
                         *(f"{key}={value}" for key, value in settings.items())]


def kafkajs(fire):
    return [*needs.node(), str(servers.HERE / "kafkajs_client.js"), "fire", fire.broker.address, fire.topic, fire.group, str(SESSION_MS)]


JAVA_CLASSIC = {key.replace(".", "_"): value for key, value in CLASSIC.items()}
CONFLUENT = python("confluent", CLASSIC | {"partition.assignment.strategy": "range"})
# The kinds of members that a group has.
GROUPS = {
    "java": [java(partition_assignment_strategy=RANGE, **JAVA_CLASSIC)],
    "java-cooperative": [java(partition_assignment_strategy=COOPERATIVE, **JAVA_CLASSIC)],
    "java-consumer": [java(group_protocol="consumer")],
    "confluent": [CONFLUENT],
    "confluent-cooperative": [python("confluent", CLASSIC | {"partition.assignment.strategy": "cooperative-sticky"})],
    "confluent-consumer": [python("confluent", {"group.protocol": "consumer"})],
    "kafka-python": [python("kafka_python", CLASSIC)],
    "aiokafka": [python("aiokafka", CLASSIC)],
    "kafkajs": [kafkajs],
    "mixed": [java(partition_assignment_strategy=RANGE, **JAVA_CLASSIC), CONFLUENT, python("kafka_python", CLASSIC)],
}


class Member(Background):
    """One process, and what it says."""

    def __init__(self, number, command, folder):
        super().__init__(folder / f"member-{number}.log")
        self.number = number
        with open(folder / f"member-{number}.err", "wb") as errors:
            self.spawn(command, stderr=errors)
        # Whether it was killed or stalled: what it says of ownership then is what it believed.
        self.cut_off, self.stalled = False, False

    def signal(self, what):
        self.process.send_signal(what)

    def lines(self):
        """Whole lines only: a member that is killed may stop in the middle of one."""
        text = self.said()
        return [line.split(" ", 3) for line in text[:text.rfind("\n") + 1].splitlines() if line[:2] in ("A ", "R ", "L ", "P ")]

    def owned(self):
        now = set()
        for kind, *words in self.lines():
            if kind == "A":
                now |= parsed(words[2])
            elif kind in "RL":
                now -= parsed(words[1])
        return now


def parsed(text):
    return set() if text == "-" else {int(p) for p in text.split(",")}


class Fire:
    """A group, its members so far, and what is done to them."""

    def __init__(self, broker, topic, kinds, folder, seed):
        self.broker, self.topic, self.kinds, self.folder = broker, topic, kinds, folder
        self.group, self.members, self.random = f"fire-{topic}", [], random.Random(seed)

    def join(self):
        number = len(self.members)
        self.members.append(Member(number, self.kinds[number % len(self.kinds)](self), self.folder))

    def alive(self):
        return [m for m in self.members if m.process.poll() is None]

    def able(self):
        return [m for m in self.alive() if not m.stalled]

    def something_happens(self):
        """One thing that a group must survive."""
        what = self.random.choice(["kill", "stall", "join", "leave", "wake"])
        if what == "join" and len(self.alive()) < 5:
            self.join()
        elif what == "wake":
            self.wake()
        elif len(self.able()) >= 2:
            victim = self.random.choice(self.able())
            if what == "kill":
                victim.cut_off = True
                victim.kill()
                self.join()
            elif what == "stall":
                victim.cut_off = victim.stalled = True
                victim.signal(signal.SIGSTOP)
            elif what == "leave":
                victim.signal(signal.SIGTERM)
                self.join()

    def wake(self):
        for member in self.alive():
            if member.stalled:
                member.stalled = False
                member.signal(signal.SIGCONT)

    def shared(self):
        """Whether every partition has one owner, as the members believe."""
        owned = sorted(p for m in self.alive() for p in m.owned())
        return owned == list(range(PARTITIONS))

    def seen(self):
        return {int(line[3]) for m in self.members for line in m.lines() if line[0] == "P"}


def check_generations(members):
    """No partition has two owners in one generation."""
    owners = collections.defaultdict(set)
    for member in members:
        for kind, *words in member.lines():
            if kind == "A" and int(words[1]) >= 0:
                for partition in parsed(words[2]):
                    owners[int(words[1]), partition].add(member.number)
    twice = {at: who for at, who in owners.items() if len(who) > 1}
    assert not twice, f"(generation, partition) with two owners: {twice}"
    return len({generation for generation, _ in owners})


def intervals(member):
    """(partition, from, to) in µs of what a member owned."""
    since = {}
    for kind, *words in member.lines():
        for partition in parsed(words[2] if kind == "A" else words[1]) if kind in "ARL" else ():
            if kind == "A":
                since.setdefault(partition, int(words[0]))
            elif partition in since:
                begin = since.pop(partition)
                # What it learns to have lost it lost some time before: nothing can be said of when.
                if kind == "R":
                    yield partition, begin, int(words[0])
    for partition, begin in since.items():
        yield partition, begin, float("inf") if member.process.poll() is None else begin


def check_times(members):
    """No partition has two owners at one time among those that were never cut off."""
    owned = collections.defaultdict(list)
    for member in members:
        if not member.cut_off:
            for partition, begin, end in intervals(member):
                owned[partition].append((begin, end, member.number))
    for partition, spans in owned.items():
        spans.sort()
        for (_, end, one), (begin, _, other) in zip(spans, spans[1:]):
            assert end <= begin or one == other, f"partition {partition}: members {one} and {other} overlap by {end - begin} µs"


def committed(broker, group, topic):
    with Consumer({"bootstrap.servers": broker.address, "group.id": group}) as consumer:
        partitions = [TopicPartition(topic, p) for p in range(PARTITIONS)]
        offsets = [p.offset for p in consumer.committed(partitions, timeout=60)]
        ends = [consumer.get_watermark_offsets(p, timeout=60)[1] for p in partitions]
    return offsets, ends


@pytest.mark.parametrize("kind", tiers.cases(GROUPS, quick=["confluent"]))
def test_under_fire(broker, topic_name, kind, tmp_path, request):
    seed = request.config.getoption("--fire-seed") or random.randrange(1 << 30)
    print(f"--fire-seed {seed}")
    make_topic(broker, topic_name, PARTITIONS)
    fire = Fire(broker, topic_name, GROUPS[kind], tmp_path, seed)
    writer = Writer(Producer({**broker.client, "enable.idempotence": True, "linger.ms": 5, "log_level": 2}), topic_name, PARTITIONS, pause_s=0.004)
    try:
        for _ in range(3):
            fire.join()
        wait_for(fire.shared, 60, what="three members sharing all partitions")
        # Only the pauses count as time, so that a seed gives the same number of faults on every machine.
        paused, seconds, broker_dies = 0, request.config.getoption("--fire-seconds"), True
        while paused < seconds:
            fire.something_happens()
            pause = fire.random.uniform(0.5, 4)
            paused += pause
            if broker_dies and paused > seconds / 2:
                broker.kill()
                time.sleep(0.5)
                broker.start()
                broker_dies = False
            time.sleep(pause)
        fire.wake()
        wait_for(lambda: len(writer.acked) > 300, 90, what="300 acknowledgements")
        writer.finish()
        wait_for(lambda: writer.acked <= fire.seen(), 90, what="the group processing every record")
        wait_for(fire.shared, 90, what="every partition having an owner")
        wait_for(lambda: len(set(map(tuple, committed(broker, fire.group, topic_name)))) == 1, 60, what="the group committing everything")
        generations = check_generations(fire.members)
        check_times(fire.members)
        print(f"{len(writer.acked)} records, {len(fire.members)} members, {generations} generations told")
    finally:
        writer.running = False
        for member in fire.members:
            member.kill()
