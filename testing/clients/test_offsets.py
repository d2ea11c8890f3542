"""Offsets of groups as an administrator handles them with Kafka's own tool, and how long they stay."""
import re
import time

import pytest
from confluent_kafka import Consumer, TopicPartition
from kafka.admin import KafkaAdminClient

import servers
from admin_calls import committed_offset, make_topic
from ours import wait_for
from test_groups import Member
from traffic import STAMP, send, subscribed


@pytest.fixture(scope="module")
def groups(broker):
    """Runs Kafka's tool for groups: what it wrote to either output."""
    def run(*words, check=True):
        return "".join(servers.java("consumer-groups", "--bootstrap-server", broker.address, *words, check=check))
    return run


def planned(out):
    """Partition and new offset of each row that a reset prints."""
    rows = [line.split() for line in out.splitlines()]
    return {int(row[2]): int(row[3]) for row in rows if len(row) == 4 and row[3].lstrip("-").isdigit()}


def test_resets_by_kafkas_tool(broker, groups, topic, tmp_path):
    # Ten records a partition, a second apart, by their timestamps.
    assert send(broker.client, topic, [{"value": b"%d" % i, "timestamp": STAMP + i // 3 * 1000, "partition": i % 3} for i in range(30)]) == []
    group = f"reset-{topic}"
    at = ("--reset-offsets", "--group", group, "--topic", topic)
    assert planned(groups(*at, "--to-offset", 4, "--dry-run")) == {0: 4, 1: 4, 2: 4}
    out = groups("--list")
    assert group not in out.split(), "trying it out makes no group"
    assert planned(groups(*at, "--to-offset", 4, "--execute")) == {0: 4, 1: 4, 2: 4}
    for words, expect in [
        (("--shift-by", 3), 7), (("--shift-by", -100), 0), (("--to-latest",), 10), (("--to-earliest",), 0),
        (("--to-datetime", time.strftime("%Y-%m-%dT%H:%M:%S.000", time.gmtime(STAMP / 1000 + 6))), None), (("--to-offset", 99), 10),
    ]:
        out = groups(*at, *words, "--execute")
        got = planned(out)
        # The stamp may lie within a second.
        assert got == {0: expect, 1: expect, 2: expect} if expect is not None else set(got.values()) <= {6, 7} and len(got) == 3, (words, out)
    plan = tmp_path / "plan.csv"
    plan.write_text(f"{topic},0,1\n{topic},2,3\n")
    assert planned(groups("--reset-offsets", "--group", group, "--from-file", plan, "--execute")) == {0: 1, 2: 3}
    out = groups("--describe", "--group", group)
    rows = {int(r[2]): r[3:6] for r in (line.split() for line in out.splitlines()) if r and r[0] == group}
    assert rows == {0: ["1", "10", "9"], 1: ["10", "10", "0"], 2: ["3", "10", "7"]}, out
    member = Member("confluent", broker.address, topic, group)
    wait_for(lambda: member.owned == {0, 1, 2} or member.error, what="a member owning all partitions")
    out = groups(*at, "--to-earliest", "--execute", check=False)
    assert "inactive" in out, out
    out = groups("--delete", "--group", group, check=False)
    assert "GroupNotEmptyException" in out or "not empty" in out, out
    wait_for(lambda: len(member.seen) >= 16 or member.error, what="the member reading from where the reset said")
    member.leave()
    assert {min(o for p, o in member.seen if p == q) for q in (0, 2)} == {1, 3}
    out = groups("--delete-offsets", "--group", group, "--topic", topic)
    assert "successful" in out.lower(), out
    out = groups("--delete", "--group", group)
    assert re.search("Deletion of requested consumer groups.*was successful", out), out


@pytest.mark.full
def test_offsets_end_a_minute_after_their_group(request, topic_name):
    """offsets.retention.minutes, end to end at its smallest: a group without members loses its offsets and goes; one that is in use
    keeps them, and its time begins when its last member leaves."""
    settings = {"offsets.retention.minutes": 1, "offsets.retention.check.interval.ms": 500, "group.initial.rebalance.delay.ms": 0}
    with servers.start(request.config.getoption("--against"), settings) as broker:
        make_topic(broker, topic_name, 1)
        live = subscribed(broker.client, "live", topic_name, **{"enable.auto.commit": False})
        wait_for(lambda: live.poll(0.1) is None and live.assignment(), what="the live group")
        live.commit(offsets=[TopicPartition(topic_name, 0, 5)], asynchronous=False)
        begin = time.monotonic()
        for group in "kept", "left", "kept":
            simple = Consumer({**broker.client, "group.id": group, "enable.auto.commit": False})
            simple.commit(offsets=[TopicPartition(topic_name, 0, 7)], asynchronous=False)

        def has_expired():
            live.poll(1)
            simple.commit(offsets=[TopicPartition(topic_name, 0, 8)], asynchronous=False)
            return committed_offset(broker.client, "left", topic_name) == -1001
        wait_for(has_expired, 180, what="an offset expiring")
        assert time.monotonic() - begin >= 59
        assert committed_offset(broker.client, "kept", topic_name) == 8, "the last commit counts"
        assert committed_offset(broker.client, "live", topic_name) == 5, "a group in use keeps its own"
        live.close()
        with KafkaAdminClient(bootstrap_servers=broker.address) as admin:
            listed = str(admin.list_groups())
        assert "live" in listed and "kept" in listed and "left" not in listed, listed
