"""The same transactions by each client: number n writes "ID n" to three partitions and commits the offset n for the group ID, and every
third is aborted. Java speaks the second protocol where the broker has it, the others the first."""
import asyncio
import collections
import tempfile

import needs
import servers
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition


def by_confluent(address, topic, count, ids):
    for name in ids:
        producer = Producer({"bootstrap.servers": address, "transactional.id": name, "linger.ms": 0})
        group = Consumer({"bootstrap.servers": address, "group.id": name})
        producer.init_transactions(60)
        for n in range(count):
            producer.begin_transaction()
            for partition in range(3):
                producer.produce(topic, f"{name} {n}", partition=partition)
            producer.send_offsets_to_transaction([TopicPartition(topic, 0, n)], group.consumer_group_metadata(), 60)
            assert producer.flush(60) == 0
            (producer.abort_transaction if n % 3 == 2 else producer.commit_transaction)(60)
        group.close()


def by_kafka_python(address, topic, count, ids):
    import kafka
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
    import aiokafka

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
    with tempfile.TemporaryDirectory() as folder:
        servers.run(servers.java_command("Transactions", address, topic, count, *ids, classes=[servers.compiled(folder, "Transactions")]), timeout=180)


def read(address, topic, isolation="read_committed", partitions=3):
    """The values of each partition, once no transaction is open there."""
    consumer = Consumer({"bootstrap.servers": address, "group.id": "unused", "isolation.level": isolation, "enable.partition.eof": True,
                         "enable.auto.commit": False, "fetch.wait.max.ms": 20, "log_level": 0})
    watcher = Consumer({"bootstrap.servers": address, "group.id": "unused", "isolation.level": "read_uncommitted", "log_level": 0})
    ends = {index: watcher.get_watermark_offsets(TopicPartition(topic, index), 60)[1] for index in range(partitions)}
    watcher.close()
    consumer.assign([TopicPartition(topic, index, -2) for index in ends])
    values = {index: [] for index in ends}
    while ends:
        message = consumer.poll(60)
        assert message is not None, f"a transaction hangs in {ends}"
        if not message.error():
            values[message.partition()].append(message.value().decode())
            continue
        assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
        if message.offset() >= ends.get(message.partition(), 0):
            ends.pop(message.partition(), None)
    consumer.close()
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
        group = Consumer({"bootstrap.servers": address, "group.id": name, "log_level": 0})
        offset = group.committed([TopicPartition(topic, 0)], 60)[0].offset
        group.close()
        assert offset == committed[-1], f"{name} is at {offset}"
