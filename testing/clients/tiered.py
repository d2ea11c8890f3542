"""Nodes and topics with tiered storage, set up so that a sealed segment leaves the disk within a second."""
import contextlib
import pathlib
import struct
from collections.abc import Iterator

import raw
from buckets import BucketProxy, Directory, S3Bucket
from clusters import LONG_TIMEOUTS, Cluster, Node
from confluent_kafka import OFFSET_BEGINNING
from processes import wait_for
from traffic import STAMP, read_to_ends, send
from watched import Watched, series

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
    [(_, code, message)] = raw.create(address, [(topic, partitions, 1, list((TIERED | (configs or {})).items()))], timeout_ms=60_000)
    assert code == 0, message


def value(number: int) -> bytes:
    return b"%09d." % number * (RECORD_BYTES // 10)


def write(client: dict, topic: str, numbers: range, partition: int = 0, first_timestamp: int = STAMP) -> None:
    """One batch for each number, with timestamps 10 ms apart."""
    records = ({"value": value(it), "partition": partition, "timestamp": first_timestamp + 10 * it} for it in numbers)
    assert send({**client, "enable.idempotence": True, "batch.num.messages": 1}, topic, records) == []


def read(client: dict, topic: str, end: int, start: int = OFFSET_BEGINNING) -> list[int]:
    """The numbers of `write`'s records in partition 0. It fails at a damaged value, and where a consumer would reset its offset."""
    values = [it.value() for it in read_to_ends({**client, "auto.offset.reset": "error"}, topic, {0: end}, start=start)]
    assert all(it == value(int(it[:9])) for it in values)
    return [int(it[:9]) for it in values]


def fill(node: Watched, topic: str, count: int = 25, configs: dict[str, str] | None = None) -> None:
    """Creates a tiered topic, and waits until only its last, incomplete segment is on disk."""
    create(node.address, topic, configs)
    write(node.client, topic, range(count))
    await_offload(node.address, topic, count - count % SEGMENT_RECORDS)


def extents(bucket: Bucket, topic: str) -> list[int]:
    """The base offsets of the extents of partition 0, including those that no manifest lists."""
    return [int(key.rsplit("/", 1)[1][:20]) for key in bucket.keys(rf"/{topic}-[0-9a-f]{{32}}/0/.*\.extent$")]


def segments(data: pathlib.Path, topic: str) -> list[int]:
    """The base offsets of the segment files of partition 0 in this log directory."""
    return sorted(int(it.stem) for it in data.glob(f"{topic}-0/*.log"))


def metric(node: Watched | Node, name: str, **labels: str) -> float:
    """The sum of the series of `ringlog_remote_NAME`."""
    text = node.scrape("ringlog") if isinstance(node, Watched) else node.get("/metrics").text
    return sum(series(text, f"ringlog_remote_{name}", **labels))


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
