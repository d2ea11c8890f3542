"""Configurations altered and described by unmodified clients and tools, their effects, and what is refused with which words."""
import contextlib
import re
import socket
import subprocess
import time

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from kafka.admin import ConfigResource as KafkaPythonResource
from kafka.admin import ConfigResourceType, KafkaAdminClient

import needs
import raw
import servers
import watched
from adapters import BY_NAME, Record
from admin_calls import make_topic
from clusters import ENDLESS_FETCHES, Cluster, Node
from ours import command, ours, wait_for
from raw import APPEND, BROKER, CLIENT_METRICS, DELETE, GROUP, LOGGER, SET, TOPIC
from servers import java
from test_cluster_metadata import contents
from traffic import STAMP


def overrides(broker, topic):
    """What is set on the topic itself."""
    described = raw.describe(broker.address, [(TOPIC, topic, None)])[0]
    assert described[2] == 0, described
    return {key: entry["value"] for key, entry in described[4].items() if entry["source"] == 1}


def value(broker, kind, name, key):
    entry = raw.describe(broker.address, [(kind, name, [key])])[0][4][key]
    return entry["value"], entry["source"]


def eventually(look, expected, seconds=60):
    """Kafka's broker follows its controller a moment later; ours has followed when it answers."""
    end = time.monotonic() + seconds
    while (got := look()) != expected and time.monotonic() < end:
        time.sleep(0.05)
    assert got == expected


def configs(broker, *args, check=True):
    out, err = java("configs", "--bootstrap-server", broker.address, *args, check=check)
    return out + err


def test_kafka_configs_for_topics(broker, topic):
    entity = ("--entity-type", "topics", "--entity-name", topic)
    out = configs(broker, *entity, "--alter", "--add-config", "retention.ms=60000,cleanup.policy=[compact,delete]")
    assert f"Completed updating config for topic {topic}." in out
    eventually(lambda: overrides(broker, topic), {"retention.ms": "60000", "cleanup.policy": "compact,delete"})
    out = configs(broker, *entity, "--describe")
    assert f"Dynamic configs for topic {topic} are:" in out
    assert ("  cleanup.policy=compact,delete sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:cleanup.policy=compact,delete, "
            "DEFAULT_CONFIG:log.cleanup.policy=delete}") in out
    assert "  retention.ms=60000 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=60000}" in out
    out = configs(broker, *entity, "--describe", "--all")
    assert len(re.findall(r"^  \S+=.* sensitive=false synonyms=\{.*\}$", out, re.M)) == 33, out
    assert "  segment.ms=604800000 sensitive=false synonyms={}" in out
    out = configs(broker, *entity, "--alter", "--delete-config", "cleanup.policy")
    assert f"Completed updating config for topic {topic}." in out
    eventually(lambda: overrides(broker, topic), {"retention.ms": "60000"})
    for given, said in [("retention.ms=x", "Invalid value x for configuration retention.ms: Not a number of type LONG"),
                        ("no.such.key=1", "Unknown topic config name: no.such.key"),
                        ("segment.bytes=1", "Value must be at least 1048576")]:
        assert said in configs(broker, *entity, "--alter", "--add-config", given, check=False)
    assert "doesn't exist" in configs(broker, "--entity-type", "topics", "--entity-name", topic + "-no", "--describe", check=False)
    assert overrides(broker, topic) == {"retention.ms": "60000"}


def test_kafka_configs_for_brokers_groups_and_loggers(broker, topic_name):
    one, every = ("--entity-type", "brokers", "--entity-name", "1"), ("--entity-type", "brokers", "--entity-default")
    try:
        assert "Completed updating config for broker 1." in configs(broker, *one, "--alter", "--add-config", "log.roll.ms=7000000")
        out = configs(broker, *every, "--alter", "--add-config", "log.roll.ms=8000000")
        assert "Completed updating default config for brokers in the cluster." in out
        eventually(lambda: value(broker, BROKER, "1", "log.roll.ms"), ("7000000", 2))
        # Kafka has followed for the broker, and then for its description, a moment later.
        shown = ("  log.roll.ms=7000000 sensitive=false synonyms={DYNAMIC_BROKER_CONFIG:log.roll.ms=7000000, "
                 "DYNAMIC_DEFAULT_BROKER_CONFIG:log.roll.ms=8000000, DEFAULT_CONFIG:log.roll.hours=168}")
        eventually(lambda: shown in configs(broker, *one, "--describe"), True)
        assert "  log.roll.ms=8000000 sensitive=false synonyms={DYNAMIC_DEFAULT_BROKER_CONFIG:log.roll.ms=8000000}" in configs(broker, *every, "--describe")
        out = configs(broker, *one, "--alter", "--add-config", "num.partitions=3", check=False)
        assert "Cannot update these configs dynamically: [num.partitions]" in out
        assert len(re.findall(r"^  \S+=", configs(broker, *one, "--describe", "--all"), re.M)) >= 340
    finally:
        for entity in (one, every):
            configs(broker, *entity, "--alter", "--delete-config", "log.roll.ms")
    group = ("--entity-type", "groups", "--entity-name", topic_name)
    assert f"Completed updating config for group {topic_name}." in configs(broker, *group, "--alter", "--add-config", "consumer.session.timeout.ms=50000")
    eventually(lambda: "consumer.session.timeout.ms=50000" in configs(broker, *group, "--describe"), True)
    out = configs(broker, *group, "--alter", "--add-config", "consumer.session.timeout.ms=1", check=False)
    assert "consumer.session.timeout.ms must be greater than or equal to group.consumer.min.session.timeout.ms" in out
    loggers = ("--entity-type", "broker-loggers", "--entity-name", "1")
    before = value(broker, LOGGER, "1", "root")[0]
    assert "Completed updating config for broker-logger 1." in configs(broker, *loggers, "--alter", "--add-config", "root=ERROR")
    assert "root=ERROR" in configs(broker, *loggers, "--describe")
    configs(broker, *loggers, "--alter", "--add-config", f"root={before}")


def test_kafka_client_metrics(broker, topic_name):
    at = ("--bootstrap-server", broker.address)
    java("client-metrics", *at, "--alter", "--name", topic_name, "--interval", "5000", "--metrics", "org.apache.kafka.consumer.",
         "--match", "client_id=a.*")
    eventually(lambda: topic_name in java("client-metrics", *at, "--list")[0], True)
    out, _ = java("client-metrics", *at, "--describe", "--name", topic_name)
    assert "interval.ms=5000" in out and "match=client_id=a.*" in out and "metrics=org.apache.kafka.consumer." in out, out
    out, err = java("client-metrics", *at, "--alter", "--name", topic_name, "--interval", "1", check=False)
    assert "interval must be between 100 and 3600000" in out + err
    java("client-metrics", *at, "--delete", "--name", topic_name)
    eventually(lambda: topic_name in java("client-metrics", *at, "--list")[0], False)


def test_kafka_python(broker, topic):
    with KafkaAdminClient(bootstrap_servers=broker.address) as admin:
        resource = KafkaPythonResource(ConfigResourceType.TOPIC, topic, {"retention.ms": "70000", "max.message.bytes": "2000"})
        admin.alter_configs([resource])
        eventually(lambda: overrides(broker, topic), {"retention.ms": "70000", "max.message.bytes": "2000"})
        assert topic in str(admin.describe_configs([KafkaPythonResource(ConfigResourceType.TOPIC, topic)]))
    with pytest.raises(Exception):
        BY_NAME["kafka-python"].produce(broker.address, topic, [Record(b"k", bytes(5000))], "none")


def test_confluent(broker, topic):
    admin = AdminClient(broker.client)

    def alter(*entries):
        resource = ConfigResource("topic", topic, incremental_configs=list(entries))
        for future in admin.incremental_alter_configs([resource]).values():
            future.result(60)

    alter(ConfigEntry("cleanup.policy", "compact", incremental_operation=AlterConfigOpType.APPEND))
    eventually(lambda: overrides(broker, topic), {"cleanup.policy": "delete,compact"})
    alter(ConfigEntry("cleanup.policy", "delete", incremental_operation=AlterConfigOpType.SUBTRACT),
          ConfigEntry("segment.ms", "60000", incremental_operation=AlterConfigOpType.SET))
    eventually(lambda: overrides(broker, topic), {"cleanup.policy": "compact", "segment.ms": "60000"})
    described = admin.describe_configs([ConfigResource("topic", topic)])
    entries = next(iter(described.values())).result(60)
    assert entries["segment.ms"].value == "60000" and not entries["segment.ms"].is_default
    assert entries["retention.ms"].is_default and not entries["retention.ms"].is_read_only
    with pytest.raises(Exception, match="Value must be at least 1048576"):
        alter(ConfigEntry("segment.bytes", "5", incremental_operation=AlterConfigOpType.SET))


def test_kafkajs_replaces(broker, topic):
    js = BY_NAME["kafkajs"]
    assert js.call("configure", broker.address, topic, '{"retention.ms": "80000", "segment.ms": "90000"}') is not None
    eventually(lambda: overrides(broker, topic), {"retention.ms": "80000", "segment.ms": "90000"})
    js.call("configure", broker.address, topic, '{"retention.ms": "81000"}')
    eventually(lambda: overrides(broker, topic), {"retention.ms": "81000"})


# What is asked, and what Kafka 4.3.1 answers.
REFUSALS = [
    ((TOPIC, "T", [("retention.ms", SET, None), ("segment.ms", SET, None)]), 42, "Null value not supported for : retention.ms, segment.ms"),
    ((TOPIC, "T", [("retention.ms", SET, "1"), ("retention.ms", SET, "2")]), 42, "Error due to duplicate config keys"),
    ((TOPIC, "T", [("retention.ms", APPEND, "1")]), 40, "Can't APPEND to key retention.ms because its type is not LIST."),
    ((TOPIC, "T", [("retention.ms", SET, "1"), ("min.insync.replicas", SET, "0")]), 40, "Invalid value 0 for configuration min.insync.replicas: Value must be at least 1"),
    ((TOPIC, "T", [("cleanup.policy", SET, "shred")]), 40, "Invalid value shred for configuration cleanup.policy: String must be one of: compact, delete"),
    ((TOPIC, "T", [("compression.gzip.level", SET, "0")]), 40, "Invalid value 0 for configuration compression.gzip.level: Value must be between 1 and 9 or equal to -1"),
    ((TOPIC, "T", [("compression.zstd.level", SET, "23")]), 40, "Invalid value 23 for configuration compression.zstd.level: Value must be no more than 22"),
    ((TOPIC, "T", [("preallocate", SET, "yes")]), 40, "Invalid value yes for configuration preallocate: Expected value to be either true or false"),
    ((TOPIC, "T", [("min.compaction.lag.ms", SET, "2"), ("max.compaction.lag.ms", SET, "1")]), 40, "conflict topic config setting min.compaction.lag.ms (2) > max.compaction.lag.ms (1)"),
    ((TOPIC, "T", [("remote.storage.enable", SET, "true")]), 40, "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage."),
    ((TOPIC, "T-no", [("retention.ms", SET, "1")]), 3, "The topic 'T-no' does not exist."),
    ((TOPIC, "", [("retention.ms", SET, "1")]), 42, "Default topic resources are not allowed."),
    ((3, "T", []), 42, "Unknown resource type 3"),
    ((BROKER, "2", [("log.retention.ms", SET, "1")]), 42, "Unexpected broker id, expected 1, but received 2"),
    ((BROKER, "x", [("log.retention.ms", SET, "1")]), 42, "Node id must be an integer, but it is: x"),
    ((BROKER, "1", [("log.retention.ms", APPEND, "1")]), 40, "Config value append is not allowed for config key: log.retention.ms"),
    ((BROKER, "", [("listeners", SET, "PLAINTEXT://:9")]), 42, "Cannot update these configs at default cluster level, broker id must be specified: [listeners]"),
    ((GROUP, "T", [("share.session.timeout.ms", SET, "1")]), 40, "share.session.timeout.ms must be greater than or equal to group.share.min.session.timeout.ms"),
    ((GROUP, "T", [("nokey", SET, "1")]), 40, "Unknown group config name: nokey"),
    ((GROUP, "", []), 42, "Default group resources are not allowed."),
    ((CLIENT_METRICS, "T", [("interval.ms", SET, "99")]), 42, "Invalid value 99 for interval.ms, interval must be between 100 and 3600000 (1 hour)"),
    ((CLIENT_METRICS, "T", [("match", SET, "client_id=[a")]), 40, "Illegal client matching pattern: client_id=[a"),
    ((CLIENT_METRICS, "", []), 42, "Subscription name can't be empty"),
    ((LOGGER, "1", [("nologger", SET, "INFO")]), 40, "Logger nologger does not exist!"),
    ((LOGGER, "1", [("root", SET, "OFF")]), 40, "Cannot set the log level of root to OFF as it is not a supported log level. Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN"),
    ((LOGGER, "1", [("root", DELETE, None)]), 42, "Removing the log level of the root logger is not allowed"),
    ((LOGGER, "2", [("root", SET, "INFO")]), 42, "Unexpected node id. Expected 1, but received 2"),
]


def test_refusals_word_for_word(broker, topic):
    before = overrides(broker, topic)
    for (kind, name, steps), code, message in REFUSALS:
        name, message = name.replace("T", topic), message.replace("T-no", topic + "-no")
        got = raw.incremental(broker.address, [(kind, name, steps)])
        assert got == [(kind, name, code, message)], steps
    twice = [(TOPIC, topic, [("retention.ms", SET, "1")]), (TOPIC, topic, [("segment.ms", SET, "2")])]
    assert [(code, said) for _, _, code, said in raw.incremental(broker.address, twice)] == [(42, "Each resource must appear at most once.")] * 2
    assert raw.replace(broker.address, [(LOGGER, "1", [("root", "INFO")])])[0][2:] == (42, "Unknown resource type 8")
    assert raw.incremental(broker.address, [(TOPIC, topic, [("retention.ms", SET, "5")])], validate_only=True)[0][2] == 0
    assert overrides(broker, topic) == before


def test_resources_are_listed(broker, topic):
    group, metrics = f"{topic}-g", f"{topic}-m"
    raw.incremental(broker.address, [(GROUP, group, [("consumer.session.timeout.ms", SET, "46000")]),
                                     (CLIENT_METRICS, metrics, [("interval.ms", SET, "100")])])
    eventually(lambda: (metrics, CLIENT_METRICS) in raw.list_resources(broker.address)[1], True)
    code, found = raw.list_resources(broker.address, [])
    assert code == 0 and {(group, GROUP), (metrics, CLIENT_METRICS), (topic, TOPIC), ("1", BROKER), ("1", LOGGER)} <= set(found)
    assert set(raw.list_resources(broker.address, [BROKER])[1]) == {("1", BROKER)}
    assert raw.list_resources(broker.address, [77]) == (35, [])
    assert raw.unregister(broker.address, 99) == (102, "Broker ID 99 is not currently registered")
    raw.replace(broker.address, [(GROUP, group, []), (CLIENT_METRICS, metrics, [])])
    eventually(lambda: {name for name, _ in raw.list_resources(broker.address, [])[1]} & {group, metrics}, set())


@pytest.fixture
def quick(request):
    """A broker that looks for segments to delete all the time, with its own data."""
    with servers.start(request.config.getoption("--against"), {"log.retention.check.interval.ms": 100, "log.initial.task.delay.ms": 0}) as server:
        yield server


def earliest(broker, topic):
    with Consumer({**broker.client, "group.id": "looks"}) as consumer:
        return consumer.get_watermark_offsets(TopicPartition(topic, 0), timeout=60)[0]


def test_retention_takes_effect_at_once_and_outlives_a_restart(quick, topic_name):
    make_topic(quick, topic_name, 1, {"segment.bytes": "1048576"})
    records = [Record(b"k", bytes(100_000), [], STAMP + i, 0) for i in range(40)]
    BY_NAME["kafka-python"].produce(quick.address, topic_name, records, "none")
    assert earliest(quick, topic_name) == 0
    steps = [("retention.bytes", SET, "1500000"), ("file.delete.delay.ms", SET, "0")]
    assert raw.incremental(quick.address, [(TOPIC, topic_name, steps)])[0][2] == 0
    eventually(lambda: earliest(quick, topic_name) > 0, True, 20)
    quick.terminate()
    quick.start()
    expected = {"segment.bytes": "1048576", "retention.bytes": "1500000", "file.delete.delay.ms": "0"}
    eventually(lambda: overrides(quick, topic_name), expected)
    start = earliest(quick, topic_name)
    assert start > 0
    assert raw.incremental(quick.address, [(TOPIC, topic_name, [("retention.ms", SET, "1"), ("retention.bytes", DELETE, None)])])[0][2] == 0
    eventually(lambda: earliest(quick, topic_name) == 40, True, 20)


def test_batches_are_rebuilt_as_the_topic_says(broker, topic):
    """compression.type and message.timestamp.type count from the next batch on."""
    js = BY_NAME["confluent-kafka"]

    def stored(index):
        js.produce(broker.address, topic, [Record(b"k", bytes(2000), [], STAMP, 0)], "none")
        got = js.consume(broker.address, topic, index + 1)
        return sorted(got, key=lambda record: record.timestamp)

    assert stored(0)[0].timestamp == STAMP
    raw.incremental(broker.address, [(TOPIC, topic, [("message.timestamp.type", SET, "LogAppendTime"), ("compression.type", SET, "zstd")])])
    eventually(lambda: len(overrides(broker, topic)), 2)
    stamps = [record.timestamp for record in stored(1)]
    assert stamps[0] == STAMP and abs(stamps[1] - time.time() * 1000) < 60_000


@pytest.mark.ours
def test_what_is_acknowledged_outlives_a_kill():
    with servers.Ringlog() as broker:
        make_topic(broker, "t", 2)
        for number in range(20):
            answer = raw.incremental(broker.address, [(TOPIC, "t", [("retention.ms", SET, str(number)), ("segment.ms", SET, str(number + 1))]),
                                                      (GROUP, "g", [("consumer.session.timeout.ms", SET, str(45000 + number))]),
                                                      (BROKER, "", [("log.roll.ms", SET, str(number + 1))])])
            assert [code for _, _, code, _ in answer] == [0, 0, 0]
            if number % 5 == 4:
                broker.kill_and_restart()
            assert overrides(broker, "t") == {"retention.ms": str(number), "segment.ms": str(number + 1)}
            assert value(broker, GROUP, "g", "consumer.session.timeout.ms") == (str(45000 + number), 8)
            assert value(broker, BROKER, "1", "log.roll.ms") == (str(number + 1), 3)


@pytest.mark.ours
def test_connections_and_log_levels_follow_at_once():
    with servers.Ringlog(transport="tcp") as broker:
        def is_refused(sock):
            try:
                raw.send(sock, 18, 0, b"")
                return sock.recv(1 << 16) == b""
            except ConnectionError:
                return True

        def opened(count):
            """How many of so many simultaneous connections are refused."""
            with contextlib.ExitStack() as stack:
                return sum(is_refused(stack.enter_context(socket.create_connection(("127.0.0.1", broker.port), 60))) for _ in range(count))

        assert opened(12) == 0
        assert raw.incremental(broker.address, [(BROKER, "1", [("max.connections", SET, "5")])])[0][2] == 0
        eventually(lambda: opened(12) >= 7, True)

        def lifted():
            try:
                return raw.incremental(broker.address, [(BROKER, "1", [("max.connections", DELETE, None)])])[0][2]
            except (OSError, AssertionError):
                return "refused"  # Connections that were just closed still count for a moment.
        eventually(lifted, 0)
        eventually(lambda: opened(12), 0)
        size = broker.log.stat().st_size
        raw.incremental(broker.address, [(LOGGER, "1", [("engine", SET, "TRACE"), ("broker", SET, "DEBUG"), ("node", SET, "DEBUG")])])
        eventually(lambda: broker.said()[size:].count("log levels were changed by a client"), 1)
        raw.incremental(broker.address, [(LOGGER, "1", [("root", SET, "FATAL"), ("engine", DELETE, None), ("broker", DELETE, None), ("node", DELETE, None)])])

        def logged():
            size = broker.log.stat().st_size
            opened(3)
            return broker.log.read_bytes()[size:]
        eventually(logged, b"")


@pytest.fixture
def standalone(tmp_path):
    with Node(tmp_path, 2_000_000).started({}) as node:
        yield node


@pytest.mark.ours
def test_a_dynamic_setting_without_effect_is_logged(standalone):
    ours("configs", "set", "broker", "default", "num.io.threads=9", "log.roll.ms=0", "log.retention.ms=5", "-b", standalone.address)
    standalone.says("dynamic settings without effect: log.roll.ms, num.io.threads\n")

    ours("topics", "create", "t", "--config", "local.retention.bytes=-2", "--config", "local.retention.ms=5", "-b", standalone.address)
    ours("configs", "set", "topic", "t", "remote.log.copy.disable=true", "-b", standalone.address)
    standalone.says("topic t: remote.log.copy.disable has no effect")
    assert re.findall(r"topic t: (\S+) has no effect", standalone.said()) == ["local.retention.ms", "remote.log.copy.disable"]


    ours("configs", "set", "broker", "default", "listener.name.absent.max.connections=5", "max.decompressed.message.bytes=9000000", "-b", standalone.address)
    standalone.says("dynamic settings without effect: listener.name.absent.max.connections, log.roll.ms, num.io.threads\n")


@pytest.mark.ours
def test_a_log4j_variable_is_reported_in_the_container(tmp_path, monkeypatch):
    monkeypatch.setenv("RINGLOG_CONTAINER", "1")
    monkeypatch.setenv("KAFKA_LOG4J_ROOT_LOGLEVEL", "TRACE")
    with Node(tmp_path, 2_000_000).started({}) as node:
        assert re.search("no effect here.*KAFKA_LOG4J_ROOT_LOGLEVEL", node.said()), node.said()


@pytest.mark.ours
def test_a_refused_start_does_not_register_a_new_log_directory(standalone, tmp_path):
    standalone.stop()
    before, both = contents(standalone.data), {"log.dirs": f"{standalone.data},{tmp_path / 'new'}"}
    # The node id is too large for this, which is among the last checks.
    standalone.configure({**both, "core.endpoints": "true"})
    assert standalone.start().process.wait(60) == 1
    assert "core.endpoints" in standalone.said()
    assert contents(standalone.data) == before
    assert not (tmp_path / "new").exists()

    standalone.configure(both)
    # The file descriptors suffice for the checks, but not for a driver on each shard.
    line = ["sh", "-c", 'ulimit -n 64 && exec "$@"', "sh", *command("start", standalone.file, "--io", "posix", "--shards", 32)]
    said = subprocess.run(line, capture_output=True, text=True, timeout=60).stderr
    assert re.search("the posix driver cannot start|cannot share a socket|cannot register", said), said
    assert contents(standalone.data) == before
    assert not (tmp_path / "new").exists()

    standalone.start().ready()


@pytest.mark.ours
def test_a_setting_for_another_role_is_logged(tmp_path):
    keys = {"leader.imbalance.check.interval.seconds": 7, "replica.fetch.backoff.ms": 7}
    with Cluster([Node(tmp_path, 2, "controller"), Node(tmp_path, 4, "broker")], keys) as cluster:
        assert [[key in node.said() for key in keys] for node in cluster.start().nodes] == [[False, True], [True, False]]


@pytest.mark.ours
def test_the_listen_backlog():
    with watched.Watched({"socket.listen.backlog.size": 77}) as broker:
        needs.program("ip")  # Its package has ss too.
        sockets = subprocess.check_output(["ss", "-Hltn", f"sport = :{broker.port}"], text=True)
        assert {line.split()[2] for line in sockets.splitlines()} == {"77"}


@pytest.mark.ours
def test_burrows_cluster_name_and_allowed_lag():
    with watched.Watched({"burrow.cluster.name": "east", "burrow.allowed.lag": 5, "burrow.intervals": 2, "burrow.min.distance.ms": 0}) as broker:
        def status(group, offset):
            watched.commit(broker.address, group, "t", {0: offset})
            found = broker.burrow(f"east/consumer/{group}/lag").get("status", {})
            return found.get("complete") == 1 and found["totallag"] == 10 - offset and found["status"]

        watched.create(broker.address, ["t"])
        watched.produce(broker.address, "t", [b"x"] * 10)
        wait_for(lambda: (status("within", 5), status("beyond", 4)) == ("OK", "ERR"))
        assert status("within", 5) == "OK"


@pytest.mark.ours
def test_the_scrub_keeps_to_its_rate(standalone):
    watched.create(standalone.address, ["t"], 4)
    watched.produce(standalone.address, "t", [{"value": bytes(50_000), "partition": index} for index in range(4)])
    standalone.stop()
    standalone.configure({"log.scrub.interval.ms": 100, "log.scrub.bytes.per.second": 100_000})
    begun = time.monotonic()
    # The first pass begins at a random log. A whole one has the four partitions.
    standalone.start().says("scrub finished segments=4")
    assert time.monotonic() - begun > 1.4, "only the first segment is read without a pause"


def lagging_follower(cluster, topics):
    """Stops broker 4, and writes 20 batches to each of these new topics."""
    cluster.start()
    for topic, config in topics.items():
        cluster.create(topic, 1, -1, replica_assignment=[[2, 4]], config={"min.insync.replicas": "1", **config})
    cluster[4].stop()
    for topic in topics:
        assert cluster.write(topic, [bytes(1000)] * 20, **{"batch.num.messages": 1}) == []
    return cluster[4]


@pytest.mark.ours
@pytest.mark.parametrize("side", ["leader", "follower"])
def test_a_replication_throttle_holds_until_it_is_removed(tmp_path, side):
    leader, rate = Node(tmp_path, 2, "broker"), f"{side}.replication.throttled.rate"
    with Cluster([Node(tmp_path, 6, "controller"), leader, Node(tmp_path, 4, "broker")], {"replica.fetch.max.bytes": 1}) as cluster:
        follower = lagging_follower(cluster, {"throttled": {f"{side}.replication.throttled.replicas": "*"}, "free": {}})
        ours("configs", "set", "broker", "default", f"{rate}=1", "-b", leader.address)
        follower.start().ready()
        cluster.settled("free")
        assert len(follower.batches("throttled", 0) or []) < 20
        ours("configs", "unset", "broker", "default", rate, "-b", leader.address)
        cluster.settled("throttled")


@pytest.mark.ours
def test_a_follower_limits_its_fetch_responses(tmp_path):
    leader = Node(tmp_path, 2, "broker")
    nodes = [Node(tmp_path, 6, "controller"), leader, Node(tmp_path, 4, "broker")]
    with Cluster(nodes, {"replica.fetch.response.max.bytes": 1, **ENDLESS_FETCHES}) as cluster:
        follower = lagging_follower(cluster, {"t": {}})
        follower.start().ready()
        # Each response has one batch. With the default, one has them all.
        wait_for(lambda: sum(watched.series(leader.get("/metrics").text, "ringlog_request_duration_seconds_count", api="Fetch")) >= 20)
