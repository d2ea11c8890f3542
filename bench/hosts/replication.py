"""What replication costs Ringlog: TCP segments per lone acknowledgement, and CPU per record on three nodes and on one.

usage: sudo .cache/venv/bin/python bench/hosts/replication.py [--io DRIVER] [--rounds 3] [--seconds 3]

It needs root, iproute2, `cargo xtask install` and `cargo build --release -p node -p bench`. It runs in a network namespace of its own, so
the kernel counts no other traffic. Each request has one 1 KB record and acks=all, and each connection has one request in flight.
Node 1 leads every partition. CPU time is the sum over the nodes, and the median of rounds that alternate between the loads.
"""
import argparse
import collections
import ctypes
import os
import pathlib
import statistics
import time
from typing import NamedTuple

import rig
import systems

# isort: split
import clusters

CLONE_NEWNET = 0x4000_0000
CONNECTIONS, FEW, MANY = 64, 4, 100
RECORD = {"batch": 1, "record": 1000, "depth": 1}


class Cost(NamedTuple):
    records_per_s: float
    cpu_us: float
    segments: float


def enter_network_namespace() -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise SystemExit(f"cannot create a network namespace, which needs root: {os.strerror(ctypes.get_errno())}")
    rig.run("ip", "link", "set", "lo", "up")


def segments_sent() -> int:
    """By all sockets of the namespace, including segments without data."""
    names, values = (line.split() for line in pathlib.Path("/proc/self/net/snmp").read_text().splitlines() if line.startswith("Tcp:"))
    return int(values[names.index("OutSegs")])


def idle_segments_per_s(seconds: float) -> float:
    """Heartbeats, and fetches that time out."""
    before = segments_sent()
    time.sleep(seconds)
    return (segments_sent() - before) / seconds


def cost(nodes: clusters.Cluster, partitions: int, connections: int, seconds: int) -> Cost:
    """Per record."""
    load = {"topic": f"of-{partitions}", "partitions": partitions, "connections": connections, **RECORD}
    with rig.load("produce", nodes[1].address, **load, warm_up=1, seconds=seconds) as result:
        cpu, segments = systems.cpu_seconds(nodes), segments_sent()
    cpu, segments = systems.cpu_seconds(nodes) - cpu, segments_sent() - segments
    return Cost(result["requests_per_s"], cpu / result["requests"] * 1e6, segments / result["requests"])


def measure(node_count: int, args: argparse.Namespace) -> tuple[dict[str, str], dict[int, float]]:
    """The cells, and the CPU per record by partition count."""
    with systems.cluster("ringlog", [None] * node_count, io=args.io) as nodes:
        for partitions in (1, FEW, MANY):
            systems.create_topic(nodes, f"of-{partitions}", [[node.id for node in nodes.nodes]] * partitions)
        # The first seconds of load create the logs' files and the journal.
        cost(nodes, MANY, CONNECTIONS, args.seconds)
        rounds = collections.defaultdict(list)
        for number in range(args.rounds):
            for partitions in (FEW, MANY)[::-1 if number % 2 else 1]:
                rounds[partitions].append(cost(nodes, partitions, CONNECTIONS, args.seconds))
        lone = cost(nodes, 1, 1, args.seconds)
        background = idle_segments_per_s(1) / lone.records_per_s

    cells = {"TCP segments per lone acknowledgement": f"{lone.segments - background:.2f}", "CPU per lone record, µs": f"{lone.cpu_us:.0f}"}
    cpu_us = {partitions: statistics.median(it.cpu_us for it in costs) for partitions, costs in rounds.items()}
    for partitions, costs in rounds.items():
        load = f"{CONNECTIONS} connections, {partitions} partitions"
        cells[f"Records per second, {load}"] = f"{statistics.median(it.records_per_s for it in costs):,.0f}"
        cells[f"CPU per record, {load}, µs"] = f"{cpu_us[partitions]:.1f} ({min(it.cpu_us for it in costs):.0f} to {max(it.cpu_us for it in costs):.0f})"
    return cells | {f"CPU per record, {MANY} partitions against {FEW}": f"{cpu_us[MANY] / cpu_us[FEW]:.2f} ×"}, cpu_us


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, usage=argparse.SUPPRESS)
    parser.add_argument("--io", default="uring", help="the I/O driver [default: uring]")
    parser.add_argument("--rounds", type=int, default=3, help="[default: 3]")
    parser.add_argument("--seconds", type=int, default=3, help="the measured time of each load [default: 3]")
    args = parser.parse_args()
    rig.exit_after(120 + 4 * (args.rounds + 1) * (args.seconds + 2))
    enter_network_namespace()

    (one, one_cpu_us), (three, three_cpu_us) = measure(1, args), measure(3, args)
    three |= {f"CPU per record against one node, {count} partitions": f"{three_cpu_us[count] / one_cpu_us[count]:.2f} ×" for count in (FEW, MANY)}
    print(rig.table({"One node": one, "Three nodes": three}))


if __name__ == "__main__":
    main()
