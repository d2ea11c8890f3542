"""Every client produces with every codec, every client reads it back: keys, values, nulls, headers, timestamps, big records."""
import pytest

import servers
from adapters import ALL, BY_NAME, CODECS, Record
from admin_calls import make_topic
from traffic import STAMP


def corpus(adapter, big):
    """Records that the adapter can express; the differences are the client's own limits, not the broker's."""
    rows = [
        Record(b"k1", b"v1", [("h", b"1")], STAMP + 1),
        Record(b"k2", b"two words", [("a", b"x"), ("a", b"y"), ("b", b"z")], STAMP + 2),
        Record(None, b"no key", [], STAMP + 3),
        Record(b"tombstone", None, [], STAMP + 4),
        Record(b"k1", b"again", [], STAMP + 5),
    ]
    if big:
        rows.append(Record(b"big", bytes(97 + i % 23 for i in range(1000 * 1000)), [], STAMP + 6))
    return rows


def comparable(adapter, records):
    # kcat and the console producer cannot set timestamps.
    with_time = adapter.name not in ("kcat", "java-console")
    return sorted(((r.key, r.value, tuple(r.headers), r.timestamp if with_time else 0) for r in records), key=repr)


@pytest.fixture(scope="module")
def behind_gateway():
    with servers.Ringlog(["--override", "group.initial.rebalance.delay.ms=0"], transport="quic") as server:
        yield server


def round_trip(broker, topic, client, codec):
    """The client reads its own records, and librdkafka's in every codec."""
    make_topic(broker, topic, 3)
    sent = corpus(client, big=client.name not in ("kcat", "java-console"))
    client.produce(broker.address, topic, sent, codec)
    for other in CODECS:
        sent.append(Record(b"codec", other.encode() * 100))
        BY_NAME["confluent-kafka"].produce(broker.address, topic, sent[-1:], other)
    assert comparable(client, client.consume(broker.address, topic, len(sent))) == comparable(client, sent)


@pytest.mark.parametrize("client, codec", list(zip(BY_NAME, [*CODECS, "zstd"], strict=True)))
def test_a_round_trip(broker, topic_name, client, codec):
    round_trip(broker, topic_name, BY_NAME[client], codec)


@pytest.mark.ours
@pytest.mark.parametrize("client", BY_NAME)
def test_a_round_trip_through_the_quic_gateway(behind_gateway, topic_name, client):
    round_trip(behind_gateway, topic_name, BY_NAME[client], "lz4")


@pytest.mark.parametrize("codec", CODECS)
@pytest.mark.parametrize("producer", ALL, ids=lambda a: a.name)
@pytest.mark.full
def test_what_one_client_writes_every_client_reads(broker, topic, producer, codec):
    sent = corpus(producer, big=producer.name not in ("kcat", "java-console"))
    producer.produce(broker.address, topic, sent, codec)
    # The JVM and node take a second to start: they read the first and the last codec, the quick clients read all.
    # Java also reads every codec from librdkafka.
    readers = [a for a in ALL if a.name != "java-console" or codec in ("none", "zstd") or producer.name == "confluent-kafka"]
    for reader in readers:
        got = reader.consume(broker.address, topic, len(sent))
        expected = comparable(producer, sent)
        assert comparable(producer, got) == expected, f"{producer.name} -> {reader.name}"


@pytest.mark.full
def test_a_key_goes_where_kafkas_client_sends_it(broker, topic_name):
    make_topic(broker, topic_name, 8)
    keys = [f"key-{i}".encode() for i in range(40)]
    places = {}
    for adapter in ALL:
        adapter.produce(broker.address, topic_name, [Record(k, adapter.name.encode(), [], STAMP) for k in keys[:40 if adapter.name != "kcat" else 5]], "none")
    for r in BY_NAME["kafka-python"].consume(broker.address, topic_name, 40 * (len(ALL) - 1) + 5):
        places.setdefault(r.key, set()).add(r.partition)
    assert sorted(places) == sorted(keys)
    assert all(len(p) == 1 for p in places.values()), places


@pytest.mark.parametrize("reader", [a for a in ALL if a.name not in ("java-console", "kafkajs", "kcat")], ids=lambda a: a.name)
def test_a_fetch_that_returns_nothing(broker, topic, reader):
    assert reader.consume(broker.address, topic, 1, seconds=1) == []
