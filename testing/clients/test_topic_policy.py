"""The `topic.policy.*` settings. If this breaks, some client or command creates or alters topics that the policy forbids."""
import pytest
import servers
from clusters import LONG_TIMEOUTS, Cluster, Node
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic
from ours import Running, command, ours, wait_for
from restores import Restore, await_backup, backup_settings, records
from watched import Watched, http, produce

pytestmark = pytest.mark.ours
RULES = {"name.pattern": r"app\.[a-z]+", "min.replication.factor": 2, "min.insync.replicas": 2, "max.partitions": 4,
         "configs": "retention.ms=3600000..604800000,cleanup.policy=delete"}


def set_rules(address, rules):
    ours("configs", "set", "broker", "default", *(f"topic.policy.{key}={value}" for key, value in rules.items()), "-b", address)


def violated(futures):
    """The rule that a request for one topic has violated, or None."""
    [future] = futures.values()
    try:
        future.result(60)
    except KafkaException as exception:
        error = exception.args[0]
        assert error.code() == KafkaError.POLICY_VIOLATION, error
        return error.str().removeprefix("Violation of topic.policy.").split("=")[0]
    return None


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Two topics predate the policy, and `old` violates every rule. Node 2 forwards requests to the controller."""
    folder = tmp_path_factory.mktemp("policy")
    with Cluster([Node(folder, 1), Node(folder, 2, "broker")], {**LONG_TIMEOUTS, "offsets.topic.replication.factor": 1}) as cluster:
        cluster.start()
        cluster.create("old", 5, 1, config={"retention.ms": "-1", "min.insync.replicas": "1"})
        cluster.create("app.wide", 1, 2, config={"min.insync.replicas": "1"})
        set_rules(cluster[2].address, RULES)
        yield cluster


@pytest.mark.parametrize("validate_only", [True, False])
def test_an_admin_client_learns_the_violated_rule(cluster, validate_only):
    admin, name = AdminClient(cluster.client), f"app.{validate_only}".lower()
    for topic, rule in [(NewTopic("other", 1, 2), "name.pattern"), (NewTopic(name, 5, 2), "max.partitions"), (NewTopic(name), "min.replication.factor"),
                        (NewTopic(name, 1, replica_assignment=[[1]]), "min.replication.factor"),
                        (NewTopic(name, 1, 2, config={"min.insync.replicas": "1"}), "min.insync.replicas"),
                        (NewTopic(name, 1, 2, config={"retention.ms": "-1"}), "configs")]:
        assert violated(admin.create_topics([topic], validate_only=validate_only)) == rule
    cluster.create(name, 3, 2)

    for count, rule in [(5, "max.partitions"), (4, None)]:
        assert violated(admin.create_partitions([NewPartitions(name, count)], validate_only=validate_only)) == rule
    for operation, key, value, rule in [("SET", "retention.ms", "1", "configs"), ("SET", "retention.ms", "3600000", None),
                                        ("APPEND", "cleanup.policy", "compact", "configs"), ("SUBTRACT", "cleanup.policy", "delete", "configs")]:
        resource = ConfigResource("topic", name, incremental_configs=[ConfigEntry(key, value, incremental_operation=AlterConfigOpType[operation])])
        assert violated(admin.incremental_alter_configs([resource], validate_only=validate_only)) == rule
    for value, rule in [("1", "min.insync.replicas"), ("2", None)]:
        resource = ConfigResource("topic", name, set_config={"min.insync.replicas": value})
        assert violated(admin.alter_configs([resource], validate_only=validate_only)) == rule


def test_auto_creation_fails_and_logs_the_rule(cluster):
    admin = AdminClient({**cluster.client, "bootstrap.servers": cluster[2].address, "allow.auto.create.topics": True})
    assert admin.list_topics("app.auto", 60).topics["app.auto"].error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART
    assert any("app.auto cannot be auto-created: Violation of topic.policy.min.replication.factor" in node.said() for node in cluster.nodes)


def test_an_existing_topic_stays_usable_and_internal_topics_are_created(cluster):
    address = ["-b", cluster[2].address]
    produce(cluster[2].address, "old", [b"kept"])
    assert ours("consume", "old", "--group", "g", "--offset", "start", "--exit", *address).out == b"kept\n"
    ours("configs", "set", "topic", "old", "segment.ms=1h", *address)
    assert "topic.policy.configs" in ours("configs", "set", "topic", "old", "retention.ms=30d", *address, code=1).err
    assert "topic.policy.max.partitions" in ours("topics", "add-partitions", "old", "--total", 6, *address, code=1).err


def test_no_reassignment_lowers_the_replication_factor(cluster, tmp_path):
    (tmp_path / "plan").write_text('{"version": 1, "partitions": [{"topic": "app.wide", "partition": 0, "replicas": [1]}]}')
    for words in (["kafka-reassign-partitions", "--execute", "--reassignment-json-file", tmp_path / "plan"],
                  ["topics", "set-replication-factor", "app.wide", 1]):
        ran = ours(*words, "--bootstrap-server", cluster[2].address, code=1)
        assert "topic.policy.min.replication.factor=2" in ran.err + ran.out.decode()
    assert len(cluster.partitions("app.wide")[0].replicas) == 2


def test_the_console_obeys_the_policy():
    with Watched({"topic.policy.name.pattern": "app-.*", "admin.token": "t" * 32}) as node:
        status, text, _ = http(f"{node.console}/api/create-topic", "POST", {"name": "other"}, authorization=f"Bearer {"t" * 32}")
        assert status == 422 and "topic.policy.name.pattern" in text


def test_the_mirror_reports_violations_and_copies_the_rest():
    with Watched({}) as source, Watched({"topic.policy.configs": "retention.ms=..604800000"}) as target:
        for line in ["topics create forever --config retention.ms=-1", "topics create plain"]:
            ours(*line.split(), "-b", source.address)
        with Running(command("mirror", "start", "--from", source.address, "-b", target.address)) as mirror:
            mirror.await_error("topic 'forever' would have retention.ms=-1")
            wait_for(lambda: b"plain" in ours("topics", "list", "-b", target.address).out)

            ours("configs", "set", "topic", "plain", "retention.ms=30d", "segment.ms=7777777", "-b", source.address)
            mirror.await_error("retention.ms is not copied")
            wait_for(lambda: b"7777777" in ours("configs", "describe", "topic", "plain", "-b", target.address).out)
        assert b"forever" not in ours("topics", "list", "-b", target.address).out


def test_restores_are_exempt(tmp_path, directory_bucket):
    settings = backup_settings(directory_bucket)
    restore, strict = Restore(tmp_path, settings), {"name.pattern": "none", "max.partitions": 1, "configs": "retention.ms=..5"}
    with Watched(settings, data=tmp_path / "old") as old:
        ours("topics", "create", "t", "--partitions", 2, "-b", old.address)
        produce(old.address, "t", [b"a", b"b"])
        set_rules(old.address, strict)
        before = records(old, "t")
        await_backup(restore)
        restore("-b", old.address, "--topic", "t", "--as", "copy")
        assert records(old, "copy") == before
        old.kill()

    with Watched({**settings, "topic.policy.name.pattern": "none"}, data=tmp_path / "new") as new:
        restore("-b", new.address)
        assert records(new, "t") == before


@pytest.mark.full
def test_kafkas_tools_set_and_obey_the_policy():
    with Watched({}) as node:
        def run(tool, *words):
            return "".join(servers.java(tool, "--bootstrap-server", node.address, *words, check=False))

        defaults = ["--entity-type", "brokers", "--entity-default"]
        assert "is empty" in run("configs", *defaults, "--alter", "--add-config", "topic.policy.configs=[retention.ms=9..1]")
        run("configs", *defaults, "--alter", "--add-config", "topic.policy.configs=[retention.ms=1000..,cleanup.policy=delete],topic.policy.max.partitions=2")
        assert "topic.policy.configs=retention.ms=1000..,cleanup.policy=delete" in run("configs", *defaults, "--describe")

        assert "Violation of topic.policy.max.partitions=2" in run("topics", "--create", "--topic", "t", "--partitions", 3)
        assert "Created topic t" in run("topics", "--create", "--topic", "t")
        assert "Violation of topic.policy.configs" in run("configs", "--topic", "t", "--alter", "--add-config", "retention.ms=5")

        run("configs", *defaults, "--alter", "--delete-config", "topic.policy.max.partitions")
        assert "Created topic u" in run("topics", "--create", "--topic", "u", "--partitions", 3)
