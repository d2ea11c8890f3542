"""What `replication.path=bucket` saves and costs: bytes across zones, requests to the bucket, and produce latency.

usage: sudo .cache/venv/bin/python bench/hosts/zones.py [--mb-per-s 12] [--partitions 48] [--seconds 60] [--modes off,1,2] [--faults]

It needs root, iproute2, nftables, `cargo xtask install` and `cargo build --release -p node`. It runs in a network namespace of its own.
Three nodes are in three zones, with MinIO behind a proxy that delays PUTs by 150 ms and GETs by 50 ms. In each zone, a librdkafka
producer writes to all partitions, with one random 16 KiB record per batch, acks=all and no retries, and a consumer reads a third of them.
In stage 1 the consumers set client.rack, as they do with the feature off. In stage 2 all clients have their zone in client.id instead.

A zone is a node's loopback address, and the group id of its processes. nftables marks each connection with the zone that opened it,
and counts the IP packets of those that end in another zone, in both directions. So requests, heartbeats and TCP's headers count too.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import json
import multiprocessing
import os
import pathlib
import re
import statistics
import time
from collections.abc import Iterator
from typing import NamedTuple

import rig
import systems
from replication import enter_network_namespace

# isort: split
import buckets
import clusters
import zoned
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition

ZONES = (1, 2, 3)
MODES = {"off": "Off", "1": "Stage 1", "2": "Stage 2"}
RECORD_BYTES = 16 << 10
DELAYS_S = {"^PUT ": 0.15, "^GET ": 0.05}
#: For the clients' processes to start, and then for the backlog from each partition's first write, which creates its files.
START_S, WARM_UP_S = 3, 20
IDLE_S = 5
#: A node that has fallen back tries the bucket again within this time.
RECOVERY_S = 15
CLEANUP_S = 120


class Clients(NamedTuple):
    """What the clients of one zone have seen. Times are those of `time.monotonic`."""

    #: When each acknowledged record was sent, and its latency in seconds.
    acknowledged: list[tuple[float, float]]
    #: When each failed record was sent.
    failed: list[float]
    consumed: int


class Sample(NamedTuple):
    """Counters at one time."""

    at: float
    crossed_bytes: int
    requests: int
    cpu_s: float
    isr_changes: float


def host(zone: int) -> str:
    return f"127.0.0.{10 + zone}"


def group(zone: int) -> int:
    return 61_000 + zone


class Node(clusters.Node):
    def __init__(self, home: pathlib.Path, zone: int, shards: int) -> None:
        super().__init__(home, zone)
        self.address, self.shards = f"{host(zone)}:{self.port}", shards

    @property
    def controller(self) -> str:
        return f"{host(self.id)}:{self.controller_port}"

    def configure(self, settings: dict) -> None:
        super().configure({"admin.listener": "", "listeners": f"PLAINTEXT://{self.address},CONTROLLER://{self.controller}", **settings})

    def start(self) -> Node:
        return self.spawn([rig.RINGLOG, "start", self.file, "--shards", str(self.shards)], group=group(self.id))


def count_crossings() -> None:
    rig.run("nft", "add table ip zones; add counter ip zones crossed; add chain ip zones sent { type filter hook output priority 0; }")
    for zone in ZONES:
        others = ", ".join(host(other) for other in ZONES if other != zone)
        rig.run("nft", f"add rule ip zones sent ct state new meta skgid {group(zone)} ct mark set {zone}")
        rig.run("nft", f"add rule ip zones sent ct mark {zone} ct original ip daddr {{ {others} }} counter name crossed")


def sample(nodes: clusters.Cluster, proxy: buckets.BucketProxy) -> Sample:
    isr_changes = zoned.isr_changes(nodes)
    counter = json.loads(rig.run("nft", "--json", "list counter ip zones crossed"))["nftables"][-1]["counter"]
    return Sample(time.monotonic(), counter["bytes"], len(proxy.requests), systems.cpu_seconds(nodes), isr_changes)


def run_clients(zone: int, servers: dict, mode: str, args: argparse.Namespace, begin: float, end: float) -> Clients:
    """In a process of its own. The producer keeps its rate, whatever the latency."""
    os.setgid(group(zone))
    settings = servers | (zoned.zone(zone) if mode == "2" else {})
    producer = Producer(settings | {"batch.num.messages": 1, "linger.ms": 0, "retries": 0, "socket.nagle.disable": True})
    # Larger fetches leave more of the CPU to the brokers.
    fetches = {"group.id": "unused", "enable.auto.commit": False, "fetch.min.bytes": 256 << 10}
    consumer = Consumer(settings | fetches | ({} if mode == "2" else {"client.rack": f"rack{zone}"}))
    # Leaders rotate with each partition, so a consumer's partitions have theirs in all zones.
    consumer.assign([TopicPartition(rig.TOPIC, index, OFFSET_BEGINNING) for index in range(args.partitions) if index // 3 % 3 == zone - 1])
    acknowledged, failed, consumed = [], [], 0

    def send(number: int) -> None:
        def delivered(error: KafkaError | None, message: Message) -> None:
            failed.append(sent) if error else acknowledged.append((sent, message.latency()))
        sent = time.monotonic()
        producer.produce(rig.TOPIC, os.urandom(RECORD_BYTES), partition=number % args.partitions, on_delivery=delivered)

    def receive(seconds: float) -> int:
        return sum(not message.error() for message in consumer.consume(10_000, seconds))

    producer.list_topics(rig.TOPIC, 60)
    interval_s = len(ZONES) * RECORD_BYTES / (args.mb_per_s * 1e6)
    for number in range(int((end - begin) / interval_s)):
        time.sleep(max(0, begin + number * interval_s - time.monotonic()))
        send(number)
        if number % 8 == 0:
            producer.poll(0)
            consumed += receive(0)
    if producer.flush(60):
        raise RuntimeError("records are still unacknowledged a minute after the load")
    while received := receive(2):
        consumed += received
    consumer.close()
    return Clients(acknowledged, failed, consumed)


@contextlib.contextmanager
def cluster(mode: str, args: argparse.Namespace) -> Iterator[tuple[clusters.Cluster, buckets.BucketProxy]]:
    with rig.directory() as home, rig.cleanup() as undo:
        (home / "store").mkdir()
        proxy = undo.enter_context(buckets.BucketProxy(undo.enter_context(buckets.Minio(home / "store")).new_bucket()))
        proxy.delays_s = DELAYS_S
        nodes = [Node(home, zone, args.shards) for zone in ZONES]
        settings = {"controller.quorum.voters": ",".join(f"{node.id}@{node.controller}" for node in nodes),
                    "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
        started = undo.enter_context(clusters.Cluster(nodes, settings | proxy.settings | dict(it.split("=", 1) for it in args.override)))
        replicas = tuple([ZONES[(index + step) % 3] for step in range(3)] for index in range(args.partitions))
        zoned.create(started.start(), rig.TOPIC, {} if mode == "off" else zoned.RELAYED, replicas)
        yield started, proxy


def requests_per_s(proxy: buckets.BucketProxy, first: Sample, last: Sample, pattern: str) -> float:
    """Per node."""
    matching = sum(re.search(pattern, " ".join(it)) is not None for it in proxy.requests[first.requests:last.requests])
    return matching / len(ZONES) / (last.at - first.at)


def latencies_ms(clients: list[Clients], first: Sample, last: Sample) -> list[float]:
    return [1000 * seconds for it in clients for sent, seconds in it.acknowledged if first.at <= sent < last.at]


def errors(clients: list[Clients], first: Sample, last: Sample) -> int:
    return sum(first.at <= sent < last.at for it in clients for sent in it.failed)


def measure(mode: str, args: argparse.Namespace) -> dict[str, str]:
    faults = zoned.FAULTS if args.faults and mode != "off" else {}
    with cluster(mode, args) as (nodes, proxy), rig.cleanup() as undo:
        def sample_at(at: float) -> Sample:
            time.sleep(max(0, at - time.monotonic()))
            return sample(nodes, proxy)

        pool = concurrent.futures.ProcessPoolExecutor(len(ZONES), multiprocessing.get_context("spawn"))
        undo.callback(pool.kill_workers)
        begin = time.monotonic() + START_S
        steady_end = begin + WARM_UP_S + args.seconds
        period_s = args.fault_seconds + RECOVERY_S
        end = steady_end + len(faults) * period_s + 1
        running = [pool.submit(run_clients, zone, nodes.client, mode, args, begin, end) for zone in ZONES]

        first, last = sample_at(begin + WARM_UP_S), sample_at(steady_end)
        # Each fault has the samples at its start, two seconds before the next, and at the next.
        periods, start = {}, last
        for number, (name, fault) in enumerate(faults.items(), 1):
            with fault(proxy):
                time.sleep(args.fault_seconds)
            periods[name] = (start, sample_at(steady_end + number * period_s - 2), start := sample_at(steady_end + number * period_s))
        clients = [it.result() for it in running]

        idle = (sample_at(0), sample_at(time.monotonic() + IDLE_S))
        while (left := len(proxy.keys(zoned.OBJECTS))) and time.monotonic() < end + CLEANUP_S:
            time.sleep(1)
        cleanup_s = time.monotonic() - end

    seconds, latencies = last.at - first.at, latencies_ms(clients, first, last)
    # An overloaded cluster acknowledges less than it is offered.
    produced = RECORD_BYTES * sum(first.at <= sent + latency < last.at for it in clients for sent, latency in it.acknowledged)
    uploaders = collections.Counter(it.target.split("-")[-2] for it in proxy.requests[first.requests:last.requests] if re.search(zoned.UPLOADS, " ".join(it)))
    cells = {
        "Acknowledged, MB/s": f"{produced / seconds / 1e6:.2f}",
        "Records consumed, of those acknowledged": f"{sum(it.consumed for it in clients):,} of {sum(len(it.acknowledged) for it in clients):,}",
        "Bytes across zones per byte produced": f"{(last.crossed_bytes - first.crossed_bytes) / produced:.3f}",
        "PUTs per node and second": f"{requests_per_s(proxy, first, last, '^PUT '):.1f}",
        "PUTs per second of the busiest node": f"{max(uploaders.values(), default=0) / seconds:.1f}",
        "GETs per node and second": f"{requests_per_s(proxy, first, last, '^GET '):.1f}",
        "PUTs and GETs per node and second, idle": f"{requests_per_s(proxy, *idle, '^PUT '):.1f} and {requests_per_s(proxy, *idle, '^GET '):.1f}",
        "Produce latency, median, ms": f"{statistics.median(latencies):.0f}",
        "Produce latency, p99, ms": f"{statistics.quantiles(latencies, n=100, method='inclusive')[98]:.0f}",
        "Produce errors and ISR changes": f"{errors(clients, first, last)} and {last.isr_changes - first.isr_changes:.0f}",
        "CPU of the nodes, cores": f"{(last.cpu_s - first.cpu_s) / seconds:.2f}",
        "Objects left": f"{left} after {cleanup_s:.0f} s",
    }
    for name, (start, recovered, stop) in periods.items():
        crossed = (stop.crossed_bytes - recovered.crossed_bytes) / (RECORD_BYTES * len(latencies_ms(clients, recovered, stop)) or 1)
        cells |= {
            f"Bucket {name}: produce errors and ISR changes": f"{errors(clients, start, stop)} and {stop.isr_changes - start.isr_changes:.0f}",
            f"Bucket {name}: longest acknowledgement, ms": f"{max(latencies_ms(clients, start, stop), default=float('nan')):.0f}",
            f"Bucket {name}: bytes across zones per byte, {RECOVERY_S} s later": f"{crossed:.2f}",
        }
    return cells


def main() -> None:
    def modes(text: str) -> list[str]:
        if not set(text.split(",")) <= MODES.keys():
            raise argparse.ArgumentTypeError(f"expected some of {','.join(MODES)}")
        return text.split(",")

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, usage=argparse.SUPPRESS)
    parser.add_argument("--mb-per-s", type=float, default=12, help="of all producers together [default: 12]")
    parser.add_argument("--partitions", type=int, default=48, help="at least 9 [default: 48]")
    parser.add_argument("--seconds", type=int, default=60, help="the measured time of each mode [default: 60]")
    parser.add_argument("--modes", type=modes, default=list(MODES), help="the feature off, stage 1 and stage 2 [default: off,1,2]")
    parser.add_argument("--shards", type=int, default=1, help="of each node [default: 1]")
    parser.add_argument("--faults", action="store_true", help="then the bucket hangs, returns 503, corrupts and loses objects")
    parser.add_argument("--fault-seconds", type=int, default=30, help="of each fault [default: 30]")
    parser.add_argument("--override", action="append", default=[], metavar="KEY=VALUE",
                        help="a broker setting; below 3.2 MB/s, nothing is uploaded without replication.bucket.min.bytes.per.second=0")
    args = parser.parse_args()
    if args.partitions < 9 or args.mb_per_s <= 0 or args.seconds < 1:
        parser.error("--partitions must be at least 9, and --mb-per-s and --seconds positive")
    rig.exit_after(len(args.modes) * (180 + args.seconds + CLEANUP_S + args.faults * len(zoned.FAULTS) * (args.fault_seconds + RECOVERY_S)))
    enter_network_namespace()
    count_crossings()
    print(rig.table({MODES[mode]: measure(mode, args) for mode in args.modes}))


if __name__ == "__main__":
    main()
