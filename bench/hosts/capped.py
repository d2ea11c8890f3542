"""Produce throughput on a disk that is capped like a cloud volume, as a share of what fio writes under the same cap.

usage: .cache/venv/bin/python bench/hosts/capped.py [WORKLOAD...] [--shards 1,8,32] [--io uring,posix] [--docs PAGE.md]

It needs root, fio, cgroup v1, `cargo build --release -p node -p bench`, and $TMPDIR on a disk. It exits 1 if a limit is missed.
"""
import argparse
import contextlib
import dataclasses
import json
import pathlib
import sys
import time

import capped_page
import rig

BYTES_PER_S, WRITES_PER_S = 125_000_000, 3000
CONNECTIONS = 64


@dataclasses.dataclass(frozen=True)
class Workload:
    batch: int
    partitions: int
    # Requests in flight per connection.
    depth: int
    share_min: float
    durability: str = "fsync"
    has_journal_device: bool = False
    # On a new XFS file system, with half of the cap. Two cores cannot drive so many partitions to the whole of it.
    is_on_small_xfs: bool = False
    # The broker is killed and restarted under the cap. The measurement is the first minute of load, without a warm-up.
    is_restarted: bool = False

    @property
    def cap_share(self) -> float:
        return 0.5 if self.is_on_small_xfs else 1.0

    @property
    def label(self) -> str:
        parts = [f"{self.batch // 1000} KB", f"{self.partitions:,} partitions"]
        if self.depth == 1:
            parts.append("1 in flight")
        if self.durability != "fsync":
            parts.append(f"`durability={self.durability}`")
        if self.has_journal_device:
            parts.append("journal device")
        if self.is_on_small_xfs:
            parts.append("XFS at half the cap")
        if self.is_restarted:
            parts.append("restarted")
        return ", ".join(parts)


WORKLOADS = {
    "1k-100": Workload(1000, 100, 32, 0.45),
    "1k-1000": Workload(1000, 1000, 32, 0.45),
    "1k-10000": Workload(1000, 10_000, 32, 0),
    "xfs-10000": Workload(1000, 10_000, 32, 0.33, is_on_small_xfs=True),
    "xfs-10000-restarted": Workload(1000, 10_000, 32, 0.33, is_on_small_xfs=True, is_restarted=True),
    "16k-100": Workload(16_000, 100, 8, 0.65),
    "16k-100-shallow": Workload(16_000, 100, 1, 0),
    "journal-100": Workload(1000, 100, 32, 0.8, has_journal_device=True),
    "journal-1000": Workload(1000, 1000, 32, 0.8, has_journal_device=True),
    "none-100": Workload(1000, 100, 32, 0.8, "none"),
    "none-1000": Workload(1000, 1000, 32, 0.8, "none"),
    "interval-100": Workload(1000, 100, 32, 0.45, "interval"),
    "interval-1000": Workload(1000, 1000, 32, 0.45, "interval"),
}


def fio_mb_per_s() -> float:
    with rig.directory() as home, rig.DiskCap() as cap:
        cap.limit(home, BYTES_PER_S, WRITES_PER_S)
        options = "--name=cap --rw=write --bs=1M --direct=1 --ioengine=libaio --iodepth=8 --size=1G --ramp_time=1 --runtime=3 --output-format=json"
        report = json.loads(rig.run(*cap.prefix, "fio", f"--directory={home}", *options.split()))
        return float(report["jobs"][0]["write"]["bw_bytes"]) / 1e6


def measure(work: Workload, shards: int, driver: str, seconds: int) -> dict[str, float]:
    with contextlib.ExitStack() as stack:
        # The image is in memory, because its own disk's pauses are no part of the cap.
        place = rig.file_system("xfs", 8, pathlib.Path("/dev/shm")) if work.is_on_small_xfs else rig.directory()
        home, cap = stack.enter_context(place), stack.enter_context(rig.DiskCap())
        disks, args = [home], ["--shards", shards]
        if work.has_journal_device:
            # An image on the first disk would count against that disk's cap too.
            disks.append(stack.enter_context(rig.file_system("ext4", 5, pathlib.Path("/dev/shm"))))
            args += ["--override", f"log.journal.dirs={disks[1]}"]
        broker = stack.enter_context(rig.broker(home / "data", *args, prefix=cap.prefix, io=driver))
        if work.has_journal_device:
            rig.run(broker.binary, "kafka-features", "--bootstrap-server", broker.address, "upgrade", "--feature", "ringlog.version=2")

        # The logs get their files, and the directory its journal, without the cap.
        broker.create_topic(work.partitions, f"durability={work.durability}")
        load = {"partitions": work.partitions, "connections": CONNECTIONS, "batch": work.batch, "depth": work.depth}
        # On XFS, the files also outgrow their first extent.
        requests = (50 if work.is_on_small_xfs else 2) * work.partitions
        broker.produce(**{**load, "batch": 1000}, warm_up=0, warm_up_requests=requests, seconds=1)

        for disk in disks:
            cap.limit(disk, int(BYTES_PER_S * work.cap_share), int(WRITES_PER_S * work.cap_share))
        if work.is_restarted:
            broker.kill_and_restart()
        for disk in disks:
            stack.callback(cap.limit, disk, 0, 0)
        # The journal and the segments' preallocation grow for longer with more partitions.
        warm_up, seconds = (0, 60) if work.is_restarted else (2 if work.partitions <= 100 else 14, seconds)
        with broker.producing(**load, warm_up=warm_up, seconds=seconds) as result:
            before, cpu_before = cap.written(home), broker.cpu_seconds()
            time.sleep(seconds)
            after, cpu = cap.written(home), broker.cpu_seconds() - cpu_before
        disk_bytes, writes = ((end - start) / seconds for start, end in zip(before, after, strict=True))
        return {**result, "disk_mb_per_s": disk_bytes / 1e6, "disk_writes_per_s": writes, "cores": cpu / seconds}


def publish(page: pathlib.Path, shares: dict[str, dict[str, float]], shards: int, seconds: int, fio: float) -> None:
    version = rig.run(rig.RINGLOG, "--version").split()[1]
    run = f"{shards} shard{'s' * (shards > 1)}; one run of {seconds} s; fio wrote {fio:.0f} MB/s"
    by_label = {work.label: shares[name] for name, work in WORKLOADS.items() if name in shares}
    capped_page.write(page, by_label, f"{capped_page.host()}; version {version}; {run}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("workloads", nargs="*", metavar="WORKLOAD", help=", ".join(WORKLOADS))
    parser.add_argument("--shards", default="1,8,32")
    parser.add_argument("--io", default="uring,posix")
    parser.add_argument("--seconds", type=int, default=6)
    parser.add_argument("--docs", type=pathlib.Path, metavar="PAGE.md", help="replace this page's table and plot; needs one shard count")
    args = parser.parse_args()
    if unknown := set(args.workloads) - set(WORKLOADS):
        parser.error(f"no such workload: {', '.join(sorted(unknown))}")
    if args.docs:
        if "," in args.shards or not set(args.io.split(",")) <= set(capped_page.DRIVERS):
            parser.error("--docs needs one shard count, such as --shards 1, and no driver but uring and posix")
        try:
            capped_page.around_section(args.docs)
        except (OSError, ValueError) as error:
            parser.error(str(error))

    fio, is_missed = fio_mb_per_s(), False
    shares: dict[str, dict[str, float]] = {}
    print(f"fio: {fio:.0f} MB/s\n\n| Workload | Shards | Driver | Share of fio | Disk MB/s | Disk writes/s | Broker cores |\n|---|--:|---|--:|--:|--:|--:|")
    for name in args.workloads or WORKLOADS:
        for shards in map(int, args.shards.split(",")):
            for driver in args.io.split(","):
                result = measure(WORKLOADS[name], shards, driver, args.seconds)
                share = result["mb_per_s"] / (fio * WORKLOADS[name].cap_share)
                is_missed |= share < WORKLOADS[name].share_min
                print(f"| {name} | {shards} | {driver} | {share:.2f} | {result['disk_mb_per_s']:.0f} | {result['disk_writes_per_s']:,.0f} "
                      f"| {result['cores']:.2f} |", flush=True)
                # Written after every run, so that an interruption keeps the finished ones.
                if args.docs:
                    shares.setdefault(name, {})[driver] = share
                    publish(args.docs, shares, shards, args.seconds, fio)
    return int(is_missed)


if __name__ == "__main__":
    sys.exit(main())
