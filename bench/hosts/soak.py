"""Three nodes with every feature on, under faults: nothing may be lost, and memory, descriptors, disks and the bucket must level off.

usage: .cache/venv/bin/python bench/hosts/soak.py [--minutes 60] [--mb-per-s 1] [--keep DIRECTORY]

It needs `cargo xtask install`, and no root. RINGLOG_BIN names the binary. It exits with 1 after a loss, a hang or growth.

The nodes replicate over QUIC and through MinIO, with tiered storage, the backup, the schema registry, TLS, SCRAM, ACLs, a quota, the
balancer, scrubbing and a journal device. A fourth node is a follower region. `soak_clients.py` has the load. Each round has one fault.
In the end, a drill restores the backup, and the three clusters must have the same last records.

A restart would hide a leak, so node 1 restarts only in the first two rounds. Retention is short enough to reach a steady state in the
first third of an hour. A figure levels off if its median in the last third is at most 10 % above that in the second.
"""
import argparse
import base64
import contextlib
import functools
import itertools
import json
import os
import pathlib
import shutil
import signal
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator

import rig
import soak_clients
from soak_clients import PROGRESS_S

# isort: split
import buckets
import clusters
import raw
import registries
import restores
import secured
import servers
import zoned
from clusters import Cluster, Node
from ours import ours, wait_for
from watched import address_in, http

ROUND_S, SAMPLE_S = 120, 10
RETENTION_S = 300
GROWTH_MAX = 1.1
#: A shorter run does not reach a steady state.
STEADY_MINUTES = 45
ADMIN = {"user": "admin", "password": secured.PASSWORD}

SHORT_RETENTION = {
    "log.retention.ms": RETENTION_S * 1000, "log.roll.ms": 20_000, "log.retention.check.interval.ms": 5000, "log.segment.delete.delay.ms": 5000,
    "log.cleaner.delete.retention.ms": 60_000, "log.cleaner.backoff.ms": 5000, "log.read.cache.max.bytes": 32 << 20,
    **{f"{topic}.segment.bytes": 1 << 20 for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")},
    # The backup keeps its journal for 720 intervals, and then for its window.
    "remote.log.backup.interval.ms": 500, "remote.log.backup.deleted.retention.ms": 120_000,
}
FEATURES = {
    "remote.log.manager.task.interval.ms": 5000, "remote.log.audit.interval.ms": 300_000, "replication.bucket.min.bytes.per.second": 0,
    "remote.log.backup.enable": "true", "remote.log.backup.password": secured.PASSWORD,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS;User:CN=nodes;User:admin",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SASL_SSL", "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    "balancer.enable": "true", "log.scrub.interval.ms": 120_000, "topic.policy.min.replication.factor": 2,
    "leader.imbalance.check.interval.seconds": 20, "default.replication.factor": 3,
}
SINGLE_NODE = {"min.insync.replicas": 1, "offsets.topic.replication.factor": 1, "transaction.state.log.replication.factor": 1,
               "transaction.state.log.min.isr": 1, "share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1}

type Sample = dict[str, float]


def say(text: str) -> None:
    print(time.strftime("%T"), text, file=sys.stderr, flush=True)


class Site:
    """The clusters and their bucket."""

    def __init__(self, home: pathlib.Path, undo: contextlib.ExitStack) -> None:
        self.home = home
        (home / "store").mkdir()
        self.bucket = undo.enter_context(buckets.BucketProxy(undo.enter_context(buckets.Minio(home / "store")).new_bucket()))
        common = clusters.LONG_TIMEOUTS | restores.SMALL | SHORT_RETENTION | clusters.over_quic(home)
        certificate = {"listener.name.apps.ssl.keystore.location": secured.issue(home, "broker", "/CN=broker")}
        self.nodes = undo.enter_context(Cluster([Node(home, node_id) for node_id in (1, 2, 3)], common | FEATURES | certificate | self.bucket.settings))
        self.region = undo.enter_context(Cluster([Node(home, 5)], common | SINGLE_NODE))

        secure_addresses = [f"127.0.0.1:{servers.free_port()}" for _ in self.nodes.nodes]
        for node, address in zip(self.nodes.nodes, secure_addresses, strict=True):
            registry, journal = f"127.0.0.1:{servers.free_port()}", home / f"journal-{node.id}"
            journal.mkdir()
            node.api = registries.Api(f"http://{registry}", authorization=f"Basic {base64.b64encode(":".join(ADMIN.values()).encode()).decode()}")
            node.configure(self.nodes.settings | {registries.LISTENER: registry, "log.journal.dirs": journal,
                                                  "listeners": f"PLAINTEXT://{node.address},CONTROLLER://{node.controller},APPS://{address}"})
        self.secure = clusters.QUIET | {
            "bootstrap.servers": ",".join(secure_addresses), "security.protocol": "SASL_SSL", "ssl.ca.location": str(home / "ca.pem"),
            "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "app", "sasl.password": secured.PASSWORD,
        }

    def start(self) -> None:
        self.nodes.start()
        for user in ("admin", "app"):
            self.run("kafka-configs", "--alter", "--user", user, "--add-config", f"SCRAM-SHA-512=[password={secured.PASSWORD}]")
        self.run("kafka-configs", "--alter", "--user", "app", "--add-config", "consumer_byte_rate=20000000")
        self.run("acls", "allow", "app", "producer,consumer", "--topic", "orders", "--group", "*")
        self.region[5].format(cluster_id="follower")
        ours("region", "add", "--from", self.nodes.client["bootstrap.servers"], "-b", self.region.start()[5].address)

    def run(self, *words: object, code: int | None = 0) -> servers.Ran:
        return ours(*words, "--bootstrap-server", self.nodes.client["bootstrap.servers"], timeout=2 * PROGRESS_S, code=code)

    def await_health(self) -> None:
        for check in (lambda: self.run("cluster", "status", code=None), lambda: ours("region", "status", "-b", self.region[5].address, code=None)):
            with contextlib.suppress(AssertionError):
                wait_for(lambda check=check: check().code == 0, PROGRESS_S, 1)
                continue
            raise AssertionError(f"still unhealthy after {PROGRESS_S} s:\n{check().out.decode()}")

    def monitor(self) -> None:
        for node in self.nodes.nodes:
            assert node.get("/metrics").status == 200
            console = address_in(node.said(), "console")
            token = json.loads(http(f"{console}/api/login", "POST", ADMIN, content_type="application/json").text)["token"]
            for route in ("overview", "topics"):
                response = http(f"{console}/api/{route}", authorization=f"Bearer {token}")
                assert response.status == 200, response

    def delete_shadows(self) -> None:
        """A follower keeps the topics that its primary has deleted."""
        for topic in raw.metadata(self.region[5].address):
            if topic.startswith("scratch-"):
                ours("topics", "delete", topic, "-b", self.region[5].address, code=None)

    def sample(self) -> Sample:
        def size_mb(*directories: pathlib.Path) -> float:
            # du exits with 1 if a file vanishes meanwhile.
            return int(subprocess.run(["du", "-sck", *directories], capture_output=True, check=False).stdout.split()[-2]) * 1024 / 1e6

        figures = {"Bucket, MB": size_mb(self.home / "store/minio" / self.bucket.bucket.name), "Bucket, objects": len(self.bucket.keys())}
        for name, node in (("Node 1", self.nodes[1]), ("Follower region", self.region[5])):
            with contextlib.suppress(OSError, AssertionError):
                figures[f"{name}, resident MB"] = rig.status(node.process.pid, "VmRSS") * 1024 / 1e6
                figures[f"{name}, descriptors"] = len(os.listdir(f"/proc/{node.process.pid}/fd"))
                figures[f"{name}, threads"] = rig.status(node.process.pid, "Threads")
        for node in self.nodes.nodes:
            figures[f"Node {node.id}, disk MB"] = size_mb(node.data, self.home / f"journal-{node.id}")
        return figures | {"Follower region, disk MB": size_mb(self.region[5].data)}


def kill(node_id: int, site: Site) -> None:
    site.nodes[node_id].kill()
    time.sleep(15)
    site.nodes[node_id].start().ready()


def freeze(node_id: int, site: Site) -> None:
    site.nodes[node_id].process.send_signal(signal.SIGSTOP)
    time.sleep(15)
    site.nodes[node_id].process.send_signal(signal.SIGCONT)


def restart(node_ids: tuple[int, ...], site: Site) -> None:
    for node_id in node_ids:
        site.run("cluster", "safe-to-stop", node_id, "--wait", PROGRESS_S)
        site.nodes[node_id].stop()
        site.nodes[node_id].start().ready()


def break_bucket(fault: Callable[[buckets.BucketProxy], contextlib.AbstractContextManager], site: Site) -> None:
    with fault(site.bucket):
        time.sleep(60)


def kill_during_outage(site: Site) -> None:
    with site.bucket.outage():
        kill(3, site)
        time.sleep(15)


def faults() -> Iterator[tuple[str, Callable[[Site], None]]]:
    yield "a rolling restart", functools.partial(restart, (1, 2, 3))
    yield "node 1 is killed", functools.partial(kill, 1)
    yield from itertools.cycle([
        ("the bucket returns 503", functools.partial(break_bucket, buckets.BucketProxy.outage)),
        ("node 2 is killed", functools.partial(kill, 2)),
        ("node 3 hangs", functools.partial(freeze, 3)),
        ("the bucket hangs", functools.partial(break_bucket, buckets.BucketProxy.hang)),
        ("nodes 2 and 3 restart", functools.partial(restart, (2, 3))),
        ("node 3 is killed while the bucket returns 503", kill_during_outage),
    ])


@contextlib.contextmanager
def sampling(site: Site) -> Iterator[list[Sample]]:
    samples, ends = list[Sample](), threading.Event()

    def run() -> None:
        while not ends.wait(SAMPLE_S):
            samples.append(site.sample())
    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield samples
        assert thread.is_alive(), "the sampling has failed"
    finally:
        ends.set()
        thread.join()


def soak(home: pathlib.Path, args: argparse.Namespace, undo: contextlib.ExitStack) -> list[Sample]:
    site = Site(home, undo)
    site.start()
    clients = undo.enter_context(soak_clients.Clients()).start(home, site.nodes, site.secure, args.mb_per_s)
    clients.await_progress()
    with sampling(site) as samples:
        end = time.monotonic() + 60 * args.minutes
        for name, fault in itertools.takewhile(lambda _: time.monotonic() < end, faults()):
            say(name)
            round_end = min(end, time.monotonic() + ROUND_S)
            fault(site)
            site.await_health()
            clients.await_progress()
            clients.orders.replay(90)
            clients.churn()
            site.delete_shadows()
            site.monitor()
            time.sleep(max(0, round_end - time.monotonic()))

    say("checking the records")
    assert zoned.count(site.bucket, zoned.DOWNLOADS), "nothing was replicated through the bucket"
    # The checks must not race with retention, and compare all that it has left.
    site.run("configs", "set", "broker", "default", "log.retention.ms=-1")
    clients.finish()
    site.await_health()
    clients.check_logs(site.nodes)
    clients.check_logs(site.region)
    site.run("backup")
    (home / "drill").mkdir()
    with restores.nodes(home / "drill", restores.SMALL, size=3) as drill:
        restores.Restore(home, site.bucket.settings | {"remote.log.backup.password": secured.PASSWORD})("--drill", "-b", drill.address)
        clients.check_logs(drill)
    print(f"Nothing was lost of {3 * (clients.order_count + sum(clients.counts.values())):,} records.\n")
    return samples


def medians(samples: list[Sample], parts: int) -> list[Sample]:
    """Of each figure, in equal parts of the run."""
    slices = [samples[len(samples) * part // parts:len(samples) * (part + 1) // parts] for part in range(parts)]
    return [{name: statistics.median(it[name] for it in part if name in it) for name in samples[-1]} for part in slices]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, usage=argparse.SUPPRESS)
    parser.add_argument("--minutes", type=int, default=60, help=f"at least 6; growth is judged from {STEADY_MINUTES} [default: 60]")
    parser.add_argument("--mb-per-s", type=float, default=1, help="of the largest topic [default: 1]")
    parser.add_argument("--keep", type=pathlib.Path, metavar="DIRECTORY", help="where the logs of the nodes and clients are copied")
    args = parser.parse_args()
    if args.minutes < 6 or args.mb_per_s <= 0:
        parser.error("--minutes must be at least 6, and --mb-per-s positive")
    rig.exit_after(60 * (args.minutes + 30))

    with rig.directory() as home, rig.cleanup() as undo:
        if args.keep:
            undo.callback(shutil.copytree, home, args.keep, dirs_exist_ok=True, ignore=shutil.ignore_patterns("minio", "journal-*", "*-[0-9]", "*-[0-9][0-9]"))
        samples = soak(home, args, undo)

    sixths = enumerate(medians(samples, 6), 1)
    print(rig.table({f"To minute {args.minutes * number // 6}": {name: f"{value:,.0f}" for name, value in part.items()} for number, part in sixths}))
    _, second, last = medians(samples, 3)
    growing = [name for name in last if last[name] > GROWTH_MAX * second[name]]
    if growing and args.minutes >= STEADY_MINUTES:
        sys.exit(f"\nStill growing: {'; '.join(growing)}")


if __name__ == "__main__":
    main()
