"""The same administrative calls to us and to Kafka 4.3.1, answers compared line by line.

`java/AdminCalls.java` prints a line a step. Lines that differ must be listed in DELIBERATE with the reason, and every entry
there must be needed: one that no longer matches a difference fails the test, so that the list tells the truth. With
`--against kafka` Kafka is compared with itself, which proves that what is printed does not depend on a run."""
import concurrent.futures
import re

import pytest
import servers

# (lines that it is about, reason). A line is known by what stands before its colon.
DELIBERATE = [
    (r"config of (topic|all brokers|the broker) min\.insync\.replicas",
     "Kafka formats with eligible leader replicas, which write a default for the whole cluster; one node has no use for them"),
    (r"config of the broker (core\..*|legacy\.clients|log\.scrub\..*|group\.(members\.bytes\.max|heartbeat\.hold\.ms)|zookeeper\.listener|region\..*|inter\.broker\.transport)",
     "settings of ours"),
    (r"config of the broker (group\.consumer\.reconciliation\..*|offsets\.topic\.delete\.enable)", "settings of ours"),
    (r"config of the broker (fetch\.sessions|group\.offsets|producer\.state|responses|transaction\.state)\.bytes\.max", "settings of ours"),
    (r"config of the broker ((admin|metrics)\.listener|burrow\..*)", "settings of ours"),
    (r"config of the broker (admin\.token|auto\.format\.enable|log\.journal\.dirs|balancer\..*|(decommissioned|duplicate|maintenance)\.brokers)", "settings of ours"),
    (r"config of the broker (admin\.)?schema\.registry\..*", "settings of ours"),
    (r"config of the broker remote\.log\.(backup\.|storage\.(?!manager\.|system\.)).*", "settings of ours"),
    (r"config of the broker (client\.rack\.subnets|(log\.read\.cache|remote\.log\.audit|replication\.bucket|topic\.policy)\..*)", "settings of ours"),
    (r"config of the broker sasl\.oauthbearer\.groups\.claim\..*", "settings of ours"),
    (r"config of the broker metadata\.max\.retention\.bytes", "by default, only what the snapshots need is retained"),
    (r"config of the broker share\.coordinator\.state\.topic\.prune\.interval\.ms", "Kafka has it too, and does not list it"),
    (r"config of an unknown group errors\.deadletterqueue\..*", "settings of Kafka 4.4"),
    (r"versions of (GET_TELEMETRY_SUBSCRIPTIONS|PUSH_TELEMETRY)", "a subscription exists, and Kafka has no receiver without a plugin"),
    (r"config of the broker (log\.remote\.copy\.lag|sasl\.oauthbearer\.allow\.unverified|errors\.deadletterqueue)\..*", "settings of Kafka 4.4"),
    (r"config of (the broker group\.|an unknown group )streams\..*(recovery\.lag|assignor|warmup|rack\.aware|task\.offset|topology).*",
     "settings of Kafka 4.4"),
    (r"versions of (API_VERSIONS|TXN_OFFSET_COMMIT|DELETE_GROUPS|STREAMS_GROUP_.*)", "versions of Kafka 4.4"),
    (r"config of the broker (broker\.(session\.timeout|heartbeat\.interval)\.ms|controller\.quorum\.((election|fetch)\.timeout\.ms|auto\.join\.enable)"
     r"|metadata\.log\.max\.record\.bytes\.between\.snapshots|max\.connections(\.per\.ip)?|socket\.listen\.backlog\.size|log\.dirs|process\.roles"
     r"|share\.coordinator\.state\.topic\.replication\.factor)", "the defaults in force here"),
    (r"config of the broker log\.dir", "where the data is; Kafka shows a default that does not count"),
    (r"config of topic (flush\.ms|retention\.ms|segment\.jitter\.ms|segment\.ms)|value of (retention|flush)\.ms of TOPIC 't''*",
     "set for the broker in another unit or under another name: that is told, while Kafka shows the value and calls it a default"),
    (r"alter configs broker, SASL", "nobody here acts on it, and somebody would count on that"),
    (r"unregister the broker itself", "Kafka takes a running broker out of the metadata, and no partition has a leader until it is started again"),
    (r"describe features", "the ranges of Kafka 4.4, and a single node has no eligible leader replicas"),
]


def transcript(kind):
    """The lines of one run by name, without the errors' messages, which are for people."""
    with servers.start_from_file(kind, SETTINGS) as server:
        done = servers.run(servers.java_program("AdminCalls", server.address, uses=["GroupWire", "Transcript"]), timeout=400)
    assert done.stdout.splitlines()[-1] == "end", "the program ended early:\n" + done.stdout[-2000:]
    lines = {}
    for line in done.stdout.splitlines()[:-1]:
        name, outcome = line.split(": ", 1)
        # A step that is taken again is another step.
        while name in lines:
            name += "'"
        lines[name] = outcome
    return lines


# What both are told besides what Kafka does not start without: a value of each kind of layer and unit, and names that nobody knows.
SETTINGS = {
    "log.retention.hours": "100", "log.roll.hours": "50", "log.roll.jitter.hours": "1", "log.flush.scheduler.interval.ms": "5000000",
    "offsets.topic.num.partitions": "4", "message.max.bytes": "1048576", "num.io.threads": "4", "group.initial.rebalance.delay.ms": "0",
    "group.consumer.heartbeat.interval.ms": "6000", "my.own.setting": "hidden", "zookeeper.connect": "127.0.0.1:0",
    "listener.name.plaintext.max.connections": "77",
}


def essence(outcome):
    return None if outcome is None else outcome.split(" # ")[0]


@pytest.mark.full
def test_admin_calls_are_answered_as_kafka_answers_them(request):
    against = request.config.getoption("--against")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        ours, theirs = pool.map(transcript, [against, "kafka"])
    assert len(theirs) > 600, len(theirs)
    differing = [name for name in {**theirs, **ours} if essence(ours.get(name)) != essence(theirs.get(name))]
    allowed = [] if against == "kafka" else DELIBERATE
    unused = [pattern for pattern, _ in allowed if not any(re.fullmatch(pattern, name) for name in differing)]
    unknown = [name for name in differing if not any(re.fullmatch(pattern, name) for pattern, _ in allowed)]
    shown = "\n".join(f"{name}\n    ours:  {ours.get(name)}\n    Kafka: {theirs.get(name)}" for name in unknown)
    assert not unknown, f"{len(unknown)} answers differ from Kafka's:\n{shown}"
    assert not unused, f"no longer different, take them out of the list: {unused}"
