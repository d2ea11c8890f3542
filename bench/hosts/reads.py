"""What consumers cost one node of Ringlog and of Kafka: bytes read from disk, throughput, CPU and memory.

usage: .cache/venv/bin/python bench/hosts/reads.py [--io uring,posix] [--systems ringlog,kafka]

It needs fio, `cargo xtask install`, `cargo build --release -p node -p bench`, and $TMPDIR on a disk. The broker has the first CPU, and the
load the last. Each log is one partition of 16 KB batches, and each fetch asks for 1 MiB.

All systems run side by side and take turns, so that a change in the host's speed hits them alike. A figure is the median of the rounds.
Ringlog runs with each driver, and once more with `log.read.cache.on.write`.

1. Kafka warms up until its rate is flat and its JIT compiler nearly idle.
2. In each round, a log of 32 MB is read again and again. Then four consumers replay a new log at once, and do so a second time.
   If that has not read the disk, fio then does, which bounds a first replay from disk. A repeated read may hit a hypervisor's cache.
3. One consumer reads another new log twice.
4. Ringlog's memory is read again after it has idled.
"""
import argparse
import collections
import contextlib
import json
import os
import pathlib
import re
import statistics
import time
from typing import NamedTuple

import rig
import systems

# isort: split
import clusters

CACHED_BYTES, FETCH_BYTES, CONSUMERS = 32_000_000, 1 << 20, 4
ONCE = {"once": True, "seconds": 120}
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


def fio_mb_per_s(nodes: clusters.Cluster, topic: str, size: int) -> float:
    segment = min(nodes[1].data.glob(f"{topic}-0/*.log"))
    options = f"--name=replay --readonly --rw=read --direct=1 --ioengine=libaio --bs=1M --iodepth=4 --size={size} --output-format=json"
    report = json.loads(rig.run(*systems.pinned([BROKER_CPU]), "fio", f"--filename={segment}", *options.split()))
    return report["jobs"][0]["read"]["bw_bytes"] / 1e6


def warm_up(nodes: clusters.Cluster, seconds_max: int) -> bool:
    """Returns whether the JVM became warm. Small fetches get its code compiled sooner."""
    began = time.monotonic()
    rig.run_load("fetch", nodes[1].address, systems.pinned([LOAD_CPU]), topic="cached", connections=CONSUMERS, max_bytes=64_000, seconds=1,
                 warm_up_until_flat=True, jvm_pid=nodes[1].process.pid, warm_up_max=seconds_max)
    return time.monotonic() - began < seconds_max + 1


def measure_round(nodes: clusters.Cluster, number: int, args: argparse.Namespace) -> dict[str, Read]:
    read(nodes, "cached", seconds=1)
    cached, topic = read(nodes, "cached", seconds=args.seconds), f"replay-{number}"
    fill(nodes, topic, args.megabytes * 10**6)
    fresh, repeated = (read(nodes, topic, connections=CONSUMERS, **ONCE) for _ in range(2))
    return {"Cached 1 MB fetches": cached, "Four consumers replay a new log": fresh, "Four consumers replay it again": repeated}


def measure_passes(nodes: clusters.Cluster, megabytes: int) -> dict[str, str]:
    fill(nodes, "passes", megabytes * 10**6)
    return {f"Bytes from disk per byte, {name} pass over {megabytes} MB": f"{read(nodes, 'passes', **ONCE).disk_bytes_per_byte:.2f}"
            for name in ("first", "second")}


def summarize(rounds: list[dict[str, Read]]) -> dict[str, str]:
    cells = {}
    for name in rounds[0]:
        rates, costs = [it[name].mb_per_s for it in rounds], [it[name].cpu_s_per_gb for it in rounds]
        cells[f"{name}, MB/s"] = f"{statistics.median(rates):,.0f} ({min(rates):,.0f} to {max(rates):,.0f})"
        cells[f"{name}, CPU s/GB"] = f"{statistics.median(costs):.2f}"
    return cells


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, usage=argparse.SUPPRESS)
    parser.add_argument("--systems", default="ringlog,kafka", choices=["ringlog", "kafka", "ringlog,kafka"], metavar="ringlog,kafka")
    parser.add_argument("--io", default="uring", help="Ringlog's I/O drivers; each gets a column [default: uring]")
    parser.add_argument("--megabytes", type=int, default=500, help="the size of a replayed log [default: 500]")
    parser.add_argument("--rounds", type=int, default=3, help="[default: 3]")
    parser.add_argument("--seconds", type=int, default=3, help="the measured time of cached fetches [default: 3]")
    parser.add_argument("--warm-up-max", type=int, default=180, help="the limit of Kafka's warm-up, in seconds [default: 180]")
    parser.add_argument("--idle", type=int, default=60, help="the least time for which Ringlog idles, in seconds [default: 60]")
    args = parser.parse_args()
    drivers = args.io.split(",") if "ringlog" in args.systems else []
    wanted = {f"Ringlog, {driver}": ("ringlog", driver, {}) for driver in drivers}
    wanted |= {f"Ringlog, {driver}, cache on write": ("ringlog", driver, {"log.read.cache.on.write": "true"}) for driver in drivers[:1]}
    wanted |= {"Kafka": ("kafka", "auto", {})} if "kafka" in args.systems else {}
    rig.exit_after(len(wanted) * (args.rounds + 1) * (60 + args.seconds + args.megabytes / 10) + args.warm_up_max + args.idle)

    with contextlib.ExitStack() as stack:
        running = {name: stack.enter_context(systems.cluster(system, [None], [BROKER_CPU], io, settings))
                   for name, (system, io, settings) in wanted.items()}
        before = {name: systems.memory_mb(nodes) for name, nodes in running.items()}
        for nodes in running.values():
            fill(nodes, "cached", min(CACHED_BYTES, args.megabytes * 10**6))
        if "Kafka" in running and not warm_up(running["Kafka"], args.warm_up_max):
            print(f"Kafka was still warming up after {args.warm_up_max} s.\n", flush=True)

        rounds, fio = collections.defaultdict(list), collections.defaultdict(list)
        for number in range(args.rounds):
            for name in list(running)[::-1 if number % 2 else 1]:
                rounds[name].append(measure_round(running[name], number, args))
                if all(it.disk_bytes_per_byte < 0.05 for it in rounds[name][-1].values()):
                    fio[name].append(fio_mb_per_s(running[name], f"replay-{number}", min(args.megabytes, 900) * 10**6))
        columns = {name: measure_passes(nodes, args.megabytes) | summarize(rounds[name]) for name, nodes in running.items()}

        time.sleep(args.idle if drivers else 0)
        for name, nodes in running.items():
            columns[name] |= {"fio reads the same segment, MB/s": f"{statistics.median(fio[name]):,.0f}" if fio[name] else "–",
                              "Resident memory before, MB": f"{before[name]:,.0f}",
                              "Resident memory at its peak, MB": f"{systems.memory_mb(nodes, 'VmHWM'):,.0f}",
                              f"Resident memory after idling for {args.idle} s, MB": f"{systems.memory_mb(nodes):,.0f}"}
    print(rig.table(columns))


if __name__ == "__main__":
    main()
