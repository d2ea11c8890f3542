"""p99 produce latency at a steady 97 MB/s over 100 partitions, on ext4 and XFS with their journals, beside fio, a minimal server and an earlier binary.

usage: .cache/venv/bin/python bench/hosts/steady.py EARLIER-BINARY [--rounds 3] [--images /dev/shm]

It needs root, fio, loop devices and `cargo build --release -p node -p bench`. The load is an open loop into growing logs. fio writes
128 KiB synchronously to fresh blocks at the same rate; it is a closed loop, so it understates stalls, and its maximum shows those of the
host. Server and load share a core by default, because a host that caps a virtual machine's CPU pauses it while two are awake
under this load. The last column shows such pauses beside the minimal server; with `--images` in memory, the host has no disk work
that could cause them. It exits 1 unless the median p99 is at most half the earlier binary's.
"""
import argparse
import json
import pathlib
import statistics
import sys

import minimal
import pauses
import rig

BYTES_PER_S, BATCH = 97_000_000, 16_000


def fio_ms(home: pathlib.Path, seconds: int) -> tuple[float, float]:
    """p99 and maximum."""
    options = f"--name=steady --rw=write --bs=128k --direct=1 --sync=dsync --rate={BYTES_PER_S} --size={BYTES_PER_S * seconds} --unlink=1"
    latency = json.loads(rig.run("fio", f"--directory={home}", "--output-format=json", *options.split()))["jobs"][0]["write"]["clat_ns"]
    return latency["percentile"]["99.000000"] / 1e6, latency["max"] / 1e6


def minimal_ms(home: pathlib.Path, seconds: int, cores: list[int]) -> tuple[float, float]:
    latencies = minimal.latencies_ms(home, BYTES_PER_S, seconds, cores)
    return latencies[len(latencies) * 99 // 100], latencies[-1]


def broker_ms(binary: pathlib.Path, parent: pathlib.Path, partitions: int, seconds: int, cores: list[int]) -> tuple[float, float]:
    with rig.directory(parent) as home, rig.broker(home / "data", "--shards", 1, binary=binary, prefix=["taskset", "-c", str(cores[0])]) as broker:
        broker.create_topic(partitions)
        result = broker.produce(["taskset", "-c", str(cores[1])], partitions=partitions, connections=64, batch=BATCH, rate=BYTES_PER_S / BATCH,
                                warm_up=3, seconds=seconds)
        return result["p99_us"] / 1e3, result["max_us"] / 1e3


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("earlier", type=pathlib.Path)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=8)
    parser.add_argument("--partitions", type=int, default=100)
    parser.add_argument("--file-systems", default="ext4,xfs")
    parser.add_argument("--images", type=pathlib.Path, help="the directory for the file systems' images [default: $TMPDIR]")
    parser.add_argument("--cores", type=int, nargs=2, default=[0, 0], metavar=("SERVER", "LOAD"))
    args = parser.parse_args()

    is_missed = False
    print("| File system | Writer | p99 in ms, by round | Maximum in ms | p99 of the host's pauses in ms |\n|---|---|--:|--:|--:|")
    for kind in args.file_systems.split(","):
        paused = []
        with rig.file_system(kind, 4, args.images) as home:
            rounds: dict[str, list[tuple[float, float]]] = {"fio": [fio_ms(home, args.seconds)], "minimal": [], "earlier": [], "this build": []}
            for number in range(args.rounds):
                with pauses.delays_ms(args.cores[0]) as delays:
                    rounds["minimal"].append(minimal_ms(home, args.seconds, args.cores))
                paused.append(delays[len(delays) * 99 // 100])
                for name, binary in [("earlier", args.earlier), ("this build", rig.RINGLOG)][::-1 if number % 2 else 1]:
                    rounds[name].append(broker_ms(binary, home, args.partitions, args.seconds, args.cores))

        for name, results in rounds.items():
            p99s, host = (", ".join(f"{ms:.1f}" for ms in it) for it in ([p99 for p99, _ in results], paused if name == "minimal" else []))
            print(f"| {kind} | {name} | {p99s} | {max(most for _, most in results):.0f} | {host} |", flush=True)
        earlier, ours = (statistics.median(p99 for p99, _ in rounds[name]) for name in ("earlier", "this build"))
        is_missed |= ours > earlier / 2
    return int(is_missed)


if __name__ == "__main__":
    sys.exit(main())
