"""What a user who knows Kafka tries on the first evening, and what the commands tell them."""
import re

import pytest

import servers
from admin_calls import make_topic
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
