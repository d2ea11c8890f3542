"""What more shards cost: CPU and operations per 100-byte Produce request, threads under load, and idle memory.

usage: .cache/venv/bin/python bench/hosts/shards.py [--shards 1,2,16,64,128]

It needs root for perf, two cores, and `cargo build --release -p node -p bench`. All shards run on one core and the load on another, so
the figures are costs and counts, not parallel speed-up. It exits 1 if a limit is missed.
"""
import argparse
import pathlib
import sys
import time

import rig

# With an even number of connections, either all of their partitions or none would be on their own shard.
PARTITIONS, CONNECTIONS, DEPTH = 252, 63, 16
WARM_UP_SECONDS = 8
CPU_RATIO_MAX, THREADS_MAX = 1.3, 100


def system_calls_per_s(broker: rig.Broker, seconds: float) -> float:
    with rig.directory() as home:
        rig.run("perf", "stat", "-x,", "-e", "raw_syscalls:sys_enter", "-p", broker.process.pid, "-o", home / "out", "sleep", seconds)
        return float((home / "out").read_text().splitlines()[-1].split(",")[0]) / seconds


def device_writes(path: pathlib.Path) -> int:
    return int(pathlib.Path(f"/sys/dev/block/{rig.DiskCap.device(path)}/stat").read_text().split()[4])


def measure(shards: int, driver: str, seconds: int) -> dict[str, float]:
    with rig.directory() as home, rig.broker(home / "data", "--shards", shards, io=driver, prefix=["taskset", "-c", "0"]) as broker:
        time.sleep(0.5)
        idle_mib = broker.status("VmRSS") / 1024
        broker.create_topic(PARTITIONS)

        load = {"partitions": PARTITIONS, "connections": CONNECTIONS, "depth": DEPTH, "batch": 1, "record": 100}
        # The warm-up lasts until the logs reuse their memory: fresh pages cost more than crossing shards does.
        with broker.producing(["taskset", "-c", "1"], **load, warm_up=WARM_UP_SECONDS, seconds=seconds + 2) as result:
            began, cpu_before, writes_before, threads = time.monotonic(), broker.cpu_seconds(), device_writes(home), 0
            for _ in range(10 * seconds):
                threads = max(threads, broker.status("Threads"))
                time.sleep(0.1)
            elapsed, cpu, writes = time.monotonic() - began, broker.cpu_seconds() - cpu_before, device_writes(home) - writes_before
            # Tracing slows the broker down, so it comes after the CPU is measured.
            calls_per_s = system_calls_per_s(broker, 1)
        # A scrape has the lowest priority, and would wait for the load.
        metrics = broker.metrics()

    per_s = {"cpu_us": cpu * 1e6 / elapsed, "writes": writes / elapsed, "calls": calls_per_s}
    totals = {name: metrics.get(f"ringlog_cross_shard_{name}_total", 0) for name in ("messages", "wakeups")}
    return {
        **{name: rate / result["requests_per_s"] for name, rate in per_s.items()},
        **{name: total / metrics["ringlog_produced_records_total"] for name, total in totals.items()},
        "threads": threads,
        "idle_mib": idle_mib,
    }


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--shards", default="1,2,16,64,128")
    parser.add_argument("--io", default="uring")
    parser.add_argument("--seconds", type=int, default=3)
    args = parser.parse_args()

    print("| Shards | CPU µs | Messages | Wake-ups | System calls | Device writes | Threads | Idle MiB |\n" + "|--:" * 8 + "|")
    rows = {}
    for shards in map(int, args.shards.split(",")):
        row = rows[shards] = measure(shards, args.io, args.seconds)
        counts = " | ".join(f"{row[name]:.3f}" for name in ("messages", "wakeups", "calls", "writes"))
        print(f"| {shards} | {row['cpu_us']:.2f} | {counts} | {row['threads']} | {row['idle_mib']:.0f} |", flush=True)

    is_costly = {1, 2} <= rows.keys() and rows[2]["cpu_us"] > CPU_RATIO_MAX * rows[1]["cpu_us"]
    return int(is_costly or (16 in rows and rows[16]["threads"] > THREADS_MAX))


if __name__ == "__main__":
    sys.exit(main())
