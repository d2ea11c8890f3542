"""What the broker's log says. If this breaks, an operator cannot find out who changed what, or is misled by a forged line."""
import re
import subprocess

import pytest
from clusters import LONG_TIMEOUTS, Cluster, Node
from ours import ours, wait_for
from watched import Watched, commit, produce

pytestmark = pytest.mark.ours


def test_a_group_id_stays_on_its_line():
    with Watched() as broker:
        ours("produce", "t", "-b", broker.address, stdin=b"v")
        ours("consume", "t", "--group", "a\x1b[2J\r\nERROR forged\u2028", "--exit", "-b", broker.address)
        wait_for(lambda: "Stabilized" in broker.said())
        assert r"a\u{1b}[2J\r\nERROR forged\u{2028}" in broker.said()
        assert not re.search("[\x1b\r\u2028]|\nERROR", broker.said())


def changes(said):
    return re.findall(r'INFO (.*) principal="User:ANONYMOUS" client_id="janitor" address=127.0.0.1$', re.sub(r" \(id \S+\)", "", said), re.MULTILINE)


def test_each_change_is_logged_once_with_its_client(tmp_path):
    controller, broker, file = Node(tmp_path, 2, "controller"), Node(tmp_path, 1, "broker"), tmp_path / "client.properties"
    file.write_text("client.id=janitor\n")
    settings = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
                "min.insync.replicas": 1, "offsets.topic.replication.factor": 1}

    def run(line, code=0):
        ours(*line.split(), "--bootstrap-server", broker.address, "--command-config", file, code=code)

    with Cluster([controller, broker], LONG_TIMEOUTS | settings).start():
        run("topics create t -p 2 --config retention.ms=5000000")
        produce(broker.address, "t", [b"a", b"b"])
        commit(broker.address, "g", "t", {0: 1})
        run("topics create t", code=None)
        subprocess.run(["kcat", "-P", "-b", broker.address, "-t", "auto", "-X", "client.id=janitor"], input=b"v", check=True, timeout=60)
        run("configs set topic t retention.ms=1 --dry-run")
        acl = "--allow-principal User:bob --operation Read --topic t"
        for line in [
            "topics add-partitions t --total 3",
            "kafka-configs --alter --topic t --add-config segment.ms=7000000 --delete-config retention.ms",
            "kafka-configs --alter --broker-defaults --add-config plugin.key=s3cret",
            f"kafka-acls --add {acl}",
            f"kafka-acls --remove --force {acl}",
            "kafka-configs --alter --user bob --add-config SCRAM-SHA-512=[password=s3cret]",
            "kafka-configs --alter --user bob --delete-config SCRAM-SHA-512",
            "kafka-configs --alter --user bob --add-config producer_byte_rate=1000",
            "kafka-configs --alter --user bob --delete-config producer_byte_rate",
            "delete-records t:0:end",
            "groups delete g",
            "topics delete t",
        ]:
            run(line)

        controller.says("Deleted topic t"), broker.says("Deleted group g")
        assert changes(controller.said()) == [
            "Created topic t: partitions=2, replication.factor=1, retention.ms=5000000",
            "Created topic auto: partitions=1, replication.factor=1",
            "Increased the partitions of topic t from 2 to 3",
            "Changed the configuration of topic t: segment.ms=7000000, retention.ms unset",
            "Changed the configuration of all brokers: plugin.key=(hidden)",
            "Created ACL ALLOW User:bob READ on LITERAL TOPIC t from *",
            "Deleted ACL ALLOW User:bob READ on LITERAL TOPIC t from *",
            "Set the SCRAM-SHA-512 credential of user bob",
            "Deleted the SCRAM-SHA-512 credential of user bob",
            "Set the quota of user bob: producer_byte_rate=1000",
            "Deleted the quota producer_byte_rate of user bob",
            "Deleted topic t",
        ]
        assert changes(broker.said()) == ["Deleted the records of t-0 before offset 2", "Deleted group g"]
        assert "s3cret" not in controller.said() + broker.said()
