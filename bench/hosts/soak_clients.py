"""The clients of `soak.py`. Every producer numbers its records, so that a reader sees a lost, duplicated or reordered one.

Retention deletes most records during a run, so consumers check all of them as they go. `check_logs` checks what remains at the end.
"""
import collections
import contextlib
import itertools
import os
import pathlib
import struct
import threading
import time
from collections.abc import Callable, Iterable

import rig  # noqa: F401

# isort: split
import counters
import registries
import test_streams_groups
import zoned
from clusters import Cluster, runs_of
from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from counters import PARTITIONS, Client
from ours import ours, wait_for
from traffic import read_to_ends

ORDER_BYTES = 16 << 10
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "30000"}
TOPICS = {
    "orders": zoned.RELAYED | TIERED | registries.VALIDATED,
    "events": zoned.RELAYED,
    "ledger": zoned.RELAYED | TIERED,
    "table": {"cleanup.policy": "compact"},
    "lines": {},
    "counts": {},
}
ROLES = [("idempotent", "events"), ("transactional", "ledger"), ("idempotent", "table"), ("consumer", "events"), ("consumer", "ledger")]
#: Only a hang reaches this.
PROGRESS_S = 240


class Orders(contextlib.AbstractContextManager):
    """The bulk of the bytes, over TLS with SCRAM: a producer in one zone, and a consumer group of each protocol."""

    def __init__(self, client: dict, schema_id: int, mb_per_s: float) -> None:
        self.client, self.schema_id, self.pause_s = client, schema_id, len(PARTITIONS) * ORDER_BYTES / (mb_per_s * 1e6)
        self.count, self.errors = 0, list[object]()
        #: The next number of each group and partition.
        self.positions = {(group, index): 0 for group in ("classic", "consumer") for index in PARTITIONS}
        self.stops_writing, self.stops_reading = threading.Event(), threading.Event()
        self.writer = self._start(self._produce)
        self.readers = [self._start(self._consume, "classic", zoned.zone(3)), self._start(self._consume, "consumer", {})]

    def await_progress(self) -> None:
        self._await(self.count + 1)

    def finish(self) -> int:
        self.stops_writing.set()
        self.writer.join()
        self._await(self.count)
        return self.count

    def replay(self, seconds: int) -> None:
        """Reads partition 0 from so long ago, mostly from the bucket."""
        with Consumer(self.client | {"group.id": "unused"}) as consumer:
            [start] = consumer.offsets_for_times([TopicPartition("orders", 0, int((time.time() - seconds) * 1000))], PROGRESS_S)
        end = self.positions["classic", 0]
        replayed = read_to_ends(self.client | {"auto.offset.reset": "error"}, "orders", {0: end}, PROGRESS_S, start.offset)
        [(first, last)] = runs_of(map(number_of_order, replayed))
        assert first == start.offset and last >= end - 1, (first, last, start.offset, end)

    def __exit__(self, *_: object) -> None:
        self.stops_writing.set()
        self.stops_reading.set()
        for thread in self.readers:
            thread.join(PROGRESS_S)

    def _await(self, count: int) -> None:
        wait_for(lambda: self.errors or min(self.positions.values()) >= count, PROGRESS_S, what="the consumption of orders")
        assert not self.errors, self.errors[:3]

    def _start(self, work: Callable[..., None], *args: object) -> threading.Thread:
        def run() -> None:
            try:
                work(*args)
            except Exception as error:
                self.errors.append(error)
        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def _produce(self) -> None:
        def delivered(error: KafkaError | None, _message: Message) -> None:
            assert error is None, error

        producer, begin = Producer(self.client | zoned.zone(1) | {"enable.idempotence": True, "linger.ms": 100}), time.monotonic()
        while not self.stops_writing.wait(begin + self.count * self.pause_s - time.monotonic()):
            for index in PARTITIONS:
                value = registries.framed(self.schema_id, struct.pack(">q", self.count) + os.urandom(ORDER_BYTES))
                producer.produce("orders", value, partition=index, on_delivery=delivered)
            self.count += 1
            producer.poll(0)
        assert producer.flush(PROGRESS_S) == 0

    def _consume(self, protocol: str, zone: dict[str, str]) -> None:
        settings = {"group.id": protocol, "group.protocol": protocol, "auto.offset.reset": "earliest", "check.crcs": True}
        with Consumer(self.client | zone | settings) as consumer:
            consumer.subscribe(["orders"])
            while not self.stops_reading.is_set():
                for message in consumer.consume(1000, 0.5):
                    number, key = number_of_order(message), (protocol, message.partition())
                    # After a rebalance, a group reads again what it had not committed.
                    assert number <= self.positions[key], f"{key} has skipped from {self.positions[key]} to {number}"
                    self.positions[key] = max(self.positions[key], number + 1)


def number_of_order(message: Message) -> int:
    assert not message.error(), message.error()
    [number] = struct.unpack_from(">q", message.value(), len(registries.framed(0)))
    assert number == message.offset(), f"record {number} is at offset {message.offset()} of orders-{message.partition()}"
    return number


class Counters(contextlib.ExitStack):
    """`counters.py`'s roles, in Java's client with a zone and in librdkafka without one, and a share group."""

    def __init__(self, home: pathlib.Path, nodes: Cluster) -> None:
        super().__init__()
        ours("kafka-configs", "--bootstrap-server", nodes[1].address, "--alter", "--group", "java-share-events",
             "--add-config", "share.auto.offset.reset=earliest")
        self.programs: dict[Client, counters.Program] = {}
        for library, token, roles in [("java", ",zone=rack2", [*ROLES, ("share", "events")]), ("librdkafka", "", ROLES)]:
            clients = [Client(name := f"{library}-{role}-{topic}", role, topic, name + token) for role, topic in roles]
            (home / library).mkdir()
            program = counters.Program(home / library, counters.PROGRAMS[library](), nodes.client["bootstrap.servers"], clients)
            self.programs |= dict.fromkeys(clients, self.enter_context(program))

    def await_progress(self) -> None:
        """Waits for another line from each client."""
        waiting = {client: program.log.stat().st_size for client, program in self.programs.items()}

        def has_progressed(client: Client) -> bool:
            program = self.programs[client]
            if program.process.poll() is not None:
                program.events("failed")
            with program.log.open("rb") as log:
                log.seek(waiting[client])
                return f" {client.name} ".encode() in log.read()

        for client in waiting:
            wait_for(lambda client=client: has_progressed(client), PROGRESS_S, 0.5, f"the progress of {client.name}")

    def finish(self) -> dict[Client, int]:
        """Waits until every consumer has every record. Returns each producer's count."""
        for program in self.programs.values():
            program.process.stdin.close()

        def count(client: Client) -> int:
            [[total]] = wait_for(lambda: self.programs[client].events("finished")[client.name], PROGRESS_S, 1)
            return int(total)

        counts = {client: count(client) for client in self.programs if client.role in ("idempotent", "transactional")}
        for client in self.programs.keys() - counts.keys():
            expected = {(it.name, index): [(0, total - 1)] for it, total in counts.items() if it.topic == client.topic for index in PARTITIONS}
            with contextlib.suppress(AssertionError):
                wait_for(lambda client=client, expected=expected: self._consumed(client) == expected, PROGRESS_S, 2)
            assert self._consumed(client) == expected, (client.name, self._consumed(client), expected)
        return counts

    def _consumed(self, client: Client) -> dict[tuple[str, int], list[tuple[int, int]]]:
        records = [(int(index), int(offset), name, int(number)) for index, offset, name, number in self.programs[client].events("consumed")[client.name]]
        # A share group delivers a record again if its acknowledgement was lost.
        records = sorted(set(records)) if client.role == "share" else records
        return {key: runs_of(it) for key, it in by_producer((name, index, number) for index, _, name, number in records).items()}


def by_producer(records: Iterable[tuple[str, int, int]]) -> dict[tuple[str, int], list[int]]:
    numbers = collections.defaultdict(list)
    for name, index, number in records:
        numbers[name, index].append(number)
    return numbers


class Clients(contextlib.ExitStack):
    """All of them, with a Kafka Streams application that counts words exactly once. `secure` has the settings of the user `app`."""

    def start(self, home: pathlib.Path, nodes: Cluster, secure: dict, mb_per_s: float) -> Clients:
        self.nodes, self.rounds = nodes, itertools.count()
        for topic, configs in TOPICS.items():
            zoned.create(nodes, topic, configs, ([1, 2, 3], [2, 3, 1], [3, 1, 2]))
        self.orders = self.enter_context(Orders(secure, nodes[1].api.register("orders-value", registries.record("Order")), mb_per_s))
        self.counters = self.enter_context(Counters(home, nodes))
        self.words = self.enter_context(test_streams_groups.WordCount(nodes, home, 3))
        self.words.start("streams")
        return self

    def await_progress(self) -> None:
        self.orders.await_progress()
        self.counters.await_progress()
        self.words.counts()

    def churn(self) -> None:
        """Creates and deletes a topic, a schema, a group, a user and an ACL, and moves a replica."""
        name, node = f"scratch-{next(self.rounds)}", self.nodes[1]
        self.nodes.create(name, 1, -1, replica_assignment=[[1, 2]], config=TIERED | zoned.RELAYED)
        values = [os.urandom(100_000) for _ in range(30)]
        assert self.nodes.write(name, values, **zoned.zone(2)) == []
        node.reassign(name, [3, 1])
        wait_for(lambda: self.nodes.partitions(name)[0].replicas == [3, 1], PROGRESS_S, 0.5, "the reassignment")
        assert self.nodes.read(name) == {0: values}

        node.api.register(name, registries.record("Scratch", **{name.replace("-", "_"): "int"}))
        for query in ("", "?permanent=true"):
            node.api.ok("DELETE", f"/subjects/{name}{query}")
        for line in (f"consume {name} --group {name} --offset start --max 1", f"groups delete {name}", f"topics delete {name}",
                     f"kafka-configs --alter --user {name} --add-config SCRAM-SHA-256=[password=secret]",
                     f"kafka-acls --add --allow-principal User:{name} --topic {name} --operation Read",
                     f"kafka-acls --remove --force --topic {name}",
                     f"kafka-configs --alter --user {name} --delete-config SCRAM-SHA-256"):
            ours(*line.split(), "--bootstrap-server", node.address, timeout=PROGRESS_S)

    def finish(self) -> None:
        self.order_count, self.counts = self.orders.finish(), self.counters.finish()

    def check_logs(self, nodes: Cluster) -> None:
        """Checks that this cluster has each producer's last records, without a gap."""
        def read(topic: str) -> Iterable[Message]:
            ends = {index: nodes.end(topic, index, "read_uncommitted") for index in PARTITIONS}
            return read_to_ends(nodes.client | {"auto.offset.reset": "earliest"}, topic, ends, PROGRESS_S)

        orders = by_producer(("", it.partition(), number_of_order(it)) for it in read("orders"))
        assert [orders["", index][-1] + 1 for index in PARTITIONS] == [self.order_count] * 3
        for topic in ("events", "ledger", "table"):
            fields = ((it.partition(), it.value().decode().split()) for it in read(topic))
            found = by_producer((name, index, int(number)) for index, (name, number, _) in fields)
            for (client, total), index in itertools.product(self.counts.items(), PARTITIONS):
                if client.topic == topic:
                    numbers = found[client.name, index][-counters.KEYS if topic == "table" else 0:]
                    assert len(numbers) >= counters.KEYS and numbers == list(range(total - len(numbers), total)), (client.name, index, runs_of(numbers), total)
