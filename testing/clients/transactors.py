"""The same transactions by each client: number n writes "ID n" to three partitions and commits the offset n for the group ID, and every
third is aborted. Java speaks the second protocol where the broker has it, the others the first."""
import asyncio
import collections

import aiokafka
import kafka
import needs
import servers
from admin_calls import committed_offset
from confluent_kafka import Consumer, Producer, TopicPartition
from traffic import read_topic


def initialized(client: dict, transactional_id: str, seconds: float = 60) -> Producer:
    """A transactional producer of librdkafka that has fenced its predecessors."""
    producer = Producer({**client, "transactional.id": transactional_id})
    producer.init_transactions(seconds)
    return producer


def begin(producer: Producer, topic: str, value: str | bytes, **record: object) -> Producer:
    """Begins a transaction, and leaves it open with one record in the log."""
    producer.begin_transaction()
    producer.produce(topic, value, **record)
    assert producer.flush(60) == 0
    return producer


def by_confluent(address, topic, count, ids):
    for name in ids:
        producer = initialized({"bootstrap.servers": address, "linger.ms": 0}, name)
        group = Consumer({"bootstrap.servers": address, "group.id": name})
        for n in range(count):
            producer.begin_transaction()
            for partition in range(3):
                producer.produce(topic, f"{name} {n}", partition=partition)
            producer.send_offsets_to_transaction([TopicPartition(topic, 0, n)], group.consumer_group_metadata(), 60)
            assert producer.flush(60) == 0
            (producer.abort_transaction if n % 3 == 2 else producer.commit_transaction)(60)
        group.close()


def by_kafka_python(address, topic, count, ids):
    for name in ids:
        producer = kafka.KafkaProducer(bootstrap_servers=address, transactional_id=name)
        producer.init_transactions()
        for n in range(count):
            producer.begin_transaction()
            for partition in range(3):
                producer.send(topic, f"{name} {n}".encode(), partition=partition)
            producer.send_offsets_to_transaction({kafka.TopicPartition(topic, 0): kafka.OffsetAndMetadata(n, "", -1)}, name)
            producer.flush(60)
            (producer.abort_transaction if n % 3 == 2 else producer.commit_transaction)()
        producer.close()


def by_aiokafka(address, topic, count, ids):
    async def transact(name):
        async with aiokafka.AIOKafkaProducer(bootstrap_servers=address, transactional_id=name) as producer:
            for n in range(count):
                await producer.begin_transaction()
                for partition in range(3):
                    await producer.send(topic, f"{name} {n}".encode(), partition=partition)
                await producer.send_offsets_to_transaction({aiokafka.TopicPartition(topic, 0): n}, name)
                await producer.flush()
                await (producer.abort_transaction() if n % 3 == 2 else producer.commit_transaction())
    for name in ids:
        asyncio.run(asyncio.wait_for(transact(name), 180))


def by_kafkajs(address, topic, count, ids):
    servers.run([*needs.node(), servers.HERE / "kafkajs_client.js", "transact", address, topic, str(count), *ids], timeout=180)


def by_java(address, topic, count, ids):
    servers.run(servers.java_program("Transactions", address, topic, count, *ids), timeout=180)


def read(address, topic, isolation="read_committed", partitions=3):
    """The values of each partition, once no transaction is open there."""
    settings = {"bootstrap.servers": address, "isolation.level": isolation, "log_level": 0}
    values = {index: [] for index in range(partitions)}
    for message in read_topic(settings, topic, partitions):
        values[message.partition()].append(message.value().decode())
    return values


def check(address, topic, count, ids):
    """Exactly what those transactions committed is there."""
    committed = [n for n in range(count) if n % 3 != 2]
    for isolation, numbers in [("read_committed", committed), ("read_uncommitted", list(range(count)))]:
        for index, values in read(address, topic, isolation).items():
            found = collections.defaultdict(list)
            for name, n in map(str.split, values):
                found[name].append(int(n))
            assert found == dict.fromkeys(ids, numbers), f"{isolation} of partition {index}: {dict(found)}"
    for name in ids:
        offset = committed_offset({"bootstrap.servers": address, "log_level": 0}, name, topic)
        assert offset == committed[-1], f"{name} is at {offset}"
