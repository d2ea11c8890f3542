"""What consumers cost one node of Ringlog and of Kafka: bytes read from disk, throughput, CPU and memory.

usage: .cache/venv/bin/python bench/hosts/reads.py [--io uring,posix] [--systems ringlog,kafka]

It needs `cargo xtask install`, `cargo build --release -p node -p bench`, and $TMPDIR on a disk. The broker has the first CPU, and the
load the last. Each log is one partition of 16 KB batches, and each fetch asks for 1 MiB.

1. A log of 32 MB is read again and again. Kafka first warms up until its rate is flat and its JIT compiler nearly idle.
2. One consumer reads a new log twice. Then four consumers replay it at once.
3. Four consumers replay another new log, which nothing has read before.
4. Ringlog's memory is read again after it has idled. It idles while the later systems run.
"""
import argparse
import contextlib
import os
import pathlib
import re
import time
from typing import NamedTuple

import rig
import systems

# isort: split
import clusters

CACHED_BYTES, FETCH_BYTES, CONSUMERS = 32_000_000, 1 << 20, 4
BROKER_CPU, LOAD_CPU = min(os.sched_getaffinity(0)), max(os.sched_getaffinity(0))


class Read(NamedTuple):
    mb_per_s: float
    cpu_s_per_gb: float
    disk_bytes_per_byte: float


def fill(nodes: clusters.Cluster, topic: str, size: int) -> None:
    systems.create_topic(nodes, topic, [[1]])
    rig.run_load("produce", nodes[1].address, systems.pinned([LOAD_CPU]), topic=topic, connections=16, depth=5, batch=16_000, record=1000,
                 warm_up=0, seconds=120, bytes_max=size)
    # Kafka's write-back would compete with the reads. Its pages stay cached.
    rig.run("sync", "--file-system", nodes[1].data)


def disk_bytes(nodes: clusters.Cluster) -> int:
    found = re.search(r"^read_bytes: (\d+)", pathlib.Path(f"/proc/{nodes[1].process.pid}/io").read_text(), re.MULTILINE)
    assert found
    return int(found[1])


def read(nodes: clusters.Cluster, topic: str, **options: object) -> Read:
    """Without a warm-up, so the broker's counters cover exactly the bytes that were fetched."""
    cpu, disk = systems.cpu_seconds(nodes), disk_bytes(nodes)
    result = rig.run_load("fetch", nodes[1].address, systems.pinned([LOAD_CPU]), topic=topic, max_bytes=FETCH_BYTES, warm_up=0, **options)
    cpu, disk = systems.cpu_seconds(nodes) - cpu, disk_bytes(nodes) - disk
    return Read(result["mb_per_s"], cpu / result["bytes"] * 1e9, disk / result["bytes"])


def warm_up(nodes: clusters.Cluster, seconds_max: int) -> bool:
    """Returns whether the JVM became warm. Small fetches get its code compiled sooner."""
    began = time.monotonic()
    rig.run_load("fetch", nodes[1].address, systems.pinned([LOAD_CPU]), topic="cached", connections=CONSUMERS, max_bytes=64_000, seconds=1,
                 warm_up_until_flat=True, jvm_pid=nodes[1].process.pid, warm_up_max=seconds_max)
    return time.monotonic() - began < seconds_max + 1


def measure(nodes: clusters.Cluster, args: argparse.Namespace) -> dict[str, str]:
    before = systems.memory_mb(nodes)
    fill(nodes, "cached", min(CACHED_BYTES, args.megabytes * 10**6))
    if isinstance(nodes[1], systems.Kafka) and not warm_up(nodes, args.warm_up_max):
        print(f"Kafka was still warming up after {args.warm_up_max} s.\n", flush=True)
    read(nodes, "cached", seconds=1)
    cached = read(nodes, "cached", seconds=args.seconds)

    once = {"once": True, "seconds": 120}
    fill(nodes, "first", args.megabytes * 10**6)
    first, second = read(nodes, "first", **once), read(nodes, "first", **once)
    repeated = read(nodes, "first", connections=CONSUMERS, **once)
    fill(nodes, "second", args.megabytes * 10**6)
    fresh = read(nodes, "second", connections=CONSUMERS, **once)

    cells = {f"Bytes from disk per byte, {name} pass over {args.megabytes} MB": f"{it.disk_bytes_per_byte:.2f}"
             for name, it in [("first", first), ("second", second)]}
    for name, it in [("Cached 1 MB fetches", cached), ("Four consumers replay a new log", fresh), ("Four consumers replay a log that was read", repeated)]:
        cells |= {f"{name}, MB/s": f"{it.mb_per_s:,.0f}", f"{name}, CPU s/GB": f"{it.cpu_s_per_gb:.2f}"}
    return cells | {"Resident memory before, MB": f"{before:,.0f}", "Resident memory at its peak, MB": f"{systems.memory_mb(nodes, 'VmHWM'):,.0f}"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, usage=argparse.SUPPRESS)
    parser.add_argument("--systems", default="ringlog,kafka", choices=["ringlog", "kafka", "ringlog,kafka"], metavar="ringlog,kafka")
    parser.add_argument("--io", default="uring", help="Ringlog's I/O drivers; each gets a column [default: uring]")
    parser.add_argument("--megabytes", type=int, default=500, help="the size of a replayed log [default: 500]")
    parser.add_argument("--seconds", type=int, default=4, help="the measured time of cached fetches [default: 4]")
    parser.add_argument("--warm-up-max", type=int, default=40, help="the limit of Kafka's warm-up, in seconds [default: 40]")
    parser.add_argument("--idle", type=int, default=60, help="the least time for which Ringlog idles, in seconds [default: 60]")
    args = parser.parse_args()
    drivers = args.io.split(",") if "ringlog" in args.systems else []
    rig.exit_after((len(drivers) + 1) * (120 + args.seconds + args.megabytes / 10) + args.warm_up_max + args.idle)

    columns, idling = {}, {}
    with contextlib.ExitStack() as stack:
        for driver in drivers:
            name, nodes = f"Ringlog, {driver}", stack.enter_context(systems.cluster("ringlog", [None], [BROKER_CPU], driver))
            columns[name] = measure(nodes, args)
            idling[name] = nodes, time.monotonic()
        if "kafka" in args.systems:
            with systems.cluster("kafka", [None], [BROKER_CPU]) as nodes:
                columns["Kafka"] = measure(nodes, args)

        for name, (nodes, since) in idling.items():
            time.sleep(max(0.0, since + args.idle - time.monotonic()))
            columns[name]["Resident memory after idling, MB"] = f"{systems.memory_mb(nodes):,.0f} ({time.monotonic() - since:.0f} s)"
    print(rig.table(columns))


if __name__ == "__main__":
    main()
