"""Tiered storage on MinIO: a topic larger than the disks, a new replica, remote reads, producers' latency, and memory.

usage: .cache/venv/bin/python bench/clients/tiering.py capacity [--megabytes 20000] [--disk-megabytes 2000] [--kills 6] [--outage-seconds 60]
       .cache/venv/bin/python bench/clients/tiering.py replica [--megabytes 10000] [--local-megabytes 200]
       .cache/venv/bin/python bench/clients/tiering.py read [--megabytes 1000] [--latency-ms 30] [--downloads 16]
       .cache/venv/bin/python bench/clients/tiering.py latency [--megabytes 2000] [--seconds 20] [--rate 500] [--throttle BYTES_PER_S] [--isolated 1]
       .cache/venv/bin/python bench/clients/tiering.py memory [--megabytes 1000] [--readers 100] [--seconds 30]

Nodes, clients and MinIO share this machine's CPUs and the disk of $TMPDIR, which needs room for twice `--megabytes`. `capacity` needs
root and loop devices, and `read` curl. All use a release build (or $RINGLOG_BIN), and exit 1 if a limit is missed.
"""
import argparse
import collections
import contextlib
import json
import multiprocessing
import os
import pathlib
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator

from confluent_kafka import Consumer, Producer, TopicPartition

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "testing" / "clients"))
import needs  # noqa: E402
import rebalance  # noqa: E402
import tiered  # noqa: E402
from admin_calls import set_configs  # noqa: E402
from buckets import BucketProxy, Minio  # noqa: E402
from clusters import Cluster, Node  # noqa: E402
from ours import ours, wait_for  # noqa: E402
from traffic import read_to_ends  # noqa: E402
from watched import series  # noqa: E402

MB = 1_000_000
TOPIC = "history"
#: A record is its number in 10 digits, and this.
FILLER = os.urandom(9990)
RECORDS_PER_MB = 100
SEGMENT_BYTES_MAX = 32 << 20
#: The tiering service's cache of manifests and footers.
SERVICE_BYTES = 30 << 20
INTERVALS = {"log.retention.check.interval.ms": 1000, "log.initial.task.delay.ms": 0, "remote.log.manager.task.interval.ms": 1000}
SINGLE = {"min.insync.replicas": 1}
#: Only a hang reaches this.
WAIT_S = 3600


class Filler(threading.Thread):
    """An idempotent producer that writes numbered records to the partitions in turn, and retries without a limit."""

    def __init__(self, cluster: Cluster, megabytes: int, partitions: int = 1) -> None:
        super().__init__(daemon=True)
        self.producer = Producer({**cluster.client, "enable.idempotence": True, "message.timeout.ms": 0, "queue.buffering.max.kbytes": 16_000})
        self.count, self.partitions = megabytes * RECORDS_PER_MB, partitions
        self.sent, self.errors = 0, collections.Counter[str]()
        self.start()

    def run(self) -> None:
        while self.sent < self.count:
            try:
                self.producer.produce(TOPIC, b"%010d" % self.sent + FILLER, partition=self.sent % self.partitions, on_delivery=self.delivered)
                self.sent += 1
            except BufferError:
                self.producer.poll(0.05)
        self.producer.flush()

    def delivered(self, error: object, _: object) -> None:
        if error:
            self.errors[str(error)] += 1

    def await_share(self, share: float) -> None:
        wait_for(lambda: self.sent >= share * self.count, WAIT_S, what="the producer's progress")

    def finish(self) -> None:
        self.join(WAIT_S)
        assert not self.is_alive() and not self.errors and self.sent == self.count, self.errors


def topic_configs(segment_bytes: int, local_bytes: int = 1) -> dict[str, str]:
    segment_bytes = max(1 << 20, min(segment_bytes, SEGMENT_BYTES_MAX))
    return tiered.TIERED | {"segment.bytes": str(segment_bytes), "local.retention.bytes": str(local_bytes)}


def tiers(node: Node) -> dict[str, int]:
    """Of partition 0."""
    return json.loads(ours("topics", "describe", TOPIC, "-b", node.address, "-o", "json").out)["topics"][0]["partitions"][0]["tiers"]


def await_offload(leader: Node, configs: dict[str, str]) -> int:
    """Waits until the disk has only the local retention and one segment, and returns the local log start offset."""
    limit = int(configs["local.retention.bytes"]) + int(configs["segment.bytes"])
    return wait_for(lambda: (it := tiers(leader))["local_bytes"] <= limit and it["local_start"], WAIT_S, every=1, what="the offload")


@contextlib.contextmanager
def offloaded(home: pathlib.Path, bucket: tiered.Bucket, megabytes: int, local_bytes: int = 1) -> Iterator[tuple[Cluster, int]]:
    """One node with one partition of this size, and the number of records that are only in the bucket."""
    with Cluster([Node(home, 1)], INTERVALS | SINGLE | bucket.settings) as cluster:
        configs = topic_configs(megabytes * MB // 8, local_bytes)
        cluster.start().create(TOPIC, 1, 1, config=configs)
        Filler(cluster, megabytes).finish()
        yield cluster, await_offload(cluster[1], configs)


def consumer(address: str, start: int, queue_kb: int = 65_536) -> Consumer:
    """By default, librdkafka would pause for a second whenever its queue is full."""
    settings = {"group.id": "unused", "enable.auto.commit": False, "fetch.queue.backoff.ms": 1, "queued.max.messages.kbytes": queue_kb}
    opened = Consumer({"bootstrap.servers": address, **settings})
    # Otherwise its first fetch may wait for a periodic refresh of the metadata.
    opened.list_topics(TOPIC, 60)
    opened.assign([TopicPartition(TOPIC, 0, start)])
    return opened


def consume_seconds(address: str, count: int) -> float:
    with consumer(address, 0) as reader:
        start = time.monotonic()
        while count:
            messages = reader.consume(min(count, 100), 60)
            assert messages and not any(it.error() for it in messages)
            count -= len(messages)
        return time.monotonic() - start


def yield_cpu(pid: int) -> None:
    """Leaves a process only the CPU time that no other needs. Its later threads inherit that."""
    for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
        os.sched_setscheduler(int(thread.name), os.SCHED_IDLE, os.sched_param(0))


def replay_seconds(node: Node, count: int, is_isolated: bool = False) -> float:
    """Reads the first records in another process, so that the threads of this one do not wait for the interpreter's lock."""
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        if is_isolated:
            yield_cpu(pool.apply(os.getpid))
        return pool.apply(consume_seconds, [node.address, count])


def download_seconds(proxy: BucketProxy, parallel: int) -> float:
    line = [needs.program("curl"), "-sSf", "--noproxy", "*", "--parallel", "--parallel-immediate", "--parallel-max", str(parallel)]
    line += [word for key in proxy.keys(r"\.extent$") for word in ("-o", os.devnull, f"http://{proxy.address}/{proxy.bucket.name}/{key}")]
    start = time.monotonic()
    subprocess.run(line, check=True, capture_output=True, timeout=WAIT_S)
    return time.monotonic() - start


def capacity(home: pathlib.Path, minio: Minio, args: argparse.Namespace) -> bool:
    """Writes through three nodes with small disks, which are killed in turn. Halfway, MinIO is suspended. Each record must be read once."""
    partitions, disk_bytes = 6, args.disk_megabytes * MB
    with contextlib.ExitStack() as stack:
        nodes = [Node(home, node_id) for node_id in (1, 2, 3)]
        for node in nodes:
            stack.enter_context(needs.file_system(home / f"disk-{node.id}", f"{disk_bytes >> 10}K"))
            node.data = home / f"disk-{node.id}" / "data"
        cluster = stack.enter_context(Cluster(nodes, INTERVALS | minio.new_bucket().settings))
        cluster.start().create(TOPIC, partitions, config=topic_configs(disk_bytes // 100, disk_bytes // 100))

        start, filler, fullest = time.monotonic(), Filler(cluster, args.megabytes, partitions), 0
        for step in range(args.kills + 1):
            filler.await_share((step + 1) / (args.kills + 2))
            if step == args.kills // 2:
                minio.process.send_signal(signal.SIGSTOP)
                time.sleep(args.outage_seconds)
                fullest = max(shutil.disk_usage(node.data).used for node in nodes)
                minio.process.send_signal(signal.SIGCONT)
            else:
                node = cluster.leader(TOPIC, step % partitions)
                node.kill()
                node.start().ready()
                cluster.await_isr(TOPIC, 3, WAIT_S)
        filler.finish()
        print(f"wrote {args.megabytes} MB in {time.monotonic() - start:.0f} s, with {args.kills} kills and an outage of {args.outage_seconds} s, "
              f"after which the fullest disk had {fullest / MB:.0f} of {args.disk_megabytes} MB")

        start, expected, wrong = time.monotonic(), list(range(partitions)), 0
        ends = {index: cluster.end(TOPIC, index, "read_uncommitted") for index in range(partitions)}
        for message in read_to_ends({**cluster.client, "auto.offset.reset": "error", "fetch.queue.backoff.ms": 1}, TOPIC, ends):
            number, index = int(message.value()[:10]), message.partition()
            wrong += number != expected[index] or message.value()[10:] != FILLER
            expected[index] = number + partitions
        wrong += sum(number < filler.count for number in expected)
        downloaded = sum(tiered.metric(node, "downloaded_bytes_total") for node in nodes)
        print(f"read them in {time.monotonic() - start:.0f} s, {downloaded / MB:.0f} MB from the bucket; {wrong} gaps, duplicates or damaged records")
        return wrong == 0 and downloaded > 0


def replica(home: pathlib.Path, minio: Minio, args: argparse.Namespace) -> bool:
    """Moves a partition to a new broker, which must copy no more than the local retention and one segment."""
    with offloaded(home, minio.new_bucket(), args.megabytes, args.local_megabytes * MB) as (cluster, _):
        # It applies no retention, so its disk has all that it copied.
        never = {"log.retention.check.interval.ms": 1000 * WAIT_S, "log.initial.task.delay.ms": 1000 * WAIT_S}
        new = cluster.add(Node(home, 2, "broker"), never)
        new.start().ready()

        start = time.monotonic()
        new.reassign(TOPIC, [2])
        wait_for(lambda: tiered.offset(new.address, TOPIC, tiered.LATEST), WAIT_S, what="the move")
        seconds, copied, downloaded = time.monotonic() - start, tiers(new)["local_bytes"], tiered.metric(new, "downloaded_bytes_total")

    print(f"of {args.megabytes} MB with a local retention of {args.local_megabytes} MB, the new replica copied {copied / MB:.1f} MB "
          f"and downloaded {downloaded / 1000:.1f} kB. It led after {seconds:.1f} s")
    return copied + downloaded <= args.local_megabytes * MB + SEGMENT_BYTES_MAX


def read(home: pathlib.Path, minio: Minio, args: argparse.Namespace) -> bool:
    """Compares one consumer with curl's parallel download of the same extents, through one proxy that delays each request."""
    with BucketProxy(minio.new_bucket()) as proxy, offloaded(home, proxy, args.megabytes) as (cluster, count):
        node, megabytes = cluster[1], count / RECORDS_PER_MB
        proxy.delay_s = args.latency_ms / 1000

        ratios = []
        for _ in range(args.rounds):
            # This empties the node's caches.
            node.stop()
            node.start().ready()
            consumed, requests = megabytes / replay_seconds(node, count), tiered.metric(node, "requests_total", operation="get")
            downloaded = megabytes / download_seconds(proxy, args.downloads)
            ratios.append(consumed / downloaded)
            print(f"consumer {consumed:.0f} MB/s with {requests:.0f} GETs; {args.downloads} downloads at a time {downloaded:.0f} MB/s", flush=True)

    print(f"median ratio {statistics.median(ratios):.2f} at {args.latency_ms} ms (limit 0.5)")
    return statistics.median(ratios) >= 0.5


def latency(home: pathlib.Path, minio: Minio, args: argparse.Namespace) -> bool:
    """The latency of rebalance.py's producer on three nodes, while another topic is uploaded and then read from the bucket.

    With `--isolated 1`, the bucket and the consumer stand for other hosts: they get only idle CPU time, and the bucket is in /dev/shm.
    """
    if args.isolated:
        yield_cpu(minio.process.pid)
    throttles = {f"remote.log.manager.{it}.max.bytes.per.second": args.throttle for it in ("copy", "fetch") if args.throttle}
    with Cluster([Node(home, it) for it in (1, 2, 3)], INTERVALS | minio.new_bucket().settings | throttles) as cluster:
        configs = topic_configs(args.megabytes * MB // 8)
        cluster.start().create("t", rebalance.PARTITIONS)
        cluster.create(TOPIC, 1, 1, config=configs | {"remote.storage.enable": "false"})
        Filler(cluster, args.megabytes).finish()
        leader, writer = cluster.leader(TOPIC), rebalance.Writer(cluster, args.rate)

        def upload() -> None:
            set_configs(cluster.client, "topic", TOPIC, {"remote.storage.enable": "true"})
            wait_for(lambda: tiered.metric(leader, "bytes") and not tiered.metric(leader, "pending_upload_bytes"), WAIT_S, every=0.5)

        phases: dict[str, Callable[[], object]] = {
            "warm-up": lambda: time.sleep(5),
            "before": lambda: time.sleep(args.seconds),
            "uploads": upload,
            "deletion": lambda: await_offload(leader, configs),
            "replay": lambda: replay_seconds(leader, args.megabytes * RECORDS_PER_MB, bool(args.isolated)),
            "after": lambda: time.sleep(args.seconds),
        }
        writer.start()
        for phase, run in phases.items():
            writer.phase = phase
            run()
        writer.ends.set()
        writer.join()

    baseline = min(rebalance.percentile(writer.latencies_ms[phase], 0.99) for phase in ("before", "after"))
    print(f"{'phase':<8}{'seconds':>9}{'p50 ms':>9}{'p99 ms':>9}{'max ms':>9}{'p99 ratio':>11}")
    for phase in ("before", "uploads", "replay", "after"):
        latencies = writer.latencies_ms[phase]
        p50, p99, most = (rebalance.percentile(latencies, share) for share in (0.5, 0.99, 1))
        print(f"{phase:<8}{len(latencies) / args.rate:>9.1f}{p50:>9.1f}{p99:>9.1f}{most:>9.1f}{p99 / baseline:>11.2f}")
    print(f"{writer.failed} records failed")
    return writer.failed == 0


def status_bytes(node: Node, key: str) -> int:
    [kib] = re.findall(rf"(?m)^{key}:\s+(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())
    return int(kib) << 10


def memory(home: pathlib.Path, minio: Minio, args: argparse.Namespace) -> bool:
    """Consumers start at evenly spaced offsets of one partition. Resident memory may grow by the budgets of the buffers that reads use."""
    with offloaded(home, minio.new_bucket(), args.megabytes) as (cluster, count), contextlib.ExitStack() as stack:
        node = cluster[1]
        node.stop()
        node.start().ready()
        idle = status_bytes(node, "VmRSS")

        readers = [stack.enter_context(consumer(node.address, count * index // args.readers, 1000)) for index in range(args.readers)]
        end, counts = time.monotonic() + args.seconds, [0] * args.readers
        while time.monotonic() < end:
            counts = [before + len(reader.consume(100, 0)) for before, reader in zip(counts, readers, strict=True)]
            time.sleep(0.01)
        peak, downloaded, metrics = status_bytes(node, "VmHWM"), tiered.metric(node, "downloaded_bytes_total"), node.get("/metrics").text

    # The block cache is as large as the tail cache.
    connections, cache = (sum(series(metrics, "ringlog_memory_budget_bytes", use=use)) for use in ("connections", "tails"))
    budget = connections + cache + SERVICE_BYTES
    print(f"{args.readers} readers got {sum(counts) / RECORDS_PER_MB:.0f} MB, the slowest {min(counts) / RECORDS_PER_MB:.1f} MB; "
          f"the node downloaded {downloaded / MB:.0f} MB")
    print(f"resident memory grew from {idle / MB:.0f} to {peak / MB:.0f} MB (limit: by {budget / MB:.0f} MB, with a block cache of {cache / MB:.0f} MB)")
    return min(counts) > 0 and peak - idle <= budget


#: Each measurement's options, with their defaults.
OPTIONS = {
    capacity: {"megabytes": 20_000, "disk-megabytes": 2000, "kills": 6, "outage-seconds": 60},
    replica: {"megabytes": 10_000, "local-megabytes": 200},
    read: {"megabytes": 1000, "latency-ms": 30, "downloads": 16, "rounds": 3},
    latency: {"megabytes": 2000, "seconds": 20, "rate": 500, "throttle": 0, "isolated": 0},
    memory: {"megabytes": 1000, "readers": 100, "seconds": 30},
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True)
    for measure, options in OPTIONS.items():
        command = commands.add_parser(measure.__name__, help=measure.__doc__, description=measure.__doc__)
        command.set_defaults(measure=measure)
        for option, default in options.items():
            command.add_argument(f"--{option}", type=int, default=default, help="default: %(default)s")
    args = parser.parse_args()

    bucket_parent = "/dev/shm" if getattr(args, "isolated", 0) else None
    with (
        tempfile.TemporaryDirectory(prefix="ringlog-bench-") as home,
        tempfile.TemporaryDirectory(prefix="ringlog-bucket-", dir=bucket_parent) as bucket_home,
        Minio(pathlib.Path(bucket_home)) as minio,
    ):
        return int(not args.measure(pathlib.Path(home), minio, args))


if __name__ == "__main__":
    sys.exit(main())
