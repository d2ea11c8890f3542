"""Data folders of released versions open whole, and again after this version has written to them."""
import json
import pathlib
import subprocess
import sys
import tarfile

import pytest

import needs
import servers
from ours import ours

RELEASED = pathlib.Path(__file__).resolve().parent / "released"
sys.path.insert(0, str(RELEASED))
import deployments  # noqa: E402
import make  # noqa: E402

pytestmark = pytest.mark.ours

#: The folders were made once; nothing in them may end by its age.
FOREVER = ["--override", "offsets.retention.minutes=2147483647"]


def archives(*kinds):
    return sorted(path.name for kind in kinds for path in RELEASED.glob(f"*-{kind}.tar.xz"))


def unpack(archive, into):
    with tarfile.open(RELEASED / archive) as packed:
        packed.extractall(into)


def newest(records):
    """What compaction keeps: of each key the last record."""
    return {(record["partition"], record["key"]): record for record in records if record["value"] is not None}


def same(said, expected):
    assert said.keys() == expected.keys()
    for question, answer in expected.items():
        if question == "records of state":
            assert newest(said[question]) == newest(answer)
        else:
            assert said[question] == answer, question


@pytest.mark.parametrize("archive", archives(*make.ENDS))
def test_its_data_folder_opens_whole(archive, tmp_path):
    unpack(archive, tmp_path)
    expected = json.loads((tmp_path / "expected.json").read_text())
    if not archive.endswith(("killed.tar.xz", "configured.tar.xz")):
        ours("verify", tmp_path / "data")
    for _ in range(2):
        with servers.Ringlog(FOREVER, data=tmp_path / "data") as broker:
            same(make.ask(broker), expected)
            ours("produce", "new", "-b", broker.address, stdin=b"one more\n")
            ours("topics", "delete", "new", "-b", broker.address)
        ours("verify", tmp_path / "data")
        said = broker.said()
        assert "ERROR" not in said
        if "from-kafka" in archive:
            # The settings stay as that version had them; the start says what Kafka had, and how to have it.
            assert "ringlog configs set topic state cleanup.policy=compact" in said
        else:
            assert " WARN " not in said


@pytest.mark.parametrize("archive", archives("node"))
def test_a_single_node_keeps_its_groups_transactions_users_and_acls(archive, tmp_path):
    unpack(archive, tmp_path)
    deployments.verify(tmp_path, "node")


@pytest.mark.parametrize("archive", archives("cluster"))
def test_a_cluster_and_its_region_keep_everything(archive, tmp_path):
    needs.program("openssl")
    unpack(archive, tmp_path)
    subprocess.run([*needs.network_namespace(), sys.executable, deployments.__file__, "verify", tmp_path, "cluster"], check=True)


def test_its_backup_restores_into_a_new_node(tmp_path):
    unpack("09e0ba73-stopped-node.tar.xz", tmp_path)
    deployments.verify_restore(tmp_path)


def test_its_data_folder_goes_to_kafka(tmp_path):
    """It took lz4 batches that Java's consumer cannot get past."""
    unpack("f56da71-stopped.tar.xz", tmp_path)
    expected = json.loads((tmp_path / "expected.json").read_text())
    port = servers.free_port()
    config = servers.write_properties(tmp_path / "server.properties", servers.kafka_properties(port, servers.free_port(), tmp_path / "data"))
    ours("hand-back", config)
    with servers.Kafka.on(config, port) as kafka:
        for topic in ["orders", "lazy"]:
            count = len(expected[f"records of {topic}"])
            out, _ = servers.java("console-consumer", "--bootstrap-server", kafka.address, "--topic", topic, "--from-beginning",
                                  "--max-messages", count, "--timeout-ms", 80000)
            assert len(out.splitlines()) == count, topic
