"""Transactional producers of every client, and what readers of both isolation levels get of them."""
import pytest
import transactors
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from ours import wait_for


@pytest.mark.parametrize("client", ["confluent", "kafka_python", "aiokafka", "kafkajs", "java"])
def test_every_third_is_aborted(broker, topic, client, request):
    count = request.config.getoption("--transactions")
    getattr(transactors, f"by_{client}")(broker.address, topic, count, [topic])
    transactors.check(broker.address, topic, count, [topic])


def begun(broker, name, **settings):
    producer = Producer({"bootstrap.servers": broker.address, "transactional.id": name, "linger.ms": 0, "log_level": 0, **settings})
    producer.init_transactions(60)
    producer.begin_transaction()
    return producer


def write(producer, topic, value):
    producer.produce(topic, value, partition=0)
    assert producer.flush(60) == 0


def test_a_twin_fences_the_first_for_good(broker, topic):
    first = begun(broker, topic)
    write(first, topic, "zombie")
    second = begun(broker, topic)
    write(second, topic, "twin")
    with pytest.raises((KafkaException, SystemError)) as raised:
        first.produce(topic, "late", partition=0)
        first.commit_transaction(60)
    assert "fenced" in str(raised.value.__cause__ or raised.value).lower()
    second.commit_transaction(60)
    assert transactors.read(broker.address, topic)[0] == ["twin"]


def test_a_producer_that_never_ends_holds_readers_until_its_timeout(broker, topic):
    plain = Producer({"bootstrap.servers": broker.address})
    write(plain, topic, "before")
    slow = begun(broker, topic, **{"transaction.timeout.ms": 4000})
    write(slow, topic, "slow")
    write(plain, topic, "behind")
    for isolation, end in [("read_committed", 1), ("read_uncommitted", 3)]:
        consumer = Consumer({"bootstrap.servers": broker.address, "group.id": topic, "isolation.level": isolation})
        assert consumer.get_watermark_offsets(TopicPartition(topic, 0), 60) in [(0, end), (0, 4)]
        consumer.close()
    assert transactors.read(broker.address, topic)[0] == ["before", "behind"]
    with pytest.raises(KafkaException) as raised:
        slow.commit_transaction(60)
    assert raised.value.args[0].code() == KafkaError._FENCED


def test_transactions_that_lie_between_each_other(broker, topic):
    """Two producers and one without transactions in every order of their ends, some without a record."""
    plain, producers, expected = Producer({"bootstrap.servers": broker.address}), [begun(broker, f"{topic}-{n}") for n in range(2)], []
    for pattern in range(16):
        commits, is_crossed, is_empty = [pattern & 1, pattern & 2], pattern & 4, pattern & 8
        for turn, at in enumerate([0, None, 1, 0][: 2 if is_empty else 4]):
            write(plain if at is None else producers[at], topic, f"{pattern} {turn}")
            expected += [f"{pattern} {turn}"] if at is None or commits[at] else []
        for at in [1, 0] if is_crossed else [0, 1]:
            (producers[at].commit_transaction if commits[at] else producers[at].abort_transaction)(60)
            producers[at].begin_transaction()
    wait_for(lambda: transactors.read(broker.address, topic)[0] == expected)
