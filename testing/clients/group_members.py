"""Members of share and streams groups that need no JVM. They expect a single broker with `SETTINGS`."""
import contextlib
import struct
from collections.abc import Iterator

import raw
from ours import Running, command, described, ours, wait_for
from servers import Broker, Ran
from watched import commit, create, produce

SETTINGS = {
    "offsets.topic.num.partitions": 3, "share.coordinator.state.topic.num.partitions": 3, "group.streams.initial.rebalance.delay.ms": 0,
    # A streams member here sends no heartbeats once it has its tasks.
    "group.streams.session.timeout.ms": 3_600_000, "group.streams.max.session.timeout.ms": 3_600_000,
}


def fill(broker: Broker, topic: str, count: int, partitions: int = 1) -> None:
    """Creates a topic with the values 0 to `count` - 1 in partition 0."""
    create(broker.address, [topic], partitions)
    broker.await_metadata()
    produce(broker.address, topic, [str(n) for n in range(count)])


def share_group(broker: Broker, group: str, topic: str) -> None:
    """Creates a share group that starts at the beginning of the topic."""
    ours("kafka-share-groups", "--bootstrap-server", broker.address, "--group", group, "--topic", topic, "--reset-offsets", "--to-earliest", "--execute")


def share_consumer(broker: Broker, group: str, topic: str) -> list[str]:
    return ["kafka-console-share-consumer", "--bootstrap-server", broker.address, "--group", group, "--topic", topic]


def take(broker: Broker, group: str, topic: str, count: int, *options: str, code: int = 0) -> Ran:
    return ours(*share_consumer(broker, group, topic), "--max-messages", count, *options, code=code)


@contextlib.contextmanager
def share_member(broker: Broker, group: str, topic: str) -> Iterator[Running]:
    """The group's only member, once it has partitions."""
    with Running(command(*share_consumer(broker, group, topic))) as member:
        wait_for(lambda: (it := described(broker, group)) and it["members"] and it["members"][0]["assigned"])
        yield member
        assert member.process.returncode is not None or member.interrupt() == 0, member.errors


@contextlib.contextmanager
def streams_member(broker: Broker, group: str, topic: str) -> Iterator[None]:
    """The only member of a group that repartitions `topic` and counts. The group has committed offset 2 in partition 0."""
    # This also waits for the coordinator. The heartbeat converts the empty classic group.
    commit(broker.address, group, topic, {0: 2})
    epoch = _heartbeat(broker, group, 0, _topology(group, topic))

    def has_tasks() -> bool:
        nonlocal epoch
        epoch = _heartbeat(broker, group, epoch)
        it = described(broker, group)
        return it["state"] == "Stable" and bool(it["members"][0]["assigned"])

    wait_for(has_tasks)
    broker.await_metadata()
    yield
    _heartbeat(broker, group, -1)


NULL, NO_TAGS, NULL_STRUCT = b"\0", b"\0", b"\xff"


def _string(text: str) -> bytes:
    return bytes([len(text) + 1]) + text.encode()


def _array(*items: bytes) -> bytes:
    return bytes([len(items) + 1]) + b"".join(items)


def _topology(group: str, topic: str) -> bytes:
    def internal(name: str) -> bytes:
        return _array(_string(name) + struct.pack(">ih", 0, 1) + _array() + NO_TAGS)

    # id, sources, patterns, changelogs, repartition sinks, repartition sources, copartition groups
    none, repartition = _array(), f"{group}-words-repartition"
    first = _string("0") + _array(_string(topic)) + none + none + _array(_string(repartition)) + none + none
    second = _string("1") + none + none + internal(f"{group}-counts-changelog") + none + internal(repartition) + none
    return struct.pack(">bi", 1, 0) + _array(first + NO_TAGS, second + NO_TAGS) + NO_TAGS


def _heartbeat(broker: Broker, group: str, epoch: int, topology: bytes = NULL_STRUCT) -> int:
    """StreamsGroupHeartbeat v0; returns the member's epoch."""
    member = _string(group) + _string("member-1") + struct.pack(">ii", epoch, 0) + NULL * 2 + struct.pack(">i", 3_600_000)
    tasks = (_array() if epoch == 0 else NULL) * 3
    process = _string("process-1") + NULL_STRUCT + NULL * 3 + struct.pack("?", False)
    response = raw.ask(broker.address, 88, 0, member + topology + tasks + process + NO_TAGS, flexible=True)
    _, code, message, _ = response.take("i"), response.take("h"), response.compact(), response.compact()
    assert code == 0, (code, message)
    return response.take("i")
