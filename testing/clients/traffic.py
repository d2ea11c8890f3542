"""Writes and reads the records that a test sets up or checks. `client` is the settings of a librdkafka client."""
import threading
import time
from collections.abc import Iterable, Iterator

import kafka
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from servers import Broker

# Recent, so that retention by time leaves the records alone.
STAMP = int(time.time() * 1000) - 60_000
#: For a consumer that starts at the earliest offsets, and commits only explicitly.
FROM_START = {"auto.offset.reset": "earliest", "enable.auto.commit": False}


def send(client: dict, topic: str, records: Iterable[dict]) -> list[KafkaError]:
    """Each record is the keywords of librdkafka's `produce`. Returns the errors of those that were not acknowledged."""
    producer, errors = Producer(client), []
    for record in records:
        producer.produce(topic, on_delivery=lambda error, _: error and errors.append(error), **record)
    assert producer.flush(60) == 0
    return errors


def fill(broker: Broker, topic: str, count: int = 30, partitions: int = 3) -> None:
    """Writes records a millisecond apart to the first partitions in turn."""
    records = [{"key": b"k", "value": b"v%d" % n, "timestamp": STAMP + n, "partition": n % partitions} for n in range(count)]
    assert send(broker.client, topic, records) == []


class Writer(threading.Thread):
    """Writes numbered records to the partitions in turn, from now until `finish`. `acked` has the acknowledged numbers."""

    def __init__(self, producer: Producer, topic: str, partitions: int, pause_s: float) -> None:
        super().__init__(daemon=True)
        self.producer, self.topic, self.partitions, self.pause_s = producer, topic, partitions, pause_s
        self.acked, self.running, self.count = set(), True, 0
        self.start()

    def run(self) -> None:
        while self.running:
            n = self.count
            self.producer.produce(self.topic, str(n), partition=n % self.partitions,
                                  on_delivery=lambda error, _, n=n: error is None and self.acked.add(n))
            self.count += 1
            self.producer.poll(0)
            time.sleep(self.pause_s)

    def finish(self, seconds: float = 60) -> None:
        self.running = False
        self.join()
        assert self.producer.flush(seconds) == 0, "records that were neither taken nor refused"


def subscribed(client: dict, group: str, topic: str, **settings: object) -> Consumer:
    """A member of the group, which joins as it is polled."""
    consumer = Consumer({**client, "group.id": group, **settings})
    consumer.subscribe([topic])
    return consumer


def read_to_ends(client: dict, topic: str, ends: dict[int, int], seconds: float = 60, start: int = OFFSET_BEGINNING) -> Iterator[Message]:
    """The records of these partitions as librdkafka reads them, until each has an EOF at or above its offset in `ends`."""
    defaults = {"group.id": "unused", "enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 20}
    ends = dict(ends)
    with Consumer(defaults | client) as consumer:
        consumer.assign([TopicPartition(topic, index, start) for index in ends])
        while ends:
            message = consumer.poll(seconds)
            assert message is not None, f"these partitions do not reach their latest offsets: {ends}"
            if not message.error():
                yield message
                continue

            # An EOF is only the high watermark of one replica, which lags on a follower and on a new leader.
            assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
            if message.offset() >= ends.get(message.partition(), 0):
                ends.pop(message.partition(), None)


def high_watermark(consumer: Consumer, partition: TopicPartition) -> int:
    """Waits for a leader that does not serve yet, as a fetch does. librdkafka leaves that retriable error to the caller here."""
    deadline = time.monotonic() + 60
    while True:
        try:
            return consumer.get_watermark_offsets(partition, 60)[1]
        except KafkaException as error:
            if error.args[0].code() != KafkaError.NOT_LEADER_FOR_PARTITION or time.monotonic() > deadline:
                raise
        time.sleep(0.05)


def read_topic(client: dict, topic: str, partitions: int) -> Iterator[Message]:
    """The records up to the current high watermarks. With read_committed, it waits for transactions that are open below them."""
    with Consumer({**client, "group.id": "unused", "isolation.level": "read_uncommitted"}) as watcher:
        ends = {index: high_watermark(watcher, TopicPartition(topic, index)) for index in range(partitions)}
    return read_to_ends(client, topic, ends)


def kafka_python_consumer(*topics: str, **settings: object) -> kafka.KafkaConsumer:
    """kafka-python forgets to fetch a topic's metadata if another Metadata request is in flight, until its next periodic refresh."""
    return kafka.KafkaConsumer(*topics, metadata_max_age_ms=1000, **settings)


def read_partition(address: str, topic: str, **settings: object) -> list:
    """The records of partition 0 up to its current end, as kafka-python reads them."""
    partition, records = kafka.TopicPartition(topic, 0), []
    with kafka_python_consumer(bootstrap_servers=address, enable_auto_commit=False, **settings) as consumer:
        consumer.assign([partition])
        end = consumer.end_offsets([partition])[partition]
        consumer.seek_to_beginning(partition)
        deadline = time.monotonic() + 60
        while consumer.position(partition) < end:
            assert time.monotonic() < deadline, f"{topic} is stuck at {consumer.position(partition)} of {end}"
            records += [record for batch in consumer.poll(500).values() for record in batch]
    return records


def read_count(address: str, topic: str, count: int, seconds: float = 90, **settings: object) -> list:
    """The topic's records as kafka-python reads them, until there are at least `count` or the time is up."""
    records, end = [], time.monotonic() + seconds
    with kafka_python_consumer(topic, bootstrap_servers=address, auto_offset_reset="earliest", **settings) as consumer:
        while len(records) < count and time.monotonic() < end:
            records += [record for batch in consumer.poll(300).values() for record in batch]
    return records
