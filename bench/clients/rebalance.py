"""Producers' p99 latency during a rebalance from three to five brokers, against that without one.

usage: .cache/venv/bin/python bench/clients/rebalance.py [--megabytes N] [--seconds N] [--rate N] [--throttle RATE]

librdkafka writes 1 kB records with acks=all at a fixed rate, to the partitions that move. Latency counts from when a record was due, and
includes leader changes. The baseline is the lower p99 of before and after the rebalance. All five brokers run throughout, and share this
machine's CPUs and the disk of $TMPDIR. It uses a release build (or $RINGLOG_BIN), and exits 1 if a record fails or the p99 more than doubles.
"""
import argparse
import functools
import json
import os
import pathlib
import sys
import tempfile
import threading
import time

from confluent_kafka import Producer

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "testing" / "clients"))
from clusters import Cluster, Node  # noqa: E402
from ours import ours  # noqa: E402

PARTITIONS = 15
RATIO_MAX = 2
SETTINGS = {"broker.rack": "a", "balancer.disk.low.percent": 100, "balancer.disk.high.percent": 100}


class Writer(threading.Thread):
    """Files each record's latency under the phase in which it was sent."""

    def __init__(self, cluster: Cluster, rate: int):
        super().__init__(daemon=True)
        self.producer = Producer({**cluster.client, "enable.idempotence": True, "socket.nagle.disable": True})
        self.rate, self.phase, self.failed, self.ends = rate, "warm-up", 0, threading.Event()
        self.latencies_ms: dict[str, list[float]] = {}

    def run(self) -> None:
        start, sent, value = time.monotonic(), 0, os.urandom(1000)
        while not self.ends.is_set():
            while (due := start + sent / self.rate) <= time.monotonic():
                self.producer.produce("t", value, partition=sent % PARTITIONS, on_delivery=functools.partial(self.delivered, self.phase, due))
                sent += 1
            self.producer.poll(0.001)
        undelivered = self.producer.flush(20)
        self.failed += undelivered

    def delivered(self, phase: str, due: float, error: object, _: object) -> None:
        self.failed += bool(error)
        self.latencies_ms.setdefault(phase, []).append((time.monotonic() - due) * 1000)


def percentile(values: list[float], share: float) -> float:
    return sorted(values)[round(share * (len(values) - 1))]


def measure(cluster: Cluster, args: argparse.Namespace) -> Writer:
    cluster.start().create("t", PARTITIONS)
    for partition in range(PARTITIONS):
        assert cluster.write("t", [os.urandom(10_000)] * (args.megabytes * 100 // PARTITIONS), partition, **{"batch.size": 100_000}) == []
    for node_id in (4, 5):
        cluster.add(Node(cluster[1].file.parent, node_id, "broker")).start().ready()

    writer = Writer(cluster, args.rate)
    writer.start()
    time.sleep(5)
    writer.phase = "before"
    time.sleep(args.seconds)

    writer.phase, start = "during", time.monotonic()
    throttle = ["--throttle", args.throttle] if args.throttle else []
    job = json.loads(ours("cluster", "rebalance", "-b", cluster[1].address, "-o", "json", *throttle, timeout=100).out)
    print(f"copied {job['copies']} replicas, {job['bytes'] / 1e6:.0f} MB, in {time.monotonic() - start:.1f} s; throttle {job['throttle']} B/s")

    writer.phase = "after"
    time.sleep(args.seconds)
    writer.ends.set()
    writer.join()
    return writer


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--megabytes", type=int, default=800, help="size of the topic; the disk needs five times as much")
    parser.add_argument("--seconds", type=int, default=20, help="length of each half of the baseline")
    parser.add_argument("--rate", type=int, default=500, help="records per second")
    parser.add_argument("--throttle", help="instead of the default")
    args = parser.parse_args()

    with tempfile.TemporaryDirectory() as directory, Cluster([Node(pathlib.Path(directory), it) for it in (1, 2, 3)], SETTINGS) as cluster:
        writer = measure(cluster, args)

    phases = writer.latencies_ms
    print(f"{'phase':<8}{'records':>9}{'p50 ms':>9}{'p99 ms':>9}{'max ms':>9}")
    for phase in ("before", "during", "after"):
        print(f"{phase:<8}{len(phases[phase]):>9}" + "".join(f"{percentile(phases[phase], share):>9.1f}" for share in (0.5, 0.99, 1)))
    ratio = percentile(phases["during"], 0.99) / min(percentile(phases[phase], 0.99) for phase in ("before", "after"))
    print(f"p99 ratio {ratio:.2f} (limit {RATIO_MAX}); {writer.failed} records failed")
    return int(ratio > RATIO_MAX or writer.failed > 0)


if __name__ == "__main__":
    sys.exit(main())
