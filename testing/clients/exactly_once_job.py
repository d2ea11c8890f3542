"""An exactly-once job and its input, which run until they are killed: `exactly_once_job.py BOOTSTRAP copy|feed`.

`feed` writes numbers to the topic "in". `copy` writes each of them to all three partitions of "out", as the group "job".
"""
import itertools
import sys
import time

from confluent_kafka import OFFSET_STORED, Consumer, Producer, TopicPartition


def feed(client: dict) -> None:
    producer = Producer({**client, "enable.idempotence": True})
    for number in itertools.count():
        producer.produce("in", str(number), partition=0)
        producer.poll(0)
        time.sleep(0.02)


def copy(client: dict) -> None:
    producer = Producer({**client, "transactional.id": "job", "linger.ms": 0})
    producer.init_transactions(120)
    consumer = Consumer({**client, "group.id": "job", "enable.auto.commit": False, "auto.offset.reset": "earliest", "isolation.level": "read_committed"})
    consumer.assign([TopicPartition("in", 0, OFFSET_STORED)])
    while True:
        messages = [message for message in consumer.consume(20, 0.05) if not message.error()]
        if not messages:
            continue
        producer.begin_transaction()
        for message, partition in itertools.product(messages, range(3)):
            producer.produce("out", message.value(), partition=partition)
        producer.send_offsets_to_transaction([TopicPartition("in", 0, messages[-1].offset() + 1)], consumer.consumer_group_metadata(), 60)
        producer.commit_transaction(60)


if __name__ == "__main__":
    {"feed": feed, "copy": copy}[sys.argv[2]]({"bootstrap.servers": sys.argv[1], "log_level": 0, "reconnect.backoff.max.ms": 200})
