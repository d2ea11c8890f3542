"""One load in four client libraries. Run as a program, this is librdkafka's.

A program gets the servers, and then `NAME:ROLE:TOPIC:CLIENT_ID` for each client that it runs. The topics have three partitions.

* `idempotent` writes "NAME N PADDING" to each partition, for N from 0, with five keys in turn. It prints `written NAME N`. When the
  program's input ends, it flushes and prints `finished NAME COUNT`.
* `transactional` commits each N, and aborts a transaction with N = -1 before every third.
* `consumer` reads with read_committed, and prints `consumed NAME PARTITION OFFSET PRODUCER N`. So does `share`, which only Java has.

An error that the library does not retry ends the program.
"""
import collections
import os
import pathlib
import re
import subprocess
import sys
import threading
import time

import needs
import servers
from clusters import QUIET
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from processes import Background

PADDING = " " + "x" * 400
PARTITIONS, KEYS = range(3), 5
PROGRAMS = {
    "java": lambda: servers.java_program("Counter"),
    "librdkafka": lambda: [sys.executable, __file__],
    "franz-go": lambda: [needs.installed("franz-go/bin") / "counter"],
    "kafkajs": lambda: [*needs.node(), servers.HERE / "kafkajs_counter.js"],
}

Client = collections.namedtuple("Client", "name role topic client_id")


class Program(Background):
    def __init__(self, directory: pathlib.Path, line: list, servers: str, clients: list[Client]) -> None:
        super().__init__(directory / "counters.log")
        self.spawn([*line, servers, *map(":".join, clients)], stdin=subprocess.PIPE)

    def events(self, kind: str) -> dict[str, list[list[str]]]:
        """The fields of each client's lines."""
        said, found = self.said(), collections.defaultdict(list)
        assert self.process.poll() is None, re.sub(r"(?m)^(written|consumed) .*\n", "", said)[-3000:]
        for name, rest in re.findall(rf"(?m)^{kind} (\S+) (.*)\n", said):
            found[name].append(rest.split())
        return found


def say(*fields: object) -> None:
    os.write(1, (" ".join(map(str, fields)) + "\n").encode())


def produce(settings: dict, client: Client, ends: threading.Event) -> None:
    is_transactional = client.role == "transactional"
    transactions = {"transactional.id": client.name, "transaction.timeout.ms": 300_000} if is_transactional else {}
    producer = Producer(settings | {"enable.idempotence": True} | transactions)

    def send(n: int) -> None:
        def delivered(error: KafkaError | None, _message: object) -> None:
            assert error is None, error
            say("written", client.name, n)
        for partition in PARTITIONS:
            producer.produce(client.topic, f"{client.name} {n}{PADDING}", f"{client.name}-{n % KEYS}", partition, on_delivery=delivered)

    if is_transactional:
        producer.init_transactions()
    n = 0
    while not ends.is_set():
        if not is_transactional:
            send(n)
        else:
            if n % 3 == 0:
                producer.begin_transaction()
                send(-1)
                producer.flush()
                producer.abort_transaction()
            producer.begin_transaction()
            send(n)
            producer.commit_transaction()
        n += 1
        producer.poll(0)
        time.sleep(0.1)
    producer.flush()
    say("finished", client.name, n)


def consume(settings: dict, client: Client, _ends: threading.Event) -> None:
    consumer = Consumer(settings | {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"})
    consumer.assign([TopicPartition(client.topic, index, OFFSET_BEGINNING) for index in PARTITIONS])
    while True:
        message = consumer.poll()
        assert not message.error(), message.error()
        say("consumed", client.name, message.partition(), message.offset(), message.value().decode().removesuffix(PADDING))


def main() -> None:
    def fail(failure: threading.ExceptHookArgs) -> None:
        threading.__excepthook__(failure)
        os._exit(1)

    threading.excepthook, ends = fail, threading.Event()
    for client in (Client(*spec.split(":")) for spec in sys.argv[2:]):
        settings = {"bootstrap.servers": sys.argv[1], "client.id": client.client_id, **QUIET}
        threading.Thread(target=consume if client.role == "consumer" else produce, args=[settings, client, ends]).start()
    sys.stdin.read()
    ends.set()


if __name__ == "__main__":
    main()
