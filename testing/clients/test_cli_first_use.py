"""What a user who knows Kafka tries on the first evening, and what the commands tell them."""
import contextlib
import json
import os
import pty
import re
import socket
import subprocess

import pytest

import servers
from admin_calls import make_topic
from clusters import Cluster, Node
from ours import Running, command, described, ours, wait_for

pytestmark = pytest.mark.ours


def test_a_console_consumer_without_a_group_is_listed_and_commits_nothing(broker, small_topic):
    at = ("--bootstrap-server", broker.address)
    ours("produce", small_topic, *at, stdin=b"hello\n")
    with Running(command("kafka-console-consumer", "--topic", small_topic, "--from-beginning", *at)) as consumer:
        wait_for(lambda: consumer.lines == ["hello"])
        group = wait_for(lambda: re.search(r"(?m)^console-consumer-\d+$", ours("kafka-consumer-groups", "--list", *at).out.decode()))[0]
        wait_for(lambda: [member for member in described(broker, group)["members"] if member["assigned"]])
        assert consumer.interrupt() == 0
    assert (described(broker, group)["members"], described(broker, group)["offsets"]) == ([], [])


def test_the_status_names_assigned_partitions_without_an_offset(broker, topic):
    at = ("--bootstrap-server", broker.address)
    ours("groups", "reset", topic, "--topic", f"{topic}:0", "--to", 0, "--execute", *at)
    with Running(command("kafka-console-consumer", "--topic", topic, "--group", topic, "--command-property", "enable.auto.commit=false", *at)):
        wait_for(lambda: any(member["assigned"] for member in described(broker, topic)["members"]))
        ran = ours("groups", "status", topic, "-o", "json", *at)
    assert "omits 2 assigned partitions without a committed offset" in ran.err
    assert json.loads(ran.out)["groups"][0]["uncommitted_count"] == 2


def test_a_console_consumer_waits_for_no_rebalance_and_needs_no_group_acl():
    settings = {"group.initial.rebalance.delay.ms": 600_000, "allow.everyone.if.no.acl.found": "true",
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    with servers.start("ringlog", settings) as broker:
        at = ("--bootstrap-server", broker.address)
        make_topic(broker, "t", 1)
        ours("produce", "t", *at, stdin=b"hello\n")
        line = ("kafka-console-consumer", "--topic", "t", "--from-beginning", "--max-messages", 1, *at)
        assert ours(*line).out == b"hello\n"

        ours("kafka-acls", "--add", "--allow-principal", "User:other", "--group", "*", *at)
        ran = wait_for(lambda: "reading without a group" in (ran := ours(*line)).err and ran)
        assert ran.out == b"hello\n" and "GROUP_AUTHORIZATION_FAILED" in ran.err


@pytest.mark.parametrize("line, said", [
    ("kafka-topics --list --zookeeper {}", "waiting for {} to open a ZooKeeper session"),
    ("zookeeper-shell {} ls /", "waiting for {} to open a ZooKeeper session"),
    ("topics list --connect-timeout 60000 -b {}", "waiting for a connection to {}"),
    ("schemas list --registry-url http://{}", "waiting for the schema registry to respond"),
])
def test_a_wait_for_a_silent_port_is_explained(line, said):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        with Running(command(*line.format(address).split())) as tool:
            tool.await_error(said.format(address))


def test_a_wait_for_an_oauth_token_is_explained(broker, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        servers.write_properties(tmp_path / "client", {
            "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER",
            "sasl.oauthbearer.token.endpoint.url": f"http://127.0.0.1:{silent.getsockname()[1]}/",
            "sasl.oauthbearer.client.credentials.client.id": "id", "sasl.oauthbearer.client.credentials.client.secret": "secret"})
        with Running(command("topics", "list", "-b", broker.address, "--command-config", tmp_path / "client")) as tool:
            tool.await_error("waiting for an OAuth token")


def test_a_restore_explains_its_wait_for_a_silent_bucket(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        bucket = {"url": "s3://backups", "endpoint": f"http://127.0.0.1:{silent.getsockname()[1]}", "credentials": "static",
                  "access.key.id": "id", "secret.access.key": "secret"}
        lines = [f"remote.log.storage.{key}={value}" for key, value in bucket.items()]
        (tmp_path / "server.properties").write_text("\n".join([*lines, "remote.log.backup.password=a password that is long enough"]))
        with Running(command("restore", tmp_path / "server.properties", "--dry-run")) as tool:
            tool.await_error("looking for backups in s3://backups")


def test_the_search_for_a_running_controller_is_explained(tmp_path):
    node = Node(tmp_path, 1)
    with contextlib.ExitStack() as stack:
        silent = [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(20)]
        voters = [f"1@{node.controller}", *(f"{id}@127.0.0.1:{port}" for id, port in enumerate(silent, 2))]
        node.configure({"controller.quorum.voters": ",".join(voters)})
        with Running(command("format", node.file)) as tool:
            tool.await_error("checking whether a controller is running")


def test_a_slow_stray_directory_is_explained(tmp_path):
    """Opening a named pipe blocks, as a read from a slow disk does."""
    segment = tmp_path / "t-0" / f"{0:020}.log"
    segment.parent.mkdir()
    os.mkfifo(segment)
    with Running(command("strays", "read", segment.parent)) as tool:
        tool.await_error(f"checking {segment}")


@pytest.mark.parametrize("line, said", [
    ("kafka-console-consumer --topic", b"waiting for new records"),
    ("consume", b"waiting for new records"),
    ("produce --input json", b"Ctrl-D ends the input"),
])
def test_a_terminal_is_told_what_a_command_waits_for(broker, small_topic, line, said):
    screen, terminal = pty.openpty()
    os.set_blocking(screen, False)
    words = command(*line.split(), small_topic, "--bootstrap-server", broker.address)
    shown = bytearray()
    with open(screen, "rb", buffering=0) as screen, open(terminal), subprocess.Popen(words, stdin=terminal, stdout=terminal, stderr=terminal) as tool:
        try:
            wait_for(lambda: shown.extend(screen.read(4096) or b"") or said in shown)
        finally:
            tool.kill()


def test_safe_to_stop_does_not_wait_for_a_majority_that_cannot_exist(tmp_path):
    with Cluster([Node(tmp_path, 1), Node(tmp_path, 2)]) as cluster:
        cluster.start()
        ran = ours("cluster", "safe-to-stop", 1, "--wait", 3600, "-b", cluster[1].address, code=1)
        assert "waiting cannot make this safe" in ran.err and "fewer than three voters" in ran.err
        assert ran.out.startswith(b"node 1 is not safe to stop:\n")


def test_a_topic_is_purged_without_naming_its_partitions(broker, topic):
    at = ("-b", broker.address)
    for partition in range(3):
        ours("produce", topic, "-p", partition, *at, stdin=b"a\nb\n")
    ours("delete-records", f"{topic}:all:end", f"{topic}:1:1", *at)
    assert ours("consume", topic, "--exit", *at).out == b"b\n"
    assert ours("delete-records", f"{topic}:all:end", *at).out.decode() == "".join(f"{topic}-{n} begins at 2.\n" for n in range(3))
    ours("delete-records", f"{topic}-missing:all:end", *at, code=5)


def test_all_settings_include_the_default_durability(broker, small_topic):
    out = ours("configs", "describe", "topic", small_topic, "--all", "-b", broker.address).out.decode()
    assert re.findall(r"(?m)^durability +(\S+)", out) == ["fsync"]


def test_a_time_in_m_is_stated_in_minutes(broker, topic_name):
    for line in (["topics", "create", topic_name, "-c"], ["configs", "set", "topic", topic_name]):
        assert "retention.ms=6m means 6 minutes (360000 ms)" in ours(*line, "retention.ms=6m", "-b", broker.address).err
    assert ours(*line, "retention.ms=6min", "-b", broker.address).err == ""


def test_a_read_only_setting_names_its_dynamic_form(broker):
    err = ours("configs", "set", "broker", "default", "log.retention.hours=1", "-b", broker.address, code=1).err
    assert "hint: set log.retention.ms instead" in err


@pytest.mark.parametrize("word, meant", [("status", "cluster status"), ("serve", "start")])
def test_a_command_of_other_programs_suggests_ours(word, meant):
    assert f"did you mean `{meant}`?" in ours(word, code=2).err


@pytest.mark.parametrize("line, column", [("offsets", "FIRST"), ("log-dirs", "FOLDER"), ("groups describe", "END"), ("groups status", "COMPLETE"),
                                          ("groups reset", "BEFORE"), ("cluster status", "LEADS")])
def test_help_explains_the_columns_that_kafka_names_differently(line, column):
    assert re.search(rf"{column}\s+(is|and)\s", ours(*line.split(), "--help").out.decode())


def test_an_offset_beyond_the_end_says_where_the_partition_ends(broker, small_topic):
    ours("produce", small_topic, "-b", broker.address, stdin=b"a\nb\n")
    ran = ours("consume", small_topic, "-p", 0, "--offset", 99, "--exit", "-b", broker.address)
    assert ran.out == b"" and f"{small_topic}-0 ends at offset 2" in ran.err
