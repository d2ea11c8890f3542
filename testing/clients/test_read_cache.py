"""The read cache of a running broker. If this breaks, every replay reads the disk, the broker keeps memory that it no longer needs, or a
consumer that pauses receives the records of another topic."""
import pathlib
import re
import socket
import struct

import pytest
import raw
from admin_calls import delete_topic
from ours import wait_for
from traffic import read_topic, send
from watched import Watched, create, series

pytestmark = pytest.mark.ours

RECORDS, RECORD_BYTES, OWN_BYTES = 1400, 100_000, 32 << 20


def value(topic, number):
    return f"{topic}{number:09}".encode() * (RECORD_BYTES // 10)


def fill(broker, topic):
    create(broker.address, [topic], 1)
    assert send(broker.client, topic, ({"value": value(topic, number)} for number in range(RECORDS))) == []


def replay(broker, topic):
    matches = [message.value() == value(topic, number) for number, message in enumerate(read_topic(broker.client, topic, 1))]
    assert len(matches) == RECORDS and all(matches)


def cached_bytes(broker):
    return sum(series(broker.scrape(), "ringlog_read_cache_bytes"))


def resident_bytes(broker):
    return int(re.search(r"VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{broker.process.pid}/status").read_text())[1]) << 10


def request_records(broker, topic):
    """Sends a Fetch for 1 MiB from offset 100, and reads nothing."""
    host, port = broker.address.rsplit(":", 1)
    connection = socket.create_connection((host, int(port)), timeout=60)
    partitions = raw.array([struct.pack(">iqi", 0, 100, 1 << 20)])
    raw.send(connection, 1, 4, struct.pack(">iiiib", -1, 0, 1, 1 << 20, 0) + raw.array([raw.string(topic) + partitions]))
    return connection


@pytest.mark.parametrize("io", ["auto", "posix"])
def test_the_cache_grows_and_shrinks_without_touching_an_unread_response(io, monkeypatch):
    monkeypatch.setenv("RINGLOG_IO", io)
    with Watched() as broker:
        fill(broker, "a")
        replay(broker, "a")
        assert cached_bytes(broker) > 2 * OWN_BYTES

        # Even a buffer of small pages is spliced after this many sends.
        for _ in range(20):
            with request_records(broker, "a") as connection:
                expected = raw.response(connection).data
        assert len(expected) > 500_000

        with request_records(broker, "a") as stalled:
            stalled.recv(1, socket.MSG_PEEK)
            peak = resident_bytes(broker)
            delete_topic(broker.client, "a")
            wait_for(lambda: cached_bytes(broker) == 0 and resident_bytes(broker) < peak - OWN_BYTES)

            fill(broker, "b")
            replay(broker, "b")
            assert raw.response(stalled).data == expected


def test_a_limit_of_zero_leaves_the_cache_its_own_share():
    with Watched({"log.read.cache.max.bytes": 0}) as broker:
        fill(broker, "a")
        replay(broker, "a")
        assert 0 < cached_bytes(broker) <= OWN_BYTES


@pytest.mark.parametrize("on_write", [False, True])
def test_records_are_cached_before_their_first_replay_only_on_request(on_write):
    with Watched({"log.read.cache.on.write": str(on_write).lower()}) as broker:
        fill(broker, "a")
        assert cached_bytes(broker) > OWN_BYTES if on_write else cached_bytes(broker) == 0
        replay(broker, "a")
