"""The time from the start of the unpacked image to its first acknowledged record, and the image's compressed size.

usage: .cache/venv/bin/python bench/clients/image_start.py

Run it as root on an idle machine, after `cargo xtask release` (or with $RINGLOG_ARTIFACTS). Each start has a new, empty volume below
$TMPDIR, and the clock runs from before the pid namespace is created. It exits 1 if a limit is missed.
"""
import contextlib
import io
import os
import pathlib
import statistics
import sys
import tempfile
import time

from kafka.record.default_records import DefaultRecordBatchBuilder

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "testing" / "clients"))
import raw  # noqa: E402
from containers import Container, Host  # noqa: E402
from processes import wait_for  # noqa: E402

STARTS = 11
START_MS_MAX = 1000
SIZE_MB_MAX = 60
METADATA = 3


def is_acknowledged(batch: bytes) -> bool:
    """One attempt of a producer without backoff: Metadata, which creates the topic, and Produce with acks=all."""
    with contextlib.suppress(ConnectionError):
        raw.ask("127.0.0.1:9092", METADATA, 1, raw.array([raw.string("first")]))
        return raw.produce("127.0.0.1:9092", "first", batch).take("h") == 0
    return False


def first_record_ms(container: Container, batch: bytes) -> float:
    os.sync()
    start = time.monotonic()
    container.start()
    container.call(lambda: wait_for(lambda: is_acknowledged(batch), every=0.001))
    elapsed = time.monotonic() - start
    container.stop()
    return 1000 * elapsed


def main() -> int:
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    builder.append(0, int(1000 * time.time()), None, b"hello", [])
    batch = bytes(builder.build())

    # `Host` prints the containers' logs when it closes.
    with tempfile.TemporaryDirectory() as directory, contextlib.redirect_stdout(io.StringIO()), Host(pathlib.Path(directory)) as host:
        times = [first_record_ms(Container(host, f"ringlog-{n}", {}, {}), batch) for n in range(STARTS)]

    median, size_mb = statistics.median(times), host.image.compressed_size / 1e6
    print(f"start to first acknowledged record: median {median:.0f} ms of {STARTS} starts, {min(times):.0f} to {max(times):.0f} (limit {START_MS_MAX})")
    print(f"compressed size: {size_mb:.1f} MB (limit {SIZE_MB_MAX})")
    return int(median > START_MS_MAX or size_mb > SIZE_MB_MAX)


if __name__ == "__main__":
    sys.exit(main())
