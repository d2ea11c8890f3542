"""Nodes and topics with tiered storage, set up so that a sealed segment leaves the disk within a second."""
import contextlib
import pathlib
import struct
from collections.abc import Iterator

import raw
from buckets import BucketProxy, Directory, S3Bucket
from clusters import LONG_TIMEOUTS, Cluster, Node
from processes import wait_for
from traffic import STAMP, send
from watched import Watched

Bucket = Directory | S3Bucket | BucketProxy

SHORT_INTERVALS = {"log.retention.check.interval.ms": 200, "log.initial.task.delay.ms": 0, "remote.log.manager.task.interval.ms": 200}
#: A topic that keeps only its active segment on disk, and everything in the bucket.
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "1", "segment.bytes": str(1 << 20), "retention.ms": "-1",
          "file.delete.delay.ms": "200"}
RECORD_BYTES = 100_000
#: How many of `write`'s records fill a segment of `TIERED`.
SEGMENT_RECORDS = 10

#: The special timestamps of ListOffsets.
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD = range(-1, -7, -1)


def single_node(bucket: Bucket, settings: dict | None = None, data: pathlib.Path | None = None) -> Watched:
    """A running node, for a `with`."""
    return Watched(SHORT_INTERVALS | bucket.settings | (settings or {}), data=data)


@contextlib.contextmanager
def cluster(directory: pathlib.Path, bucket: Bucket, settings: dict | None = None, size: int = 3) -> Iterator[Cluster]:
    """Running nodes with ids from 1, each a broker and a voter."""
    nodes = [Node(directory, node_id) for node_id in range(1, size + 1)]
    with Cluster(nodes, LONG_TIMEOUTS | SHORT_INTERVALS | bucket.settings | (settings or {})) as running:
        yield running.start()


def create(address: str, topic: str, configs: dict[str, str] | None = None, partitions: int = 1) -> None:
    """A tiered topic with one replica."""
    assert raw.create(address, [(topic, partitions, 1, list((TIERED | (configs or {})).items()))], timeout_ms=60_000) == [(topic, 0, None)]


def value(number: int) -> bytes:
    return b"%09d." % number * (RECORD_BYTES // 10)


def write(client: dict, topic: str, numbers: range, partition: int = 0, first_timestamp: int = STAMP) -> None:
    """One batch for each number, with timestamps 10 ms apart."""
    records = ({"value": value(it), "partition": partition, "timestamp": first_timestamp + 10 * it} for it in numbers)
    assert send({**client, "enable.idempotence": True, "batch.num.messages": 1}, topic, records) == []


def list_offset(address: str, topic: str, timestamp: int, partition: int = 0) -> tuple[int, int, int, int]:
    """ListOffsets, version 11: the error code, the timestamp, the offset and the leader epoch."""
    asked = b"\2" + bytes([len(topic) + 1]) + topic.encode() + b"\2" + struct.pack(">iiq", partition, -1, timestamp) + b"\0\0"
    response = raw.ask(address, 2, 11, struct.pack(">ib", -1, 0) + asked + struct.pack(">i", 30_000) + b"\0", flexible=True)
    return struct.unpack(">hqqi", response.data[-25:-3])


def offset(address: str, topic: str, timestamp: int, partition: int = 0) -> int | None:
    """None if the broker responds with an error."""
    code, _, found, _ = list_offset(address, topic, timestamp, partition)
    return None if code else found


def await_offload(address: str, topic: str, local_start: int, partition: int = 0) -> None:
    """Waits until the leader at `address` has the offsets below `local_start` only in the bucket."""
    wait_for(lambda: (offset(address, topic, EARLIEST_LOCAL, partition) or 0) >= local_start, what=f"the offload of {topic} up to {local_start}")
