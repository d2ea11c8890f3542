"""Our metadata log and its snapshots are Kafka's: its own tools read them, also where ours goes on behind what a Kafka wrote."""
import json
import re
import shutil
import subprocess

import pytest

import servers
import tiers
from ours import ours
from test_released import unpack

pytestmark = pytest.mark.ours


def dumped(files):
    """The records as kafka-dump-log decodes them, and the epochs of the batches."""
    out, err = servers.java("dump-log", "--cluster-metadata-decoder", "--files", ",".join(map(str, files)))
    # It says "-1 is followed by" of every segment that begins above 0.
    complaints = re.findall(r".*(?:Error|Exception|invalid bytes|isvalid: false| \d+ is followed by).*", out + err)
    assert not complaints
    records = [json.loads(line.split(" payload: ", 1)[1]) for line in out.splitlines() if " payload: " in line]
    return records, [int(epoch) for epoch in re.findall(r"partitionLeaderEpoch: (\d+)", out)]


@pytest.mark.parametrize("before", tiers.cases(["nothing", "f56da71-configured", "f56da71-from-kafka"], quick=["nothing"]))
def test_kafkas_tools_read_it(before, tmp_path):
    if before != "nothing":
        unpack(f"{before}.tar.xz", tmp_path)
    with servers.Ringlog(data=tmp_path / "data") as broker:
        at = ["-b", broker.address]
        ours("topics", "create", "kept", "-p", "2", "-c", "retention.ms=1234567", *at)
        ours("topics", "create", "dropped", *at)
        ours("topics", "delete", "dropped", *at)
        topics = servers.java("topics", "--bootstrap-server", broker.address, "--list")[0].split()
    folder = tmp_path / "data" / "__cluster_metadata-0"
    segments, snapshot = sorted(folder.glob("*.log")), max(folder.glob("*.checkpoint"))
    records, epochs = dumped([*segments, snapshot])
    # The first segment and the election take an epoch each.
    assert epochs == sorted(epochs) and set(epochs) == ({1, 2, 3} if "kafka" in before else {1, 2})
    made = [record["data"]["name"] for record in records if record["type"] == "TOPIC_RECORD"]
    assert (made.count("kept"), made.count("dropped")) == (2, 1), "in the log, and in the snapshot"

    whole = tmp_path / "whole" / "log" / segments[0].name
    whole.parent.mkdir(parents=True)
    whole.write_bytes(b"".join(segment.read_bytes() for segment in segments))
    for file in [whole, snapshot]:
        paths = ["topics/byName", "topics/byName/kept/1", "configs/TOPIC:kept/retention.ms"]
        line = servers.java_program("ShowMetadata", file, *paths)
        done = servers.run(line, timeout=120)
        assert "Exception" not in done.stderr, done.stderr
        names, partition, retention = done.stdout.splitlines()
        assert names.split() == sorted(topics) and "replicas=[1]" in partition and "1234567" in retention


def kafkas_file(tmp_path, *dirs):
    settings = servers.kafka_properties(servers.free_port(), servers.free_port(), ",".join(map(str, dirs)))
    return servers.write_properties(tmp_path / "server.properties", settings)


def serve(dirs, topic, records):
    """Starts Ringlog, and writes the last of the records, behind all others."""
    with servers.Ringlog(data=dirs[0], settings={"log.dirs": ",".join(map(str, dirs)), "num.partitions": 4}) as broker:
        for partition in range(4):
            ours("produce", topic, "-p", partition, "-b", broker.address, stdin=records[-1].encode())
        assert sorted(ours("consume", topic, "-e", "-b", broker.address).out.decode().split()) == sorted(4 * records)


@pytest.mark.full
@pytest.mark.migration
def test_half_a_hand_back_and_a_kafka_that_is_started_by_mistake_lose_nothing(tmp_path):
    dirs = [tmp_path / "a", tmp_path / "b"]
    config = kafkas_file(tmp_path, *dirs)

    def half_a_hand_back():
        shutil.copytree(dirs[0] / ".ringlog", tmp_path / "private")
        ours("hand-back", config)
        shutil.move(tmp_path / "private", dirs[0] / ".ringlog")

    def start_kafka():
        """Its controller leads and writes before its broker looks at the folder."""
        before = {file.name: file.stat().st_size for file in (dirs[0] / "__cluster_metadata-0").glob("*.log")}
        done = subprocess.run(servers.java_command("kafka.Kafka", config), capture_output=True, timeout=180)
        assert done.returncode != 0
        assert before != {file.name: file.stat().st_size for file in (dirs[0] / "__cluster_metadata-0").glob("*.log")}

    serve(dirs, "old", ["1"])
    ours("hand-back", config)
    serve(dirs, "new", ["1"])
    half_a_hand_back()
    serve(dirs, "new", ["1", "2"])
    start_kafka()
    serve(dirs, "new", ["1", "2", "3"])
    half_a_hand_back()
    start_kafka()
    serve(dirs, "new", ["1", "2", "3", "4"])
    serve(dirs, "old", ["1", "2"])


def test_kafka_gets_the_log_where_it_looks_for_it(tmp_path):
    dirs = [tmp_path / "a", tmp_path / "b"]
    serve(dirs, "t", ["1"])
    config = kafkas_file(tmp_path, *reversed(dirs))
    ours("hand-back", config)
    assert [(folder / "__cluster_metadata-0").exists() for folder in dirs] == [False, True]
    serve(dirs, "t", ["1", "2"])
