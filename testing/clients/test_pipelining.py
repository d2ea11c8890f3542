"""Pipelined requests see the log in request order. If this breaks, consumers compute a negative lag and Kafka Streams stalls."""
import socket
import struct

import pytest
from confluent_kafka import Consumer, TopicPartition

import raw
from clusters import Cluster, Node

pytestmark = pytest.mark.ours

FETCH, LIST_OFFSETS = 1, 2
CONSUMER, LATEST = -1, -1


def partition_0(fields):
    return raw.array([raw.string("t") + raw.array([struct.pack(">i", 0) + fields])])


def skip_to_offsets(reader):
    """Reads the throttle time and the header of the only partition, which must have no error."""
    reader.take("i")
    assert (reader.take("i"), reader.string(), reader.take("i"), reader.take("i"), reader.take("h")) == (1, "t", 1, 0, 0)
    return reader


def test_list_offsets_is_not_older_than_the_fetch_before_it(tmp_path):
    with Cluster([Node(tmp_path, 1)], {"min.insync.replicas": 1}) as cluster:
        cluster.start().create("t", 1, 1)
        assert cluster.write("t", [b"first"]) == []

        with socket.create_connection(("127.0.0.1", cluster[1].port), 60) as sock:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            long_poll = struct.pack(">iiiib", CONSUMER, 60_000, 1, 1 << 20, 0)
            raw.send(sock, FETCH, 4, long_poll + partition_0(struct.pack(">qi", 1, 1 << 20)))
            raw.send(sock, LIST_OFFSETS, 2, struct.pack(">ib", CONSUMER, 0) + partition_0(struct.pack(">q", LATEST)))
            assert cluster.write("t", [b"second"]) == []

            assert skip_to_offsets(raw.response(sock)).take("q") == 2
            listed = skip_to_offsets(raw.response(sock))
            assert (listed.take("q"), listed.take("q")) == (-1, 2)


def test_a_consumer_reads_its_own_asynchronous_commit(tmp_path):
    with Cluster([Node(tmp_path, 1)], {"min.insync.replicas": 1, "offsets.topic.replication.factor": 1}) as cluster:
        cluster.start().create("t", 1, 1)
        with Consumer({**cluster.client, "group.id": "g"}) as consumer:
            # Waits for the coordinator, so that no later request is retried out of order.
            consumer.committed([TopicPartition("t", 0)], 60)
            consumer.commit(offsets=[TopicPartition("t", 0, 0)], asynchronous=False)

            for offset in range(1, 11):
                consumer.commit(offsets=[TopicPartition("t", 0, offset)], asynchronous=True)
                assert consumer.committed([TopicPartition("t", 0)], 60)[0].offset == offset
