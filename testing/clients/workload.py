"""Changes a cluster between the rounds of a procedure, and checks that exactly what was acknowledged is there.

The changes remove files as well as add them, so that anything that an earlier round has left behind shows as a wrong record.
"""
import dataclasses
import json
from collections.abc import Callable
from typing import TYPE_CHECKING, Self

from ours import wait_for

if TYPE_CHECKING:
    from test_manual import Host

#: Partition, offset, key and value.
Record = tuple[int, int, str | None, str | None]
EVENTS_PARTITIONS = 4
KEYS = 5
#: Fills several of the smallest segments in the first round, and fewer in each later one.
STAGING_RECORDS, STAGING_PADDING = 48, "x" * 65_000


@dataclasses.dataclass
class Workload:
    """The topic `events` grows, `staging` is deleted and recreated, `table` is compacted, and the group `billing` advances."""

    host: Host
    #: Added to every command: the cluster's address and credentials.
    options: str = ""
    round: int = 0
    records: dict[str, tuple[Record, ...]] = dataclasses.field(default_factory=dict)

    def copy(self, **fields: object) -> Self:
        """What is acknowledged now, as a backup or another region must have it."""
        return dataclasses.replace(self, records=dict(self.records), **fields)

    def change(self) -> None:
        self.round += 1
        if self.round == 1:
            self.ringlog("configs set broker default log.cleaner.backoff.ms=100")
            self.create("events", f"--partitions {EVENTS_PARTITIONS}")
            self.create("table", "--config cleanup.policy=compact --config max.compaction.lag.ms=100")
        else:
            self.ringlog("topics delete staging")
        self.create("staging", "--config segment.bytes=1MiB")

        self.write("staging", 0, [(None, f"{self.round}-{n}-{STAGING_PADDING}") for n in range(STAGING_RECORDS // self.round)])
        for partition in range(EVENTS_PARTITIONS):
            self.write("events", partition, [(None, f"{self.round}-{n}") for n in range(3)])
        # Each round writes every key twice, and deletes another one.
        self.write("table", 0, [(f"key{key}", None if key == self.round else f"{self.round}-{n}") for n in range(2) for key in range(KEYS)])
        self.ringlog(f"groups reset billing --topic events --to {self.round} --execute")
        wait_for(self.is_compacted, every=0.2, what="the compaction")
        self.check()

    def is_compacted(self) -> bool:
        # Only a new record rolls the active segment.
        self.write("table", 0, [("filler", "")])
        values = [value for *_, value in self.read("table") or []]
        return f"{self.round}-1" in values and f"{self.round}-0" not in values

    def check(self) -> None:
        for topic in self.records:
            self.check_topic(topic, topic)
        self.await_equal(self.committed, dict.fromkeys(range(EVENTS_PARTITIONS), self.round), "the offsets of billing")

    def check_topic(self, topic: str, name: str) -> None:
        """Checks that the topic `name` has the records that were written to `topic`."""
        written = self.records[topic]
        # Each replica and backup compacts by itself, so an overwritten record may or may not be there.
        latest = {key: offset for _, offset, key, _ in written}
        overwritten = {it for it in written if it[2] is not None and it[1] < latest[it[2]]}

        def read() -> list[Record]:
            return abridged([it for it in self.read(name) or [] if it not in overwritten])
        self.await_equal(read, abridged([it for it in written if it not in overwritten]), name)

    @staticmethod
    def await_equal(read: Callable[[], object], expected: object, what: str) -> None:
        """A new leader's high watermark and a follower region can lag behind what was acknowledged."""
        try:
            wait_for(lambda: read() == expected, every=0.2)
        except AssertionError:
            assert read() == expected, what

    def ringlog(self, words: str) -> str:
        return self.host.run(f"ringlog {words} {self.options}")

    def create(self, topic: str, options: str) -> None:
        self.ringlog(f"topics create {topic} {options}")
        self.records[topic] = ()

    def write(self, topic: str, partition: int, pairs: list[tuple[str | None, str | None]]) -> None:
        (self.host.home / "records.jsonl").write_text("".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in pairs))
        self.ringlog(f"produce {topic} records.jsonl --input json --partition {partition}")
        end = sum(it[0] == partition for it in self.records[topic])
        self.records[topic] += tuple((partition, offset, *pair) for offset, pair in enumerate(pairs, end))

    def read(self, topic: str) -> list[Record] | None:
        done = self.host.poll(f"ringlog consume {topic} --exit -o json {self.options}")
        if done.returncode:
            return None
        return [(it["partition"], it["offset"], it["key"], it["value"]) for it in map(json.loads, done.stdout.splitlines())]

    def committed(self) -> dict[int, int]:
        rows = [line.split() for line in self.host.poll(f"ringlog groups describe billing {self.options}").stdout.splitlines()]
        return {int(row[1]): int(row[2]) for row in rows if row[:1] == ["events"]}


def abridged(records: list[Record]) -> list[Record]:
    """Sorted, and short enough for a failure's message."""
    return sorted(((*rest, value and value.replace(STAGING_PADDING, "…")) for *rest, value in records), key=lambda it: it[:2])
