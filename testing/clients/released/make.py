"""Makes a released version's data folders, which every later version must open (`test_released.py`).

usage: RINGLOG_BIN=PATH .cache/venv/bin/python testing/clients/released/make.py VERSION [END…]

For VERSION it writes VERSION-END.tar.xz beside this file, for each of ENDS. Each has the data
folder, and in `expected/` what that version said of it: records, settings and committed offsets, as JSON.
"""
import json
import pathlib
import shutil
import subprocess
import sys
import tarfile
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
import servers  # noqa: E402
from ours import ours  # noqa: E402

#: "configured" has every kind of metadata record, some in a snapshot and some behind it, and was killed.
ENDS = ["stopped", "killed", "from-kafka", "configured"]
#: Small, so that there are sealed segments, snapshots and indexes of many kinds in few bytes.
SMALL = ["segment.bytes=1048576", "index.interval.bytes=1024"]
TOPICS = {
    "orders": ["-p", "3", "-c", "retention.ms=-1"],
    "state": ["-p", "1", "-c", "cleanup.policy=compact", "-c", "min.cleanable.dirty.ratio=0.01"],
    "lazy": ["-p", "1", "-c", "flush.ms=200", "-c", "retention.ms=-1"],
    "gone": ["-p", "1"],
}


def use(broker, rounds):
    """Records of every codec, with keys, headers and nulls, from producers that count them; a group; settings; a deletion."""
    at = ["-b", broker.address]
    for topic, how in TOPICS.items():
        ours("topics", "create", topic, *how, *[part for setting in SMALL for part in ("-c", setting)], *at)
    for turn in range(rounds):
        codec = ["none", "gzip", "none", "snappy", "none", "lz4", "none", "zstd"][turn % 8]
        for topic in TOPICS:
            lines = "".join(f"k{i % 17}\t{topic} {turn} {i} {'x' * (i * 173 % 9000)}\n" for i in range(60))
            ours("produce", topic, "-K", "\t", "-H", f"turn={turn}", "-z", codec, *at, stdin=lines.encode())
    ours("produce", "state", "-k", "k3", "--null", "-", *at, stdin=b"-\n")
    ours("consume", "orders", "-g", "billing", "-s", "start", "-n", "100", *at)
    ours("configs", "set", "topic", "lazy", "max.message.bytes=123456", *at)
    ours("topics", "delete", "gone", *at)


def configure(broker):
    def alter(*how):
        servers.java("configs", "--bootstrap-server", broker.address, "--alter", "--entity-type", *how)
    alter("brokers", "--entity-name", 1, "--add-config", "max.connections.per.ip=5000")
    alter("brokers", "--entity-default", "--add-config", "message.max.bytes=2000000,log.retention.ms=999999999")
    broker.terminate()
    broker.start()
    alter("brokers", "--entity-default", "--delete-config", "log.retention.ms")
    alter("groups", "--entity-name", "billing", "--add-config", "consumer.session.timeout.ms=50000")
    alter("client-metrics", "--entity-name", "all", "--add-config", "interval.ms=70000")
    servers.java("topics", "--bootstrap-server", broker.address, "--alter", "--topic", "orders", "--partitions", 4)


def ask(broker):
    """What a version says of a broker's data: the same questions that the test asks."""
    at = ["-b", broker.address]
    said = {}
    for topic in [name for name in TOPICS if name != "gone"]:
        records = [json.loads(line) for line in ours("consume", topic, "-e", "-o", "json", *at).out.splitlines()]
        said[f"records of {topic}"] = sorted(records, key=lambda record: (record["partition"], record["offset"]))
        said[f"settings of {topic}"] = json.loads(ours("configs", "describe", "topic", topic, "-o", "json", *at).out)
    said["topics"] = json.loads(ours("topics", "list", "-o", "json", *at).out)
    said["offsets"] = json.loads(ours("groups", "describe", "billing", "-o", "json", *at).out)
    return said


def anonymous(entry):
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    return entry


def keep(name, folder, said):
    expected = folder.parent / "expected.json"
    expected.write_text(json.dumps(said, indent=0))
    with tarfile.open(HERE / f"{name}.tar.xz", "w:xz", preset=9) as archive:
        archive.add(folder, "data", filter=anonymous)
        archive.add(expected, "expected.json", filter=anonymous)


def take_over(folder):
    """A Kafka that was used in the same way, and then this version on its folder, which leaves its settings behind."""
    with servers.Kafka({"offsets.topic.num.partitions": 1}) as kafka:
        use(kafka, 10)
        kafka.terminate()
        shutil.move(kafka.folder / "data", folder)
    return servers.Ringlog(data=folder)


def main(version, *ends):
    for end in ends or ENDS:
        with tempfile.TemporaryDirectory() as beside:
            folder = pathlib.Path(beside) / "data"
            broker = take_over(folder) if end == "from-kafka" else servers.Ringlog(data=folder)
            try:
                if end == "configured":
                    use(broker, 2)
                    configure(broker)
                elif end != "from-kafka":
                    use(broker, 10)
                said = ask(broker)
            finally:
                broker.kill() if end in ["killed", "configured"] else broker.terminate()
            keep(f"{version}-{end}", folder, said)
    print(subprocess.run(["du", "-h", *HERE.glob("*.xz")], capture_output=True, text=True).stdout)


if __name__ == "__main__":
    main(*sys.argv[1:])
