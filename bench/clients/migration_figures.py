"""Measures a migration and the mirror, and updates their table: `migration_figures.py PAGE`, with `bench` beside the release build of `ringlog`."""
import json
import os
import pathlib
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

from confluent_kafka.admin import AdminClient, NewTopic

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "testing" / "clients"))
import figures  # noqa: E402
import servers  # noqa: E402
from clusters import Cluster  # noqa: E402
from migrations import Site, Walker, WithZooKeeper, status  # noqa: E402
from ours import command, ours, wait_for  # noqa: E402

BROKER_BYTES, PARTITIONS, MIRRORED_BYTES, TURNS = 10**10, 10_000, 2 * 10**9, 3
WALKS, BACKOFF_MS = 2, 50
FIRST_CORE, LAST_CORE = min(os.sched_getaffinity(0)), max(os.sched_getaffinity(0))
KEPT = servers.ROOT / "target" / "migration-figures"
# As Kafka's scripts start a JVM.
servers.JAVA[:] = ["java", "-Xmx2g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-Xlog:disable", servers.JAVA[-1]]


def fill(address, topic, size, partitions=1):
    line = [pathlib.Path(command()[0]).with_name("bench"), "produce", "--bootstrap", address, "--topic", topic, "--record", 1000, "--batch", 64_000,
            "--partitions", partitions, "--warm-up", 0, "--seconds", 900, "--bytes-max", size, "--json"]
    subprocess.run(list(map(str, line)), check=True, capture_output=True, timeout=1000)


def three_kafkas(folder, settings=None):
    return Cluster([Site(folder, node_id) for node_id in (1, 2, 3)], {"transaction.state.log.num.partitions": 3, **(settings or {})})


def gaps(folder, settings):
    with three_kafkas(folder, settings) as cluster:
        cluster.start()
        with Walker(cluster, folder) as walker:
            time.sleep(20)
            walker.goes_on()
            for node in cluster.nodes:
                node.stop()
                node.start().ready()
                wait_for(lambda node=node: status(node)["waits_for"] is None, seconds=120)
                ours("kafka-leader-election", "--bootstrap-server", node.address, "--election-type", "preferred", "--all-topic-partitions", code=None)
                yield "restart", walker.goes_on()
            for verb, nodes in [("step", cluster.nodes), ("undo", cluster.nodes[::-1])]:
                for node in nodes:
                    node.migrate(verb)
                    yield verb, walker.goes_on()


def gap_rows(folder):
    for name, settings in [("Kafka's defaults", {}), (f"`replica.fetch.backoff.ms={BACKOFF_MS}`", {"replica.fetch.backoff.ms": BACKOFF_MS})]:
        found = [gap for _ in range(WALKS) for gap in gaps(pathlib.Path(tempfile.mkdtemp(dir=folder)), settings)]
        restart, step, undo = ([ms for kind, ms in found if kind == wanted] for wanted in ("restart", "step", "undo"))

        def shown(all_ms):
            return "; ".join(", ".join(f"{ms:,}" for ms in all_ms[at:at + 3]) for at in range(0, len(all_ms), 3)) + " ms"
        yield figures.verdict(f"**with {name}:** longest gap of a producer in each of three steps", "2,000 ms", shown(step), max(step) <= 2000)
        yield figures.verdict("the same against the goal for a planned shutdown, which each step has", "300 ms", f"{max(step):,} ms", max(step) <= 300)
        yield figures.verdict("in each step back", "2,000 ms", shown(undo), max(undo) <= 2000)
        yield figures.verdict("for comparison, in a rolling restart of the three Kafkas", "", shown(restart), None)
        for wanted, label in [("step", "migration step"), ("undo", "rollback step"), ("restart", "restart of a Kafka node")]:
            pauses = [ms for kind, ms in found if kind == wanted]
            yield f"Producer pause per {label}, {name}", f"{min(pauses):,} to {max(pauses):,} ms"


def counted(node, name):
    """`wchar` has all that a Kafka sends, `write_bytes` what goes to the disk."""
    return int(re.search(rf"^{name}: (\d+)", pathlib.Path(f"/proc/{node.pids()[0]}/io").read_text(), re.MULTILINE)[1])


def copied_rows(folder):
    """The other broker goes on alone, and takes records while this one is down."""
    first, second = Site(folder, 1), Site(folder, 2, "broker")
    with Cluster([first, second], {"min.insync.replicas": 1}) as cluster:
        cluster.start()
        cluster.create("large", 1, -1, replica_assignment=[[1, 2]])

        def size(node):
            return sum(it.stat().st_size for it in node.data.glob("large-0/*.log"))
        fill(first.address, "large", BROKER_BYTES)
        wait_for(lambda: size(first) == size(second), seconds=300)
        second.stop()
        fill(first.address, "large", BROKER_BYTES // 100)
        had, missed, began = size(second), size(first) - size(second), time.monotonic()
        before = counted(first, "wchar")
        second.migrate("step")
        seconds = time.monotonic() - began
        sent, written = counted(first, "wchar") - before, counted(second, "write_bytes")
        end = first.fetch("large", 0, 0).high_watermark
        wait_for(lambda: second.batches("large", 0, end - 1000) == first.batches("large", 0, end - 1000))
        yield figures.verdict(f"all that its leader sent until a Ringlog on {had / 1e9:.1f} GB of Kafka's was in sync", f"the {missed / 1e6:.1f} MB that it missed",
                              f"{sent / 1e6:.1f} MB, in {seconds:.0f} s", missed <= sent <= (1 + 64_000 / 2**20) * missed)
        yield figures.verdict("all that this Ringlog wrote to its disk meanwhile", "", f"{written / 1e6:.0f} MB", None)
        yield (f"Catch-up of a migrated broker with {had / 1e9:.1f} GB of logs, {missed / 1e6:.1f} MB behind",
               f"{seconds:.0f} s, {sent / 1e6:.1f} MB fetched, {written / 1e6:.0f} MB written")


def walk_rows(folder):
    with three_kafkas(folder) as cluster:
        cluster.start()
        admin = AdminClient(cluster.client)
        for n in range(PARTITIONS // 500):
            admin.create_topics([NewTopic(f"topic-{n}", 500, 3)])[f"topic-{n}"].result(120)
        wait_for(lambda: all(len(list(node.data.glob("topic-*/partition.metadata"))) == PARTITIONS for node in cluster.nodes), seconds=900, every=2)
        wait_for(lambda: status(cluster[1])["waits_for"] is None, seconds=600, every=2)
        began = time.monotonic()
        for node in cluster.nodes:
            print(node.migrate("step"), file=sys.stderr)
        seconds = time.monotonic() - began
        yield figures.verdict(f"three steps with {PARTITIONS:,} partitions of three replicas, without load", "600 s", f"{seconds:.0f} s", seconds <= 600)
        yield f"Migrating three idle nodes with {PARTITIONS:,} partitions, replication factor 3", f"{seconds:.0f} s"


def copy_rate(source, line_for):
    """MB a second from the first tenth on, which leaves a JVM its start."""
    os.sched_setaffinity(0, {FIRST_CORE})
    target = servers.Ringlog(["--shards", "1"])

    def copied():
        said = ours("kafka-get-offsets", "--bootstrap-server", target.address, "--topic", "large", code=None).out
        return sum(int(line.split(b":")[2]) for line in said.splitlines())
    total = sum(int(line.split(b":")[2]) for line in ours("kafka-get-offsets", "--bootstrap-server", source, "--topic", "large").out.splitlines())
    process = subprocess.Popen(["taskset", "-c", str(LAST_CORE), *line_for(target.address)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        first = wait_for(lambda: (count := copied()) >= total / 10 and count, seconds=300, every=0.05)
        began = time.monotonic()
        wait_for(lambda: copied() >= total, seconds=600, every=0.1)
        return (total - first) * 1000 / 1e6 / (time.monotonic() - began)
    finally:
        process.kill(), process.wait(), target.stop()


def mirror_rows(folder):
    os.sched_setaffinity(0, {FIRST_CORE})
    with WithZooKeeper(folder) as kafka:
        source = kafka.start().address
        ours("topics", "create", "large", "--partitions", 8, "-b", source)
        fill(source, "large", MIRRORED_BYTES, 8)

        def mirror_maker(target):
            factors = ("replication.factor", *(f"{it}.replication.factor" for it in ("checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "offset.storage",
                                                                                       "status.storage", "config.storage")))
            servers.write_properties(folder / "mm2.properties", {
                "clusters": "a,b", "a.bootstrap.servers": source, "b.bootstrap.servers": target, "a->b.enabled": "true", "a->b.topics": "large",
                "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy", "emit.heartbeats.enabled": "false",
                "b.producer.batch.size": 1 << 20, "b.producer.linger.ms": 10, "b.producer.buffer.memory": 128 << 20, "b.producer.send.buffer.bytes": -1,
                "a.consumer.max.poll.records": 5000, "a.consumer.receive.buffer.bytes": -1, **dict.fromkeys(factors, 1)})
            return servers.java_command("org.apache.kafka.connect.mirror.MirrorMaker", folder / "mm2.properties", classes=servers.ECOSYSTEM_LIBS.glob("connect-mirror*"))
        turns = [[copy_rate(source, it) for it in (lambda target: command("mirror", "start", "--from", source, "-b", target), mirror_maker)] for _ in range(TURNS)]
        own, theirs = (statistics.median(it) for it in zip(*turns, strict=True))
    os.sched_setaffinity(0, {FIRST_CORE, LAST_CORE})
    yield figures.verdict("the mirror on one core, against MirrorMaker 2", "3 ×", f"{own / theirs:.1f} ×: {own:,.0f} and {theirs:,.0f} MB/s", own >= 3 * theirs)
    yield "Throughput on one core, `ringlog mirror` / MirrorMaker 2", f"{own:,.0f} / {theirs:,.0f} MB/s"


def measured(part):
    """The rows of a part; those of an earlier run, if that did not get to write the page."""
    kept = KEPT / f"{part.__name__}.json"
    if not kept.exists():
        with tempfile.TemporaryDirectory(prefix="ringlog-figures-") as folder:
            os.environ["LOG_DIR"] = folder
            rows = list(part(pathlib.Path(folder)))
        KEPT.mkdir(parents=True, exist_ok=True)
        kept.write_text(json.dumps(rows))
    rows = json.loads(kept.read_text())
    print(figures.verdicts(rows), flush=True)
    return rows


def main(page):
    setup = figures.setup()
    rows = [row for part in (gap_rows, copied_rows, walk_rows, mirror_rows) for row in measured(part)]
    figures.write_section(pathlib.Path(page), "migration", rows, f"{setup}; pauses from {WALKS} runs of three steps, mirroring as the median of {TURNS} runs")
    shutil.rmtree(KEPT)


if __name__ == "__main__":
    main(sys.argv[1])
