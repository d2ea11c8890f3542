"""`kafka-dump-log` prints what Kafka 4.3.1's own tool prints, byte by byte: for every file of a folder that Kafka wrote, indexes and
metadata included, and for the internal topics of ours. If it differs, scripts that read its lines read something else here."""
import itertools

import pytest

import servers
from admin_calls import make_topic
from ours import ours, wait_for
from test_consumer_protocol import Member
from traffic import subscribed
from transactors import initialized

pytestmark = pytest.mark.ours


def same(files, *options, code=0):
    """Runs both tools on all files at once; what ours printed."""
    listed = ",".join(map(str, sorted(files)))
    theirs, complaints = servers.java("dump-log", "--files", listed, *options)
    ran = ours("kafka-dump-log", "--files", listed, *options, code=code)
    printed = ran.out.decode()
    for number, (mine, kafkas) in enumerate(itertools.zip_longest(printed.split("\n"), theirs.split("\n"))):
        assert mine == kafkas, f"line {number + 1}, {options}"
    said = [line for line in ran.err.splitlines() if not line.startswith("ringlog: ")]
    assert sorted(said) == sorted(line for line in complaints.splitlines() if not line.startswith("SLF4J"))
    return theirs


def groups_of_both_protocols(address, topic):
    """A classic group, and one of the new protocol with a pattern; both leave records of every kind."""
    member = Member(address, [f"^{topic}.*"], f"new-{topic}")
    classic = subscribed({"bootstrap.servers": address, "auto.offset.reset": "earliest", "client.id": 'a "b"'}, f"old-{topic}", topic)
    try:
        wait_for(lambda: classic.poll(0.2) and classic.assignment(), what="the classic member reading")
        classic.commit(asynchronous=False)
        wait_for(lambda: member.owned, what="the new member owning partitions")
    finally:
        classic.close()
        member.leave()


def in_every_internal_topic(server):
    """Transactions that ended either way, groups of three kinds, settings of clients and groups."""
    make_topic(server, "t", 2, {"segment.bytes": "1048576", "index.interval.bytes": "0"})
    for ends, value in enumerate([b"kept", b"given up", b"kept"]):
        producer = initialized({**server.client, "linger.ms": 0}, f"x{ends % 2}")
        producer.begin_transaction()
        for n in range(5):
            producer.produce("t", key=b"%d" % n, value=value, partition=n % 2, headers=[("h", b"1")])
            producer.flush()
        producer.abort_transaction() if value == b"given up" else producer.commit_transaction()
    groups_of_both_protocols(server.address, "t")
    at = ("--bootstrap-server", server.address)
    alter = ("configs", *at, "--alter", "--add-config")
    servers.java(*alter, "producer_byte_rate=12345678,request_percentage=12.5", "--entity-type", "clients", "--entity-name", "c")
    servers.java(*alter, "share.auto.offset.reset=earliest", "--entity-type", "groups", "--entity-name", "s")
    servers.java("org.apache.kafka.tools.consumer.ConsoleShareConsumer", *at, "--topic", "t", "--group", "s", "--max-messages", "2", "--timeout-ms", "20000")


#: One partition each, so that every file has something in it.
SMALL = {"share.coordinator.state.topic.num.partitions": 1, "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1,
         "group.initial.rebalance.delay.ms": 0}


@pytest.fixture(scope="module")
def kafka():
    """The folder of a Kafka that has stopped."""
    with servers.Kafka(SMALL) as server:
        in_every_internal_topic(server)
        server.terminate()
        yield server.folder / "data"


@pytest.mark.parametrize("options", [[], ["--deep-iteration"], ["--print-data-log", "--skip-record-metadata"], ["--max-bytes", "300"]])
@pytest.mark.full
def test_every_file_of_a_folder_that_kafka_wrote(kafka, options):
    kinds = [".log", ".checkpoint", ".index", ".timeindex", ".txnindex", ".snapshot"]
    files = {kind: list(kafka.rglob(f"*{kind}")) for kind in kinds}
    assert all(files.values()), {kind: len(found) for kind, found in files.items()}
    same(sum(files.values(), []), *options)


@pytest.mark.parametrize("options", [["--index-sanity-check"], ["--verify-index-only"]])
@pytest.mark.full
def test_indexes(kafka, options):
    said = same(kafka.glob("t-*/*index"), *options)
    assert ("passed sanity check" in said) == (options == ["--index-sanity-check"])


@pytest.mark.parametrize("decoder, topic, kinds", [
    ("--offsets-decoder", "__consumer_offsets", ["1", "2", "3", "5", "6", "7", "8", "10", "11", "12", "13", "14", "15", "16"]),
    ("--transaction-log-decoder", "__transaction_state", ["0"]),
    ("--share-group-state-decoder", "__share_group_state", ["0"]),
    ("--cluster-metadata-decoder", "__cluster_metadata", ["TOPIC_RECORD", "PARTITION_RECORD", "CLIENT_QUOTA_RECORD", "REGISTER_BROKER_RECORD"]),
])
@pytest.mark.full
def test_records_of_internal_topics(kafka, decoder, topic, kinds):
    files = [*kafka.glob(f"{topic}-*/*.log"), *kafka.glob(f"{topic}-*/*.checkpoint")]
    said = same(files, decoder)
    for kind in kinds:
        assert f'{{"type":"{kind}",' in said, kind
    same(files, decoder, "--skip-record-metadata")


@pytest.mark.usefixtures("needs_java")
def test_groups_of_ours(tmp_path, topic_name):
    with servers.Ringlog(["--override", "group.initial.rebalance.delay.ms=0"], data=tmp_path / "data") as broker:
        make_topic(broker, topic_name, 2)
        ours("produce", topic_name, "-b", broker.address, stdin=b"a\nb\nc\n")
        groups_of_both_protocols(broker.address, topic_name)
        broker.terminate()
        files = [file for file in broker.folder.glob("**/__consumer_offsets-*/*.log") if file.stat().st_size > 0]
        said = same(files, "--offsets-decoder")
        for kind in ["1", "2", "3", "5", "6", "7", "8", "16"]:
            assert f'{{"type":"{kind}",' in said, kind
        assert '"subscription":{"topics":[' in said and "<DELETE>" in said


def test_numbers_and_classes_of_others(tmp_path):
    with servers.Ringlog(data=tmp_path / "data") as broker:
        ours("produce", "n", "--whole", "/dev/stdin", "-b", broker.address, stdin=(258).to_bytes(4, "big"))
    files = [broker.folder / "n-0" / "00000000000000000000.log"]
    said = same(files, "--value-decoder-class", "org.apache.kafka.tools.api.IntegerDecoder")
    assert said.endswith(" payload: 258\n")
    refused = ours("kafka-dump-log", "--files", files[0], "--value-decoder-class", "org.example.Mine", code=2).err
    assert "expected StringDecoder, IntegerDecoder or LongDecoder" in refused
    assert "Ringlog has no remote logs" in ours("kafka-dump-log", "--files", files[0], "--remote-log-metadata-decoder", code=2).err
