"""Transactional producers of every client, and what readers of both isolation levels get of them."""
import contextlib
import socket
import struct
import subprocess

import needs
import pytest
import raw
import servers
import transactors
from admin_calls import make_topic
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from kafka import KafkaProducer
from ours import ours, wait_for


@pytest.mark.parametrize("client", ["confluent", "kafka_python", "aiokafka", "kafkajs", "java"])
def test_every_third_is_aborted(broker, topic, client, request):
    count = request.config.getoption("--transactions")
    getattr(transactors, f"by_{client}")(broker.address, topic, count, [topic])
    transactors.check(broker.address, topic, count, [topic])


def begun(broker, name, **settings):
    producer = transactors.initialized({**broker.client, "linger.ms": 0, "log_level": 0, **settings}, name)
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
    slow = begun(broker, topic, **{"transaction.timeout.ms": 10_000})
    slow.list_topics(topic, 60)
    write(slow, topic, "slow")
    write(plain, topic, "behind")
    for isolation, end in [("read_committed", 1), ("read_uncommitted", 3)]:
        with Consumer({"bootstrap.servers": broker.address, "group.id": topic, "isolation.level": isolation}) as consumer:
            assert consumer.get_watermark_offsets(TopicPartition(topic, 0), 60) in [(0, end), (0, 4)]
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


@pytest.mark.ours
def test_the_log_names_a_transaction_that_nobody_ends():
    settings = {"transaction.max.timeout.ms": 1000, "producer.id.expiration.check.interval.ms": 200,
                "transaction.abort.timed.out.transaction.cleanup.interval.ms": 600_000}
    with servers.Ringlog(settings=settings) as broker, contextlib.ExitStack() as stack:
        make_topic(broker, "held", 1)
        # Not librdkafka, which would give the record no longer than the transaction.
        producer = KafkaProducer(bootstrap_servers=broker.address, transactional_id="slow", transaction_timeout_ms=1000)
        stack.callback(producer.close, 0)
        producer.init_transactions()
        producer.begin_transaction()
        producer.send("held", b"open").get(60)
        wait_for(lambda: "exceeded transaction.max.timeout.ms, and blocks read_committed consumers at offset 0" in broker.said())


@pytest.mark.ours
def test_a_full_disk_in_the_middle_holds_readers_until_there_is_room(sick_host, tmp_path, monkeypatch):
    # A broker that sees the disk fill up refuses producers in time, and has room left for the marker.
    (tmp_path / "thin").write_text("on")
    monkeypatch.setattr(servers.Ringlog, "environment", {"LD_PRELOAD": str(sick_host), "SICK_HOST": str(tmp_path)})
    disk = tmp_path / "disk"
    with needs.file_system(disk, "96M"), contextlib.ExitStack() as stack:
        (tmp_path / "data").symlink_to(disk)
        broker = stack.enter_context(servers.Ringlog(data=tmp_path / "data", settings={"transaction.state.log.num.partitions": 1}))
        make_topic(broker, "filled", 1)
        producer, plain = begun(broker, "filler"), Producer({"bootstrap.servers": broker.address, "retries": 0, "log_level": 0})
        write(producer, "filled", "aborted")
        write(plain, "filled", "behind")
        subprocess.run(["dd", "if=/dev/zero", f"of={disk}/ballast", "bs=64k", "conv=fsync"], capture_output=True, check=False)
        errors = []
        while not any(errors):
            assert len(errors) < 200, "the disk does not fill"
            plain.produce("filled", "x" * 500_000, on_delivery=lambda error, _: errors.append(error))
            plain.flush(60)
        assert errors[-1].code() == KafkaError.KAFKA_STORAGE_ERROR
        producer.abort_transaction(60)
        assert "PrepareAbort" in ours("transactions", "describe", "filler", "-b", broker.address).out.decode()

        (disk / "ballast").unlink()
        producer.begin_transaction()
        write(producer, "filled", "committed")
        producer.commit_transaction(60)
        assert [value for value in transactors.read(broker.address, "filled", partitions=1)[0] if len(value) < 100] == ["behind", "committed"]


@pytest.mark.ours
@pytest.mark.full
def test_100_000_ids_outlive_a_kill():
    def init_all(names):
        """Producer id and epoch of each. A thousand requests are under way at a time."""
        told = []
        with socket.create_connection(("127.0.0.1", broker.port), 60) as sock:
            for first in range(0, len(names), 1000):
                bodies = [struct.pack(">hhih", 22, 1, 7, -1) + raw.string(name) + struct.pack(">i", 60_000) for name in names[first:first + 1000]]
                sock.sendall(b"".join(struct.pack(">i", len(body)) + body for body in bodies))
                told += [answer[3:] for answer in struct.iter_unpack(">iiihqh", raw.receive(sock, 24 * len(bodies)))]
        assert {code for code, _, _ in told} == {0}
        return [(producer_id, epoch) for _, producer_id, epoch in told]

    with servers.Ringlog(settings={"transaction.state.log.num.partitions": 1}) as broker:
        names = [f"id-{n}" for n in range(100_000)]
        begun(broker, "first")
        before = init_all(names)
        assert len(set(before)) == len(names)
        broker.kill_and_restart()
        begun(broker, "first")
        assert init_all(names[::100]) == [(producer_id, epoch + 1) for producer_id, epoch in before[::100]]
        assert ours("transactions", "list", "-b", broker.address).out.decode().count("id-") == len(names)
