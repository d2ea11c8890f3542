"""Ringlog and Kafka under typical production traffic: CPU per record, memory, median latency and failover.

usage: sudo .cache/venv/bin/python bench/hosts/production.py [--write-ms 1.5] [--rates 1000,200] [--systems ringlog,kafka] [--results FILE]

Three nodes hold 100 partitions with replication factor 3, each on its own XFS volume that needs 1.5 ms per write. Four Java producers
send keyed, lz4-compressed records with acks=all at a fixed rate, and three consumer groups read them (`Traffic.java`). Nodes and clients
share all CPUs. It needs `cargo xtask install`, `cargo build --release -p node`, a JDK, and what `slow_volume.py` needs.

* Warm-up runs at the first rate. Kafka is warm when its CPU per record has fallen by under 3 % from one 30 s period to the next.
  The table says so if `--warm-up-max` ended it earlier.
* `kafka-fsync` is the same warm cluster, with `flush.messages=1` on the topic. Its offset commits are still not flushed.
* CPU is the nodes' process time, so it lacks the kernel's write-back of Kafka's pages. Memory is their resident set, without the page cache.
* Both systems have the same session and quorum timeouts. A failover ends when both other nodes name new leaders for all partitions.
  The producers' pause is given for a crash only: after a hang, it depends on their `request.timeout.ms`.
"""
import argparse
import contextlib
import json
import os
import pathlib
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import NamedTuple

import rig
import slow_volume
import systems

# isort: split
import clusters
import figures
import raw
from processes import wait_for

NODES, PARTITIONS, PRODUCERS, GROUPS = 3, 100, 4, 3
NAMES = {"ringlog": "Ringlog", "kafka": "Kafka", "kafka-fsync": "Kafka with fsync"}
#: The warm-up compares the last three samples with the three before.
SAMPLE_SECONDS, PERIOD_SAMPLES, SETTLED_RATIO = 10, 3, 0.97
#: Enough for Ringlog to create its files and its journal, and for the clients' JIT compiler.
RINGLOG_WARM_UP_SECONDS = 15
#: A rate counts as held within this share.
RATE_TOLERANCE = 0.02

Cells = dict[str, str]


class Window(NamedTuple):
    """What happened between two samples. Rates are per second, and CPU times per record."""
    produced: float
    consumed: float
    cpu_us: float
    compiler_us: float
    idle_share: float
    produce_ms: float
    end_to_end_ms: float
    produce_max_ms: float


class Traffic:
    """The running `Traffic.java`."""

    def __init__(self, nodes: clusters.Cluster, process: subprocess.Popen[str], rate: int) -> None:
        self.nodes, self.process, self.rate = nodes, process, rate

    def sample(self) -> dict[str, dict[str, float]]:
        """The clients' figures since the last sample. It also applies `rate`."""
        assert self.process.stdin and self.process.stdout
        print(self.rate, file=self.process.stdin, flush=True)
        if not (line := self.process.stdout.readline()):
            raise RuntimeError("the clients have failed")
        return json.loads(line)

    def window(self, seconds: float) -> Window:
        def counters() -> tuple[float, ...]:
            return time.monotonic(), systems.cpu_seconds(self.nodes), systems.compiler_seconds(self.nodes), idle_seconds()

        self.sample()
        before = counters()
        time.sleep(seconds)
        sample = self.sample()
        elapsed, cpu, compiler, idle = (now - then for now, then in zip(counters(), before, strict=True))
        acknowledged, delivered = sample["acknowledged"], sample["delivered"]
        records = max(1, acknowledged["count"])
        return Window(acknowledged["count"] / elapsed, delivered["count"] / GROUPS / elapsed, cpu / records * 1e6, compiler / records * 1e6,
                      idle / elapsed, acknowledged["median_ms"], delivered["median_ms"], acknowledged["max_ms"])

    def catch_up(self, seconds_max: float) -> None:
        """Waits for a second without a backlog. A system that cannot hold the rate never has one, which its figures then show."""
        deadline = time.monotonic() + seconds_max
        while time.monotonic() < deadline:
            last = self.window(1)
            if abs(last.consumed / self.rate - 1) < 0.1 and max(last.produce_max_ms, last.end_to_end_ms) < 1000:
                return


@contextlib.contextmanager
def running_traffic(nodes: clusters.Cluster, rate: int) -> Iterator[Traffic]:
    source, addresses = pathlib.Path(__file__).with_name("Traffic.java"), ",".join(node.address for node in nodes.nodes)
    with rig.directory() as home:
        command = systems.java(home, systems.SMALL_JVM, source, addresses, rig.TOPIC, PRODUCERS, GROUPS)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield Traffic(nodes, process, rate)
            finally:
                process.kill()


def idle_seconds() -> float:
    """The mean over the host's CPUs. Waiting for a disk counts as idle."""
    idle, iowait = map(int, pathlib.Path("/proc/stat").read_text().split()[4:6])
    return (idle + iowait) / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)


def warm_up_jvms(traffic: Traffic, seconds_max: int) -> str:
    began, costs = time.monotonic(), []
    while (elapsed := time.monotonic() - began) < seconds_max:
        last = traffic.window(min(SAMPLE_SECONDS, seconds_max))
        costs.append(last.cpu_us)
        print(f"warm-up: {last.cpu_us:,.0f} µs per record, of which {last.compiler_us:,.0f} in the compiler; {last.produced:,.0f} records/s", file=sys.stderr)
        earlier, later = costs[-2 * PERIOD_SAMPLES:-PERIOD_SAMPLES], costs[-PERIOD_SAMPLES:]
        # While the CPUs are saturated, the cost is flat however cold the code is.
        if len(earlier) == PERIOD_SAMPLES and statistics.mean(later) >= SETTLED_RATIO * statistics.mean(earlier) and last.compiler_us < last.cpu_us / 10:
            return f"{time.monotonic() - began:.0f}"
    return f"{elapsed:.0f}, **not settled**"


def restore_leaders(nodes: clusters.Cluster) -> None:
    """Waits until all replicas are in sync and each node leads its third of the partitions."""
    def is_restored() -> bool:
        partitions = [partition for node in nodes.nodes for partition in raw.metadata(node.address)[rig.TOPIC]]
        if any(len(it.isrs) < NODES for it in partitions):
            return False
        if all(it.leader == it.replicas[0] for it in partitions):
            return True
        # It fails if another election has been quicker.
        with contextlib.suppress(RuntimeError):
            rig.run(rig.RINGLOG, "kafka-leader-election", "--bootstrap-server", nodes[1].address, "--election-type", "preferred", "--all-topic-partitions")
        return False

    wait_for(is_restored, every=0.5, what="the return of the preferred leaders")


def steady_state(traffic: Traffic, rate: int, seconds: int) -> Cells:
    traffic.rate = rate
    restore_leaders(traffic.nodes)
    traffic.catch_up(seconds)
    last = traffic.window(seconds)
    is_held = all(abs(it / rate - 1) <= RATE_TOLERANCE for it in (last.produced, last.consumed))
    return {
        "Records per second": f"{last.produced:,.0f}" + ("" if is_held else f", consumed {last.consumed:,.0f}, **not held**"),
        "CPU per record, three nodes, µs": f"{last.cpu_us:,.0f}",
        "The same without the JIT compiler, µs": f"{last.cpu_us - last.compiler_us:,.0f}",
        "Resident memory, three nodes, MB": f"{systems.memory_mb(traffic.nodes):,.0f}",
        "Median produce latency, ms": f"{last.produce_ms:.1f}",
        "Median end-to-end latency, ms": f"{last.end_to_end_ms:.1f}",
        "Idle CPU on the host": f"{last.idle_share:.0%}",
    }


def failover_seconds(nodes: clusters.Cluster, victim: clusters.Node, fault: signal.Signals) -> float:
    others = [node for node in nodes.nodes if node is not victim]
    victim.process.send_signal(fault)
    began = time.monotonic()
    wait_for(lambda: all(it.leader not in (-1, victim.id) for node in others for it in raw.metadata(node.address)[rig.TOPIC]), every=0.05, what="a failover")
    return time.monotonic() - began


def failovers(traffic: Traffic) -> Cells:
    """The crash comes last, so that no node has to start again."""
    nodes, cells = traffic.nodes, {}

    def healthy_follower() -> clusters.Node:
        restore_leaders(nodes)
        traffic.catch_up(30)
        controller = nodes.active_controller()
        return next(node for node in nodes.nodes if node is not controller)

    def hang(victim: clusters.Node) -> str:
        seconds = failover_seconds(nodes, victim, signal.SIGSTOP)
        victim.process.send_signal(signal.SIGCONT)
        return f"{seconds:.1f}"

    cells["Failover after a broker hangs, s"] = hang(healthy_follower())
    healthy_follower()
    cells["Failover after the active controller hangs, s"] = hang(nodes.active_controller())

    victim = healthy_follower()
    traffic.sample()
    cells["Failover after a broker crashes, s"] = f"{failover_seconds(nodes, victim, signal.SIGKILL):.1f}"
    # The producers retry with a backoff of up to a second, and then send their backlog.
    time.sleep(3)
    cells["Longest produce latency in that crash, s"] = f"{traffic.sample()['acknowledged']['max_ms'] / 1000:.1f}"
    return cells


def set_flush(nodes: clusters.Cluster, operation: int) -> None:
    [(_, _, code, *_)] = raw.incremental(nodes[1].address, [(raw.TOPIC, rig.TOPIC, [("flush.messages", operation, "1")])])
    assert code == 0, f"IncrementalAlterConfigs failed with error {code}"


def measure(system: str, variants: list[str], args: argparse.Namespace) -> Iterator[tuple[str, int, Cells]]:
    """Yields a variant, a rate and some of their cells, as soon as they are known."""
    timeouts = {"broker.session.timeout.ms": args.session_ms, "broker.heartbeat.interval.ms": 250,
                "controller.quorum.fetch.timeout.ms": 2000, "controller.quorum.election.timeout.ms": 1000}
    with contextlib.ExitStack() as stack:
        volumes = [stack.enter_context(slow_volume.mounted(args.write_ms)) if args.write_ms else None for _ in range(NODES)]
        write_ms = slow_volume.write_seconds(volumes[0] or pathlib.Path(tempfile.gettempdir())) * 1000
        nodes = stack.enter_context(systems.cluster(system, volumes, io=args.io, settings=timeouts))
        systems.create_topic(nodes, rig.TOPIC, [[1 + (partition + rank) % NODES for rank in range(NODES)] for partition in range(PARTITIONS)])
        traffic = stack.enter_context(running_traffic(nodes, args.rates[0]))
        wait_for(lambda: traffic.sample()["delivered"]["count"], what="the first delivery")

        if system == "kafka":
            warm_up = warm_up_jvms(traffic, args.warm_up_max)
        else:
            time.sleep(seconds := min(RINGLOG_WARM_UP_SECONDS, args.warm_up_max))
            warm_up = str(seconds)
        setup = {"Warm-up, s": warm_up, "One device write, ms": f"{write_ms:.2f}"}

        for variant in variants:
            if variant == "kafka-fsync":
                set_flush(nodes, raw.SET)
            # Lowest first with fsync, so that the backlog of a rate that is not held spoils no other.
            for rate in sorted(args.rates) if variant == "kafka-fsync" else args.rates:
                yield variant, rate, steady_state(traffic, rate, args.seconds) | setup

        if not args.no_failover:
            if "kafka-fsync" in variants[1:]:
                set_flush(nodes, raw.DELETE)
            traffic.rate = min(args.rates)
            yield variants[0], traffic.rate, failovers(traffic) | {"Session timeout, s": f"{args.session_ms / 1000:g}"}


def report(results: list[dict]) -> str:
    """A table for each disk and rate. A later result replaces the same cells of an earlier one."""
    tables: dict[str, dict[str, Cells]] = {}
    for it in results:
        disk = f"{it['write_ms']:g} ms per write" if it["write_ms"] else "Plain disk"
        tables.setdefault(f"{disk}, {it['rate']:,} records per second", {}).setdefault(NAMES[it["system"]], {}).update(it["cells"])
    setups = "; ".join(dict.fromkeys(it["setup"] for it in results))
    return "".join(f"{title}:\n\n{rig.table(columns)}\n\n" for title, columns in tables.items()) + f"Measured on {setups}."


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, usage=argparse.SUPPRESS)
    parser.add_argument("--systems", type=lambda text: text.split(","), default=list(NAMES), help=f"[default: {','.join(NAMES)}]")
    parser.add_argument("--write-ms", type=float, default=1.5, help="the delay of a device write; 0 uses the plain disk of $TMPDIR [default: 1.5]")
    parser.add_argument("--rates", type=lambda text: [int(it) for it in text.split(",")], default=[1000, 200],
                        help="records per second; warm-up uses the first, and failover the lowest [default: 1000,200]")
    parser.add_argument("--seconds", type=int, default=15, help="the measured time of each rate [default: 15]")
    parser.add_argument("--warm-up-max", type=int, default=900, help="in seconds [default: 900]")
    parser.add_argument("--session-ms", type=int, default=3000, help="broker.session.timeout.ms of both systems [default: 3000]")
    parser.add_argument("--no-failover", action="store_true")
    parser.add_argument("--io", default="uring", help="Ringlog's I/O driver [default: uring]")
    parser.add_argument("--results", type=pathlib.Path, help="appends each result to this file as a line of JSON, and prints all that it holds")
    args = parser.parse_args()
    if set(args.systems) - set(NAMES) or min(args.rates) < 1:
        parser.error(f"--systems takes {', '.join(NAMES)}, and --rates positive numbers")
    rig.exit_after(600 + args.warm_up_max + 2 * args.seconds * len(args.rates) * len(args.systems))

    setup = figures.setup()
    if args.results:
        args.results.parent.mkdir(parents=True, exist_ok=True)
    results = [json.loads(line) for line in args.results.read_text().splitlines()] if args.results and args.results.exists() else []
    with open(args.results or os.devnull, "a") as file:
        for system in ("ringlog", "kafka"):
            if variants := [name for name in NAMES if name in args.systems and name.startswith(system)]:
                with contextlib.closing(measure(system, variants, args)) as measured:
                    for variant, rate, cells in measured:
                        results.append({"system": variant, "write_ms": args.write_ms, "rate": rate, "cells": cells, "setup": setup})
                        print(json.dumps(results[-1]), file=file, flush=True)
    print(report(results))


if __name__ == "__main__":
    main()
