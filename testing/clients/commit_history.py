"""Log directories with a past. Lag evaluation depends on commit times, which a client cannot choose; in a log they can be minutes apart."""
import base64
import pathlib
import struct
import time
import uuid

import raw
from kafka.record.default_records import DefaultRecordBatchBuilder

#: Minutes ago, the number of records that were produced just before, and the offset that was committed, if any.
Step = tuple[int, int, int | None]
#: Timestamp, key, value.
Record = tuple[int, bytes | None, bytes]


def write(data: pathlib.Path, histories: dict[str, list[Step]]) -> pathlib.Path:
    """Creates `data` in Kafka's format, with a group and a topic of one partition for each name."""
    now_ms, commits, segments = int(time.time() * 1000), [], {}
    for name, steps in histories.items():
        records = []
        for minutes_ago, produced, offset in steps:
            at_ms = now_ms - minutes_ago * 60_000
            records += [(at_ms - 1000, None, b"v")] * produced
            if offset is not None:
                # OffsetCommitKey 1 and OffsetCommitValue 3.
                key = struct.pack(">h", 1) + raw.string(name) * 2 + struct.pack(">i", 0)
                commits.append((at_ms, key, struct.pack(">hqihq", 3, offset, -1, 0, at_ms)))
        segments[name] = _batch(records)
    return log_directory(data, segments | {"__consumer_offsets": _batch(sorted(commits))})


def log_directory(data: pathlib.Path, segments: dict[str, bytes]) -> pathlib.Path:
    """Creates `data` in Kafka's format. Each topic has one partition with this segment."""
    for topic, segment in segments.items():
        directory = data / f"{topic}-0"
        topic_id = base64.urlsafe_b64encode(uuid.uuid5(uuid.NAMESPACE_OID, directory.name).bytes).decode().rstrip("=")
        directory.mkdir(parents=True)
        (directory / "partition.metadata").write_text(f"version: 0\ntopic_id: {topic_id}\n")
        (directory / f"{0:020}.log").write_bytes(segment)
    (data / "meta.properties").write_text("version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=1\n")
    return data


def _batch(records: list[Record]) -> bytes:
    batch = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    for offset, record in enumerate(records):
        batch.append(offset, *record, [])
    return batch.build()
