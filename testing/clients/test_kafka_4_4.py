"""What the metadata versions of Kafka 4.4 add, seen with its tools. If this breaks, a migrated 4.4 cluster ignores some ACLs."""
import pytest
import servers
from clusters import Cluster, Node
from ours import ours, wait_for

pytestmark = pytest.mark.ours


def tool(name, *args):
    return servers.java(f"org.apache.kafka.tools.{name}", *args, release="4.4.0")[0]


def test_acls_match_subnets_after_an_upgrade(tmp_path):
    settings = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}
    with Cluster([Node(tmp_path, 1)], settings) as cluster:
        at = ("--bootstrap-server", cluster.start()[1].address)
        for topic in ("near", "far"):
            cluster.create(topic, 1, 1)

        def allow(host, code=0):
            return ours("kafka-acls", *at, "--add", "--allow-principal", "User:*", "--allow-host", host, "--topic", "far", code=code).err

        assert "needs metadata.version 4.4-IV1" in allow("10.0.0.0/8", None)
        ours("kafka-features", *at, "upgrade", "--release-version", "4.4")
        assert "Invalid CIDR" in allow("10.0.0.0/33", None)

        allow("10.0.0.0/8")
        ours("acls", "allow", "ANONYMOUS", "describe", "--topic", "near", "--host", "127.0.0.0/8", *at)
        assert ours("kafka-topics", *at, "--list", "--exclude-internal").out.split() == [b"near"]


def test_a_standalone_node_upgrades_to_a_release():
    with servers.Ringlog() as node:
        at = ("--bootstrap-server", node.address)
        ours("kafka-topics", *at, "--create", "--topic", "t", "--config", "max.decompressed.message.bytes=1000")
        ours("kafka-features", *at, "upgrade", "--release-version", "4.4")

        node.kill_and_restart()
        assert b"FinalizedVersionLevel: 4.4-IV2" in ours("kafka-features", *at, "describe").out
        assert ours("kafka-get-offsets", *at, "--topic", "t").out == b"t:0:0\n"


@pytest.mark.full
def test_features_and_controller_removal(tmp_path):
    for words in (["version-mapping", "--release-version", "4.4"], ["feature-dependencies", "--feature", "share.version=2"]):
        assert ours("kafka-features", *words).out.decode() == tool("FeatureCommand", *words)

    with Cluster([Node(tmp_path, node_id) for node_id in (1, 2, 3)]) as cluster:
        at = ("--bootstrap-server", cluster.start()[1].address)
        cluster.await_voters()
        assert "share.version was upgraded to 2" in tool("FeatureCommand", *at, "upgrade", "--release-version", "4.4")

        cluster[3].stop()
        wait_for(lambda: len(ours("kafka-cluster", "list-endpoints", *at).out.splitlines()) == 3)
        assert tool("ClusterTool", "unregister-controller", *at, "--id", 3) == "Controller 3 is no longer registered.\n"
        assert "not currently registered" in ours("kafka-cluster", "unregister-controller", *at, "--id", 3, code=None).err

        cluster[3].start().votes()
        cluster[3].stop()
        removed = ours("kafka-metadata-quorum", *at, "remove-controller", "-i", 3, "-d", cluster[3].meta("directory.id"), "--unregister")
        assert removed.out.endswith(b"Unregistered KRaft controller 3\n")
