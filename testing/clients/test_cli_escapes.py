"""Names that clients choose cannot control the operator's terminal or forge rows. Records that were asked for stay raw."""
import json
import subprocess

import pytest
from confluent_kafka import Producer

import servers
from admin_calls import make_topic, set_configs
from ours import Running, command, described, ours, wait_for

pytestmark = pytest.mark.ours
NAME = "a\x1b[2J\u009b\nforged"
SHOWN = r"a\u{1b}[2J\u{9b}\nforged"


@pytest.fixture(scope="module")
def run():
    """Runs a command on a broker where a group, its member, a transaction, a quota, a setting and an ACL carry `NAME`."""
    acls = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    with servers.start("ringlog", {"group.initial.rebalance.delay.ms": 0, **acls}) as broker:
        at = ("--bootstrap-server", broker.address)
        client = {"bootstrap.servers": broker.address}
        make_topic(broker, "t", 1)
        ours("produce", "t", *at, stdin=b"\x1b[1mbold\n")
        set_configs(client, "topic", "t", {"mirror.source": NAME})
        ours("kafka-configs", "--alter", "--client", NAME, "--add-config", "producer_byte_rate=1000000", *at)
        ours("kafka-acls", "--add", "--allow-principal", f"User:{NAME}", "--operation", "read", "--group", NAME, *at)
        Producer(client | {"transactional.id": NAME}).init_transactions(60)

        with Running(command("consume", "t", "--group", NAME, "-X", f"client.id={NAME}", *at)):
            wait_for(lambda: (group := described(broker, NAME)) and [it["offset"] for it in group["offsets"]] == [1])
            words = {"NAME": [NAME], "UNUSED": [NAME + "2"], "AT": at}
            yield lambda line: ours(*[it for word in line.split() for it in words.get(word, [word])], *(() if "AT" in line else at), code=None)


@pytest.mark.parametrize("line", [
    "groups list",
    "groups describe NAME",
    "groups status",
    "groups delete NAME",
    "groups describe a\x1b[2Jforged",
    "groups reset NAME --to earliest",
    "groups reset UNUSED --to earliest",
    "transactions describe UNUSED",
    "transactions list",
    "transactions describe NAME",
    "transactions abort NAME",
    "configs set group NAME consumer.session.timeout.ms=50000 --dry-run",
    "acls list",
    "topics describe t",
    "configs describe topic t",
    "kafka-groups --list",
    "kafka-consumer-groups --list",
    "kafka-consumer-groups --list --state",
    "kafka-consumer-groups --describe --all-groups",
    "kafka-consumer-groups --describe --all-groups --members",
    "kafka-consumer-groups --delete --all-groups",
    "kafka-consumer-groups --reset-offsets --all-groups --all-topics --to-latest --dry-run",
    "kafka-topics --describe --topic t",
    "kafka-configs --describe --topic t",
    "kafka-configs --describe --entity-type clients",
    "kafka-configs --describe --entity-type groups",
    "kafka-configs --alter --client NAME --add-config producer_byte_rate=1000000",
    "kafka-share-groups --delete --group NAME",
    "kafka-acls --list",
    "kafka-transactions AT list",
])
def test_control_characters_are_shown_escaped(run, line):
    ran = run(line)
    said = ran.out.decode() + ran.err
    assert SHOWN in said
    assert not any(raw in said for raw in ("\x1b", "\u009b", "\nforged"))


def test_json_and_records_keep_their_content(run):
    out = run("groups list -o json").out.decode()
    assert "\u009b" not in out and NAME in json.loads(out)["groups"][0].values()
    assert run("consume t --exit").out == b"\x1b[1mbold\n"


def test_records_as_json_cannot_control_a_terminal():
    with servers.Ringlog() as broker:
        ours("produce", "t", "--key", NAME, "-b", broker.address, stdin=b"v\n")
        consumed = ours("consume", "t", "--exit", "-o", "json", "-b", broker.address).out.decode()
        broker.terminate()
        for line in (consumed, ours("strays", "read", f"{broker.folder}/t-0").out.decode()):
            assert line.isascii() and json.loads(line)["key"] == NAME


def test_a_certificates_subject_cannot_control_a_terminal(tmp_path):
    key, certificate, store, file = (tmp_path / name for name in ("key.pem", "certificate.pem", "store.pem", "server.properties"))
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=a\x1b[2J", "-keyout", key, "-out", certificate],
                   check=True, capture_output=True)
    store.write_text(key.read_text() + certificate.read_text())
    file.write_text(f"listeners=SSL://127.0.0.1:1\nssl.client.auth=required\nssl.keystore.location={store}\nssl.truststore.location={certificate}\n")
    out = ours("principal", file, certificate).out
    assert out.startswith(b"SSL: User:CN=a") and b"\x1b" not in out
