"""`ringlog transactions`, and `kafka-transactions` beside Kafka 4.3.1's own tool on the same broker. If this breaks, an operator
cannot free consumers that wait behind a hanging transaction, or aborts one that was sound."""
import json
import shlex
import struct
import time

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition

import raw
import servers
from ours import Running, command, described, ours, wait_for
from test_odd_batches import batch, records
from traffic import send
from transactors import initialized

TOOL = "org.apache.kafka.tools.TransactionsCommand"
TRANSACTIONAL = 0x10
#: Half a minute from where the minutes that both tools print would change.
AGE_MS = 20 * 60_000 + 30_000


@pytest.fixture(scope="module")
def lax(request):
    """A broker that takes a transaction's records without asking the coordinator, as all did before Kafka 3.6."""
    with servers.start(request.config.getoption("--against"), {"transaction.partition.verification.enable": "false"}) as server:
        yield server


@pytest.fixture
def name(lax, topic_name):
    """A topic of three partitions; tests take its name as a transactional id, too."""
    ours("topics", "create", topic_name, "-p", 3, "-b", lax.address)
    return topic_name


def begin(server, transactional_id, topic, partitions):
    """A producer with an ongoing transaction that has a record in each of the partitions."""
    # Asking for an id waits until the coordinator is there; librdkafka would pause for half a second.
    own(server, "describe", transactional_id, code=5)
    producer = initialized({**server.client, "transaction.timeout.ms": 120_000}, transactional_id, seconds=30)
    # Else it may learn of the topic only when it next looks for unknown ones, once a second.
    producer.list_topics(topic, 30)
    producer.begin_transaction()
    for partition in partitions:
        producer.produce(topic, b"open", partition=partition)
    assert producer.flush(30) == 0
    return producer


def hang(server, topic):
    """Writes a transactional record to partition 0, which no coordinator was told of, and a plain one behind it. The producer's id."""
    transactional_id = f"{topic}-lost"
    own(server, "describe", transactional_id, code=5)
    reader = raw.ask(server.address, 22, 1, raw.string(transactional_id) + struct.pack(">i", 60_000))
    _, code, producer, epoch = (reader.take(form) for form in "ihqh")
    assert code == 0
    then = int(time.time() * 1000) - AGE_MS
    data = batch(TRANSACTIONAL, records(1), 1, then, then, (producer, epoch, 0))
    assert raw.produce(server.address, topic, data, 7, transactional_id).take("h") == 0
    ours("produce", topic, "--partition", 0, "-b", server.address, stdin=b"behind\n")
    return producer


def committed(server, topic):
    """The values that a read_committed consumer gets."""
    return ours("consume", topic, "--committed", "--exit", "-b", server.address).out.decode().split()


def own(server, action, *args, code=0):
    return ours("transactions", action, "-b", server.address, *args, code=code)


def document(server, action, *args, code=0):
    return json.loads(own(server, action, "-o", "json", *args, code=code).out)


def state(server, transactional_id):
    return document(server, "describe", transactional_id)["transactions"][0]["state"]


def applet(server, *args, code=0):
    return ours("kafka-transactions", "--bootstrap-server", server.address, *args, code=code).out.decode()


def cells(text):
    """The rows below the heads."""
    return [[cell.rstrip() for cell in line.split("\t")[:-1]] for line in text.splitlines()[1:]]


def both(server, *args, code=0, varies=None):
    """Both tools end with the same code and print the same lines, but for the column that `varies`. The rows of ours."""
    def lines(text):
        return sorted([cell for at, cell in enumerate(line.split("\t")) if at != varies or number == 0] for number, line in enumerate(text.splitlines()))
    theirs, our = servers.hosted(TOOL, "--bootstrap-server", server.address, *args), applet(server, *args, code=code)
    assert (code, lines(our)) == (theirs.code, lines(theirs.out)), f"Kafka's:\n{theirs.out}\n{theirs.err}\nours:\n{our}"
    return sorted(cells(our))


def test_both_tools_print_the_same(lax, name):
    done = begin(lax, f"{name}-done", name, [0])
    done.commit_transaction(30)
    wait_for(lambda: state(lax, f"{name}-done") == "CompleteCommit")
    producer = begin(lax, name, name, [0, 1, 2])
    assert {name, f"{name}-done"} <= {row[0] for row in both(lax, "list")}
    listed = both(lax, "list", "--transactional-id-pattern", f"{name}.*")
    assert [(row[0], row[3]) for row in listed] == [(name, "Ongoing"), (f"{name}-done", "CompleteCommit")]
    assert both(lax, "list", "--duration-filter", 3_600_000, "--transactional-id-pattern", name) == []
    [row] = both(lax, "describe", "--transactional-id", name, varies=7)
    assert row[4:6] == ["Ongoing", "120000"] and 0 <= int(row[7]) < 120_000 and len(row[8].split(",")) == 3
    both(lax, "describe", "--transactional-id", f"{name}-done", varies=7)
    assert sorted(row[5] for row in both(lax, "describe-producers", "--topic", name, "--partition", 0)) == ["2", "None"]
    both(lax, "describe-producers", "--topic", name, "--partition", 1, "--broker-id", row[0])
    assert both(lax, "find-hanging", "--topic", name, "--max-transaction-timeout", 0) == []
    for wrong in (["describe", "--transactional-id", "nothing-like-it"], ["list", "--transactional-id-pattern", "("], ["find-hanging"],
                  ["abort", "--topic", name, "--partition", 0], ["abort", "--topic", name, "--partition", 0, "--start-offset", 77]):
        both(lax, *wrong, code=1)
    producer.commit_transaction(30)


def test_list_and_describe(lax, name):
    producer = begin(lax, name, name, [2, 0])
    assert [row["state"] for row in document(lax, "list", "--open", "--pattern", name)["transactions"]] == ["Ongoing"]
    assert document(lax, "list", "--older-than", "1h")["transactions"] == []
    [found] = document(lax, "describe", name)["transactions"]
    assert found["partitions"] == [{"topic": name, "partition": 0}, {"topic": name, "partition": 2}]
    assert found["timeout_ms"] == 120_000 and found["open_ms"] >= 0
    assert own(lax, "describe", name).out.decode().endswith(f"  {name}-0,{name}-2\n")
    assert f"did you mean `{name}`?" in own(lax, "describe", f"{name}x", code=5).err
    assert "--pattern" in own(lax, "list", "--pattern", "(", code=2).err
    producer.commit_transaction(30)
    wait_for(lambda: document(lax, "list", "--open", "--pattern", name)["transactions"] == [])
    assert "nothing was done" in own(lax, "abort", name).out.decode()


@pytest.mark.parametrize("face", ["own", "kafka"])
def test_a_transaction_is_aborted_by_its_id(lax, name, face):
    producer = begin(lax, name, name, [0, 1])
    ours("produce", name, "--partition", 0, "-b", lax.address, stdin=b"behind\n")
    if face == "own":
        own(lax, "abort", name)
    else:
        assert applet(lax, "forceTerminateTransaction", "--transactionalId", name) == ""
    wait_for(lambda: committed(lax, name) == ["behind"])
    with pytest.raises(KafkaException):
        producer.commit_transaction(30)


def test_a_sound_transaction_is_not_torn_without_force(lax, name):
    producer = begin(lax, name, name, [0])
    assert own(lax, "find-hanging", "--topic", name).out == b"No transaction hangs.\n"
    where = ("--topic", name, "--partition", 0, "--start-offset", 0)
    assert f"knows it as `{name}`" in own(lax, "abort", *where, code=1).err
    assert cells(applet(lax, "describe-producers", *where[:4]))[0][5] == "0"
    own(lax, "abort", *where, "--force")
    assert cells(applet(lax, "describe-producers", *where[:4]))[0][5] == "None"
    producer.abort_transaction(30)


def test_a_hanging_transaction_is_found_and_the_printed_command_ends_it(lax, name):
    producer = hang(lax, name)
    [row] = both(lax, "find-hanging", "--topic", name, varies=7)
    assert row[:6] == [name, "0", str(producer), "0", "-1", "0"] and row[7] in ("20", "21")
    assert both(lax, "find-hanging", "--topic", name, "--max-transaction-timeout", 60) == []
    broker = document(lax, "describe", f"{name}-lost")["transactions"][0]["coordinator"]
    assert name in [row[0] for row in both(lax, "find-hanging", "--broker-id", broker, varies=7)]
    [found] = document(lax, "find-hanging", "--topic", name, code=1)["hanging"]
    assert (found["partition"], found["start_offset"], found["producer_id"]) == (0, 0, producer)
    assert f"  {found['abort_command']}\n" in own(lax, "find-hanging", code=1).out.decode()
    ours(*shlex.split(found["abort_command"])[1:])
    wait_for(lambda: committed(lax, name) == ["behind"])
    own(lax, "find-hanging", "--topic", name)


@pytest.mark.parametrize("by", ["offset", "producer"])
def test_a_hanging_transaction_is_aborted_with_kafkas_options(lax, name, by):
    producer = hang(lax, name)
    which = ["--start-offset", 0] if by == "offset" else ["--producer-id", producer, "--producer-epoch", 0, "--coordinator-epoch", -1]
    assert applet(lax, "abort", "--topic", name, "--partition", 0, *which) == ""
    wait_for(lambda: committed(lax, name) == ["behind"])


def test_a_consumer_of_a_group_waits_for_offsets_in_a_transaction(lax, name):
    assert send(lax.client, name, [{"value": value, "partition": 0} for value in "abc"]) == []
    member = Consumer({"bootstrap.servers": lax.address, "group.id": name})
    producer = begin(lax, name, name, [])
    producer.send_offsets_to_transaction([TopicPartition(name, 0, 2)], member.consumer_group_metadata(), 30)
    member.close()
    with Running(command("consume", name, "-g", name, "--committed", "--exit", "-b", lax.address)) as consumer:
        wait_for(lambda: (group := described(lax, name)) and group["state"] == "Stable")
        producer.commit_transaction(30)
        assert (consumer.wait(), consumer.lines) == (0, ["c"])
