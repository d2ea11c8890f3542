"""Fixtures: one broker for the whole run (`--against kafka` runs the same tests on Kafka 4.3.1), a fresh topic a test.

The whole suite runs in several processes at a time, each with a `broker` of its own. A new `test_*.py` is found by itself. Its tests

* may run in any order, in different processes, beside others. Those that share a fixture of their module stay together;
* take names from `topic_name` and ports from `servers.free_port`, and files from `tmp_path`;
* may kill, restart and configure `broker`: they have it for themselves until they end, and leave it running and as it was;
* wait for a condition (`test_groups.until`) with a limit that a busy machine keeps: half a minute, not two seconds;
* compare times with what would happen otherwise (a wait of twenty seconds), or take the best of many tries.
"""
import itertools
import os
import re
import signal
import time

import pytest

import clusters
import servers


# A shell starts what runs in its background with Ctrl-C ignored, and Java's tools would never end with it.
signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_addoption(parser):
    parser.addoption("--against", choices=["ringlog", "kafka"], default="ringlog",
                     help="which broker the suite starts; kafka checks the suite itself")
    parser.addoption("--transport", choices=["tcp", "quic"], default="tcp",
                     help="quic starts every Ringlog without TCP, behind a gateway")
    parser.addoption("--links", choices=["tcp", "quic"], default="tcp", help="what the nodes of a cluster speak to each other")
    parser.addoption("--list-failed", metavar="FILE", help="where the tests that failed are written, one a line")
    parser.addoption("--short", action="store_true", help="leaves out the tests that SECOND_OF_A_KIND names")
    parser.addoption("--kills", type=int, default=25, help="how often the crash test kills the broker")
    parser.addoption("--transactions", type=int, default=500, help="how many transactions each client makes")
    parser.addoption("--topics", type=int, default=10_000, help="how many topics the console has to list")
    parser.addoption("--fire-seconds", type=int, default=8, help="how long groups are under fire")
    parser.addoption("--fire-seed", type=int, default=0, help="what happens to them and when; 0 draws one")


def pytest_configure(config):
    servers.Ringlog.transport = config.getoption("--transport")
    clusters.Cluster.links = config.getoption("--links")
    config.addinivalue_line("markers", "ours: needs the ringlog process itself (its files, its signals)")


def pytest_terminal_summary(terminalreporter, exitstatus, config):
    if exitstatus == pytest.ExitCode.TESTS_FAILED and config.getoption("--list-failed") and not hasattr(config, "workerinput"):
        reports = terminalreporter.stats.get("failed", []) + terminalreporter.stats.get("error", [])
        with open(config.getoption("--list-failed"), "w") as file:
            # Without the name of their group.
            file.writelines(sorted({report.nodeid.split("@test_")[0] + "\n" for report in reports}))


#: Files whose tests take longest, which begin first: else everybody waits for them in the end.
LONGEST = ["test_fire", "test_their_suites", "test_exactly_once", "test_cluster_kafka", "test_cluster", "test_regions",
           "test_console", "test_security", "test_migrate", "test_mirror", "test_rights", "test_metrics", "test_offsets", "test_heartbeats",
           "test_connect", "test_streams", "test_cli_golden", "test_consumer_protocol"]

#: What CI has no time for, each with what it runs of that kind.
SECOND_OF_A_KIND = {
    r"test_(cli_golden|everyday)\.py::\w+\[kafka\]": "the same lines against Ringlog; these show that they are Kafka's",
    r"test_the_smoke_test_of_streams|test_streams\.py::test_word_count$": "test_streams_counts_each_word_once",
    r"test_connect\.py::test_distributed": "test_standalone and test_connect_reads_each_line_once",
    r"test_under_fire\[(java-consumer|java-cooperative|kafkajs|kafka-python|aiokafka)\]": "Java, librdkafka in both protocols, and a mixed group",
    r"test_kafkas_folder_is_served_and_given_back\[stopped\]": "the folder of a Kafka that was killed",
    r"test_migrate\.py::(?!.*secured)|test_cluster_kafka\.py": "the way of three secured Kafkas to Ringlog and back",
    r"test_the_chain_of_transactions_of_franz_go": "the copiers of test_exactly_once.py",
    r"test_legacy\.py::test_java\[0\.1[01]\.": "Java's clients 0.9, 0.10.2 and 2.0",
}


def pytest_collection_modifyitems(config, items):
    for pattern, stays in SECOND_OF_A_KIND.items() if config.getoption("--short") else ():
        for item in (item for item in items if re.search(pattern, item.nodeid)):
            item.add_marker(pytest.mark.skip(reason=f"--short runs only {stays}"))
    items.sort(key=lambda item: LONGEST.index(item.module.__name__) if item.module.__name__ in LONGEST else len(LONGEST))
    for item in items:
        fixtures = [known[-1] for known in item._fixtureinfo.name2fixturedefs.values()]
        if any(fixture.scope == "module" for fixture in fixtures):
            item.add_marker(pytest.mark.xdist_group(item.module.__name__))
    if config.getoption("--against") == "kafka":
        for item in items:
            if item.get_closest_marker("ours"):
                item.add_marker(pytest.mark.skip(reason="about the ringlog process itself; Kafka is being tested"))


@pytest.fixture(scope="session")
def broker(request):
    server = servers.Kafka(["group.initial.rebalance.delay.ms=500"]) if request.config.getoption("--against") == "kafka" else servers.Ringlog(["--override", "group.initial.rebalance.delay.ms=500"])
    yield server
    server.stop()


_names = itertools.count()


@pytest.fixture
def topic_name():
    return f"t{os.getpid()}-{next(_names)}-{int(time.time() * 1000) % 100000}"


@pytest.fixture
def topic(broker, topic_name):
    """A topic of three partitions."""
    make_topic(broker, topic_name, 3)
    return topic_name


def make_topic(broker, name, partitions, configs=None):
    from kafka.admin import KafkaAdminClient, NewTopic
    admin = KafkaAdminClient(bootstrap_servers=broker.address)
    try:
        admin.create_topics([NewTopic(name, partitions, 1, topic_configs=configs or {})])
    finally:
        admin.close()
    if isinstance(broker, servers.Kafka):
        wait_until_served(broker.address, name, partitions)


def wait_until_served(address, topic, partitions):
    """Kafka answers when its controller has the topic. Its broker hears of it later, after all that was changed before."""
    from kafka import KafkaConsumer, TopicPartition
    consumer = KafkaConsumer(bootstrap_servers=address, request_timeout_ms=60_000, allow_auto_create_topics=False)
    try:
        consumer.end_offsets([TopicPartition(topic, partition) for partition in range(partitions)])
    finally:
        consumer.close()


def commit_offsets(consumer, offsets):
    """With a consumer of confluent-kafka, which gives up after two tries: a fresh Kafka takes longer to load its coordinator."""
    from confluent_kafka import KafkaError, KafkaException
    loading = (KafkaError.COORDINATOR_LOAD_IN_PROGRESS, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.NOT_COORDINATOR)
    end = time.monotonic() + 60
    while True:
        try:
            return consumer.commit(offsets=offsets, asynchronous=False)
        except KafkaException as error:
            if error.args[0].code() not in loading or time.monotonic() > end:
                raise
            time.sleep(0.3)
