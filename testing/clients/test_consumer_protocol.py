"""The consumer protocol (KIP-848) by the clients that speak it: Kafka's Java consumer and librdkafka. Members come, go and die, both
assignors, patterns, static members, a broker that is killed, and groups that change their protocol while they work."""
import re

import pytest
from confluent_kafka import Consumer
from confluent_kafka.admin import AdminClient

import servers
import tiers
from admin_calls import make_topic
from ours import Running, described, wait_for
from servers import java, java_command, TOOLS
from test_groups import Member as ClassicMember, PollingMember
from traffic import fill

BRISK = {"group.consumer.heartbeat.interval.ms": "500", "group.consumer.min.heartbeat.interval.ms": "500",
         "group.consumer.session.timeout.ms": "6000", "group.consumer.min.session.timeout.ms": "6000",
         "group.initial.rebalance.delay.ms": "500"}


@pytest.fixture(scope="module")
def brisk(request):
    """A broker whose groups beat twice a second."""
    with servers.start(request.config.getoption("--against"), BRISK) as server:
        yield server


@pytest.fixture
def shared_topic(brisk, topic_name):
    make_topic(brisk, topic_name, 4)
    return topic_name


class Member(PollingMember):
    """A librdkafka consumer of the new protocol in a thread; `owned` is what it may read now, by topic and partition."""

    def __init__(self, address, topics, group, **settings):
        self.assigned = 0
        config = {"bootstrap.servers": address, "group.id": group, "group.protocol": "consumer",
                  "auto.offset.reset": "earliest", "auto.commit.interval.ms": 200,
                  "topic.metadata.refresh.interval.ms": 1000}
        config.update({key.replace("_", "."): value for key, value in settings.items()})
        super().__init__(self.run, config, topics)

    def run(self, config, topics):
        def assigned(consumer, partitions):
            self.assigned += 1
            consumer.incremental_assign(partitions)
        consumer = Consumer(config)
        consumer.subscribe(topics, on_assign=assigned)
        while self.running:
            m = consumer.poll(0.05)
            if m is not None and m.error() is None:
                self.seen.append((m.topic(), m.partition(), m.offset()))
            elif m is not None:
                raise AssertionError(m.error())
            self.owned = {(tp.topic, tp.partition) for tp in consumer.assignment()}
        consumer.close()


def partitions(topic, indexes=range(4)):
    return {(topic, index) for index in indexes}


def share(members, topic, sizes=None):
    """Whether the members share the topic's four partitions, none twice, in these sizes."""
    owned = [at for m in members for at in m.owned]
    failed = [m.error for m in members if m.error]
    assert not failed, failed
    return sorted(owned) == sorted(partitions(topic)) and (sizes is None or sorted(len(m.owned) for m in members) == sizes)


def kafka_describes(broker, group, *flags):
    out, _ = java("consumer-groups", "--bootstrap-server", broker.address, "--describe", "--group", group, *flags)
    return out


@pytest.mark.usefixtures("needs_java")
def test_members_come_and_go(brisk, shared_topic):
    fill(brisk, shared_topic, 100, 4)
    group = f"g-{shared_topic}"
    members = [Member(brisk.address, [shared_topic], group)]
    wait_for(lambda: share(members, shared_topic), what="the first member owning all partitions")
    members += [Member(brisk.address, [shared_topic], group) for _ in range(3)]
    wait_for(lambda: share(members, shared_topic, [1, 1, 1, 1]), what="four members with one partition each")
    members.pop(0).leave()
    members.pop(0).leave()
    wait_for(lambda: share(members, shared_topic, [2, 2]), what="two members with two partitions each")
    state = kafka_describes(brisk, group, "--state")
    assert re.search(r"uniform +Stable +2", state), state
    [m.leave() for m in members]
    assert "Empty" in kafka_describes(brisk, group, "--state")


def test_every_record_is_seen_while_members_change(brisk, shared_topic):
    group = f"all-{shared_topic}"
    first = Member(brisk.address, [shared_topic], group)
    fill(brisk, shared_topic, 200, 4)
    wait_for(lambda: len(first.seen) >= 50, what="reading")
    second = Member(brisk.address, [shared_topic], group)
    fill(brisk, shared_topic, 200, 4)
    wait_for(lambda: share([first, second], shared_topic, [2, 2]), what="two members sharing")
    first.leave()
    wait_for(lambda: len(set(first.seen + second.seen)) == 400, what="every record seen")
    second.leave()


@pytest.mark.parametrize("assignor", ["uniform", "range"])
@pytest.mark.usefixtures("needs_java")
def test_both_assignors(brisk, topic_name, assignor):
    topics = [f"{topic_name}-a", f"{topic_name}-b"]
    [make_topic(brisk, topic, 4) for topic in topics]
    group = f"{assignor}-{topic_name}"
    members = [Member(brisk.address, topics, group, group_remote_assignor=assignor) for _ in range(2)]
    everything = set().union(*(partitions(topic) for topic in topics))
    wait_for(lambda: set().union(*(m.owned for m in members)) == everything and all(len(m.owned) == 4 for m in members),
             what="two members sharing two topics")
    if assignor == "range":
        for m in members:
            assert len({index for _, index in m.owned}) == 2, f"the same partitions of both topics: {m.owned}"
    assert assignor in kafka_describes(brisk, group, "--state")
    [m.leave() for m in members]


def test_an_assignor_that_is_not_there(brisk, shared_topic):
    member = Member(brisk.address, [shared_topic], f"no-{shared_topic}", group_remote_assignor="best")
    wait_for(lambda: member.error, what="an error")
    assert "UNSUPPORTED_ASSIGNOR" in str(member.error) or "assignor" in str(member.error).lower(), member.error


def test_a_pattern_finds_new_topics(brisk, topic_name):
    make_topic(brisk, f"{topic_name}-x1", 4)
    member = Member(brisk.address, [f"^{topic_name}-x[0-9]+"], f"rx-{topic_name}")
    wait_for(lambda: member.owned == partitions(f"{topic_name}-x1"), what="the topic that is there")
    make_topic(brisk, f"{topic_name}-x2", 4)
    make_topic(brisk, f"{topic_name}-y2", 4)
    wait_for(lambda: member.owned == partitions(f"{topic_name}-x1") | partitions(f"{topic_name}-x2"), 40, what="the new topic")
    member.leave()


def test_a_pattern_that_re2_does_not_know(brisk, topic_name):
    """librdkafka takes a back reference, RE2 does not."""
    member = Member(brisk.address, [rf"^{topic_name}(a)\1"], f"bad-{topic_name}")
    wait_for(lambda: member.error, what="an error")
    assert "regular expression" in str(member.error).lower() or "REGULAR" in str(member.error), member.error


def test_a_dead_member_is_replaced(brisk, shared_topic):
    group = f"dead-{shared_topic}"
    Member.die_with(4, brisk.address, [shared_topic], group)
    survivor = Member(brisk.address, [shared_topic], group)
    wait_for(lambda: share([survivor], shared_topic), what="the survivor taking over after the session timeout")
    survivor.leave()


def test_a_static_member_comes_back_to_its_share(brisk, shared_topic):
    group = f"st-{shared_topic}"
    members = [Member(brisk.address, [shared_topic], group, group_instance_id=f"i{i}") for i in range(2)]
    wait_for(lambda: share(members, shared_topic, [2, 2]), what="two static members sharing")
    owned, others = members[0].owned, members[1].assigned
    members[0].leave()
    again = Member(brisk.address, [shared_topic], group, group_instance_id="i0")
    wait_for(lambda: again.owned == owned, what="the share it had")
    assert members[1].assigned == others, "the other one noticed nothing"
    again.leave()
    members[1].leave()


@pytest.mark.parametrize("library", tiers.cases(["confluent", "cooperative", "kafka_python"], quick=["confluent"]))
def test_a_group_changes_its_protocol_and_back(brisk, shared_topic, library):
    """The classic members are replaced one by one, and then the other way round; nobody stops."""
    fill(brisk, shared_topic, 100, 4)
    group = f"up-{library}-{shared_topic}"
    old = ClassicMember(library, brisk.address, shared_topic, group)
    wait_for(lambda: old.owned == {0, 1, 2, 3} or old.error, what="the classic member owning all partitions")
    new = Member(brisk.address, [shared_topic], group)

    def both():
        assert old.error is None and new.error is None, (old.error, new.error)
        return len(old.owned) == len(new.owned) == 2 and old.owned | {p for _, p in new.owned} == {0, 1, 2, 3}
    wait_for(both, 40, what="both protocols sharing")
    assert group_type(brisk, group) == "CONSUMER"
    new.leave()
    wait_for(lambda: old.owned == {0, 1, 2, 3} or old.error, 40, what="the classic member owning all again")
    assert group_type(brisk, group) == "CLASSIC"
    new = Member(brisk.address, [shared_topic], group)
    wait_for(both, 40, what="both protocols sharing again")
    old.leave()
    wait_for(lambda: share([new], shared_topic), what="the new member owning all")
    assert group_type(brisk, group) == "CONSUMER"
    wait_for(lambda: len({at[1:] for at in new.seen} | set(old.seen)) == 100, what="every record seen")
    new.leave()


def group_type(broker, group):
    admin = AdminClient({"bootstrap.servers": broker.address})
    listing = admin.list_consumer_groups().result()
    return next(g.type.name for g in listing.valid if g.group_id == group)


def test_the_java_consumer(brisk, shared_topic):
    group = f"j-{shared_topic}"
    fill(brisk, shared_topic, 100, 4)
    with Running(java_command(TOOLS["console-consumer"], "--bootstrap-server", brisk.address, "--topic", shared_topic, "--group", group,
                              "--from-beginning", "--command-property", "group.protocol=consumer")) as first:
        wait_for(lambda: len(first.lines) == 100, what="the Java consumer reading everything")
        second = Member(brisk.address, [shared_topic], group)
        wait_for(lambda: len(second.owned) == 2, what="a Java consumer and a librdkafka one sharing")
        members = kafka_describes(brisk, group, "--members", "--verbose")
        assert len(re.findall(shared_topic, members)) >= 3, members
        assert len(re.findall(r"\bconsumer\b.*", members, re.I)) >= 1, members
        out = kafka_describes(brisk, group)
        assert len(re.findall(rf"\s{shared_topic} ", out)) == 4, out
        first.process.terminate()
        first.wait(60)
        wait_for(lambda: share([second], shared_topic), what="the other one taking over")
        second.leave()
        java("consumer-groups", "--bootstrap-server", brisk.address, "--delete", "--group", group)


@pytest.mark.usefixtures("needs_java")
def test_offsets_of_topics_that_are_read_cannot_be_deleted(brisk, shared_topic):
    group = f"od-{shared_topic}"
    fill(brisk, shared_topic, 100, 4)
    member = Member(brisk.address, [shared_topic], group)
    wait_for(lambda: len(member.seen) == 100, what="reading")
    delete = ("consumer-groups", "--bootstrap-server", brisk.address, "--delete-offsets", "--group", group, "--topic", shared_topic)
    out, err = java(*delete, check=False)
    assert "subscri" in (out + err).lower(), out + err
    out, err = java("consumer-groups", "--bootstrap-server", brisk.address, "--delete", "--group", group, check=False)
    assert "not empty" in out + err or "NonEmpty" in out + err, out + err
    member.leave()
    wait_for(lambda: "Successful" in java(*delete, check=False)[0], what="deletion once nobody reads")


@pytest.mark.ours
@pytest.mark.usefixtures("needs_java")
def test_a_killed_broker_keeps_the_group(topic_name):
    # No session ends while the members reconnect.
    with servers.start("ringlog", BRISK | {"group.consumer.session.timeout.ms": "60000"}) as broker:
        make_topic(broker, topic_name, 4)
        fill(broker, topic_name, 100, 4)
        group = f"k-{topic_name}"
        members = [Member(broker.address, [topic_name], group, group_instance_id="i0"), Member(broker.address, [topic_name], group)]
        wait_for(lambda: share(members, topic_name, [2, 2]), what="two members sharing")
        wait_for(lambda: len({at for m in members for at in m.seen}) == 100, what="everything read")
        ids = sorted(re.findall(r"rdkafka.*?/", kafka_describes(broker, group, "--members")))
        before = [m.assigned for m in members]
        owned = [m.owned for m in members]
        wait_for(lambda: [it["lag"] for it in described(broker, group)["offsets"]] == [0] * 4, what="everything committed")
        broker.kill_and_restart()
        fill(broker, topic_name, 100, 4)
        wait_for(lambda: len({at for m in members for at in m.seen}) == 200, 40, what="reading goes on")
        assert [m.owned for m in members] == owned and [m.assigned for m in members] == before, "nobody had to rebalance"
        assert sorted(re.findall(r"rdkafka.*?/", kafka_describes(broker, group, "--members"))) == ids
        assert group_type(broker, group) == "CONSUMER"
        [m.leave() for m in members]


@pytest.mark.ours
@pytest.mark.usefixtures("needs_java")
def test_kafkas_dump_log_reads_the_records(topic_name):
    """Every kind of record of such a group, as Kafka's own decoder understands it."""
    with servers.start("ringlog", BRISK) as broker:
        make_topic(broker, topic_name, 4)
        member = Member(broker.address, [f"^{topic_name}.*"], f"dl-{topic_name}", group_instance_id="i0")
        wait_for(lambda: member.owned == partitions(topic_name), what="the member owning all partitions")
        broker.terminate()
        logs = [p for p in broker.folder.glob("**/__consumer_offsets-*/*.log") if p.stat().st_size > 0]
        out = "".join(java("dump-log", "--offsets-decoder", "--files", log)[0] for log in logs)
        for kind in (3, 5, 6, 7, 8, 16):
            assert re.search(rf'key: {{"type":"?{kind}"?,', out), (kind, out)
        assert '"instanceId":"i0"' in out and f"^{topic_name}.*" in out, out
        assert re.search(r'"partitions":\[0,1,2,3\],"assignmentEpochs":\[\d', out), out
        member.running = False
