"""One member of a group, a process of its own: it tells what it owns and what it has processed, commits behind every batch, and
ends by SIGTERM. Usage: fire_member.py LIBRARY ADDRESS TOPIC GROUP [KEY=VALUE ...]. Its lines:

    A <µs> <generation> <partitions>    these are its own from now on, beside those it has (generation -1: the library does not tell)
    R <µs> <partitions>                 it gives these up
    L <µs> <partitions>                 it learns that these are no longer its own
    P <partition> <offset> <value>      it has processed this
    E <why>                             a commit was refused

Times are the system's monotonic clock, which all processes share."""
import asyncio
import signal
import sys
import time
from collections.abc import Callable

ends = False


def say(*words):
    print(*words, flush=True)


def us():
    return time.monotonic_ns() // 1_000


def named(partitions):
    return ",".join(str(p) for p in sorted(partitions)) or "-"


def end(*_):
    global ends
    ends = True


def work(poll: Callable[[], list[tuple[int, int, bytes]]], commit: Callable[[], object], refusal: type[Exception]) -> None:
    """Until SIGTERM. `poll` returns the partition, offset and value of each record; a commit that raises `refusal` is tried again."""
    uncommitted = False
    while not ends:
        records = poll()
        if records or uncommitted:
            uncommitted = True
            print("".join(f"P {partition} {offset} {value.decode()}\n" for partition, offset, value in records), end="", flush=True)
            try:
                commit()
                uncommitted = False
            except refusal as error:
                say("E", repr(error))


def flattened(batches: dict) -> list[tuple[int, int, bytes]]:
    return [(m.partition, m.offset, m.value) for batch in batches.values() for m in batch]


def confluent(address, topic, group, settings):
    from confluent_kafka import Consumer, KafkaException
    # A group's members must agree on how they rebalance; the library's default is eager, as that of the others.
    consumer = Consumer({"bootstrap.servers": address, "group.id": group, "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, **settings})
    # The library hands out and takes partitions itself unless told otherwise; it does not tell the generation.
    consumer.subscribe([topic], on_assign=lambda c, ps: say("A", us(), -1, named(p.partition for p in ps)),
                       on_revoke=lambda c, ps: say("R", us(), named(p.partition for p in ps)),
                       on_lost=lambda c, ps: say("L", us(), named(p.partition for p in ps)))
    work(lambda: [(m.partition(), m.offset(), m.value()) for m in consumer.consume(50, 0.2) if m.error() is None],
         lambda: consumer.commit(asynchronous=False), KafkaException)
    consumer.close()


def kafka_python(address, topic, group, settings):
    from kafka import ConsumerRebalanceListener, KafkaConsumer
    from kafka.errors import KafkaError

    consumer = KafkaConsumer(bootstrap_servers=address, group_id=group, auto_offset_reset="earliest", enable_auto_commit=False,
                             max_poll_records=50, metadata_max_age_ms=1000, **{key.replace(".", "_"): int(value) for key, value in settings.items()})

    class Listener(ConsumerRebalanceListener):
        def on_partitions_assigned(self, assigned):
            say("A", us(), consumer._coordinator._generation.generation_id, named(p.partition for p in assigned))

        def on_partitions_revoked(self, revoked):
            say("R", us(), named(p.partition for p in revoked))

        def on_partitions_lost(self, lost):
            say("L", us(), named(p.partition for p in lost))

    consumer.subscribe([topic], listener=Listener())
    work(lambda: flattened(consumer.poll(timeout_ms=200)), consumer.commit, KafkaError)
    consumer.close()


def aiokafka(address, topic, group, settings):
    from aiokafka import AIOKafkaConsumer, ConsumerRebalanceListener
    from aiokafka.errors import KafkaError

    async def start():
        consumer = AIOKafkaConsumer(bootstrap_servers=address, group_id=group, auto_offset_reset="earliest", enable_auto_commit=False,
                                    **{key.replace(".", "_"): int(value) for key, value in settings.items()})

        class Listener(ConsumerRebalanceListener):
            async def on_partitions_assigned(self, assigned):
                say("A", us(), consumer._coordinator.generation, named(p.partition for p in assigned))

            async def on_partitions_revoked(self, revoked):
                say("R", us(), named(p.partition for p in revoked))

        await consumer.start()
        consumer.subscribe([topic], listener=Listener())
        return consumer

    # The library's heartbeats run while a call does, which is nearly always.
    with asyncio.Runner() as loop:
        consumer = loop.run(start())
        work(lambda: flattened(loop.run(consumer.getmany(timeout_ms=200, max_records=50))), lambda: loop.run(consumer.commit()), KafkaError)
        loop.run(consumer.stop())


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, end)
    library, address, topic, group, *pairs = sys.argv[1:]
    {"confluent": confluent, "kafka_python": kafka_python, "aiokafka": aiokafka}[library](
        address, topic, group, dict(pair.split("=", 1) for pair in pairs))
