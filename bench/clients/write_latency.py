"""The median latency of acks=all on a slow volume, in units of one device write.

usage: .cache/venv/bin/python bench/clients/write_latency.py DIRECTORY [--io DRIVER] [--seconds N]
       sudo .cache/venv/bin/python bench/clients/write_latency.py --write-ms 20 [--file-system ext4]

DIRECTORY must be on a volume whose writes take a millisecond or more; `--write-ms` creates one (bench/hosts/slow_volume.py).
With tens of milliseconds, scheduling does not matter.
Needs `cargo build --release -p node`. Each load has its own one-shard broker, one partition and one connection.
"""
import argparse
import contextlib
import pathlib
import queue
import socket
import statistics
import struct
import sys
import threading
import time
from collections.abc import Iterator
from typing import NamedTuple

import instructions

sys.path[:0] = [str(instructions.ROOT / "testing" / "clients"), str(instructions.ROOT / "bench" / "hosts")]
import raw  # noqa: E402
import rig  # noqa: E402
import slow_volume  # noqa: E402

RECORD_BYTES = 110
#: The journal is created after 200 flushes, which take up to three writes each.
WARM_UP_WRITES = 800


class Load(NamedTuple):
    name: str
    batch_bytes: int
    in_flight: int
    #: Sends at this rate, instead of after each response.
    batches_per_write: float | None = None


LOADS = [
    Load("one 1 KB batch at a time", 1_000, 1),
    Load("one 60 KB batch at a time", 60_000, 1),
    Load("1.7 batches of 1 KB per write", 1_000, 100, 1.7),
    Load("five 16 KB batches in flight", 16_000, 5),
    Load("one 70 KB batch at a time", 70_000, 1),
]


@contextlib.contextmanager
def broker(options: argparse.Namespace) -> Iterator[str]:
    """Yields the address of a broker that has the topic."""
    with rig.directory(options.directory) as data, rig.broker(data, "--shards", 1, binary=options.ringlog, io=options.io) as started:
        instructions.run(options.ringlog, "topics", "create", instructions.TOPIC, "-b", started.address)
        yield started.address


def latencies(address: str, load: Load, write_seconds: float, seconds: float) -> list[float]:
    records = instructions.batch(producer_id=-1, sequence=-1, count=load.batch_bytes // RECORD_BYTES)
    frame = instructions.produce_frame(instructions.find_topic_id(address), 1, records)
    window, deadline = threading.Semaphore(load.in_flight), time.monotonic() + seconds
    sent_at: queue.SimpleQueue[float | None] = queue.SimpleQueue()

    def send(connection: socket.socket) -> None:
        due = time.monotonic()
        while window.acquire() and time.monotonic() < deadline:
            if load.batches_per_write:
                due += write_seconds / load.batches_per_write
                time.sleep(max(0.0, due - time.monotonic()))
            sent_at.put(time.monotonic())
            connection.sendall(frame)
        sent_at.put(None)

    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), 60) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        threading.Thread(target=send, args=[connection], daemon=True).start()
        result = []
        while (began := sent_at.get(timeout=60)) is not None:
            code, = struct.unpack_from(">h", raw.response(connection).data, instructions.FIRST_ERROR_CODE + 1)
            assert code == 0, f"Produce failed with error {code}"
            result.append(time.monotonic() - began)
            window.release()
    return result


def measure(options: argparse.Namespace) -> None:
    write_seconds = slow_volume.write_seconds(options.directory)
    print(f"one device write takes {write_seconds * 1000:.2f} ms")
    for load in LOADS:
        with broker(options) as address:
            latencies(address, load, write_seconds, max(1, WARM_UP_WRITES * write_seconds))
            measured = latencies(address, load, write_seconds, options.seconds)
        megabytes_per_s = len(measured) * load.batch_bytes / options.seconds / 1e6
        print(f"{load.name:<32}{statistics.median(measured) / write_seconds:5.2f} writes {megabytes_per_s:6.1f} MB/s", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, usage=argparse.SUPPRESS)
    volume = parser.add_mutually_exclusive_group(required=True)
    volume.add_argument("directory", nargs="?", type=pathlib.Path, help="on the volume to measure")
    volume.add_argument("--write-ms", type=float, help="measures a temporary volume with this delay per write")
    parser.add_argument("--file-system", choices=slow_volume.MKFS_OPTIONS, default="xfs", help="of the temporary volume")
    parser.add_argument("--ringlog", type=pathlib.Path, default=rig.RINGLOG, help="the broker to measure")
    parser.add_argument("--io", default="uring", help="the broker's I/O driver")
    parser.add_argument("--seconds", type=float, default=5, help="the measured time of each load")
    options = parser.parse_args()

    rig.exit_after(3600 + len(LOADS) * options.seconds)
    with contextlib.ExitStack() as stack:
        options.directory = options.directory or stack.enter_context(slow_volume.mounted(options.write_ms, options.file_system))
        measure(options)


if __name__ == "__main__":
    main()
