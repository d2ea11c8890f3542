"""The built-in kafka-producer-perf-test, kafka-consumer-perf-test and kafka-e2e-latency: what they write, read and print."""
import contextlib
import re
import time

import pytest

import servers
from admin_calls import make_topic
from ours import Running, command, ours, wait_for
from traffic import read_count

PRODUCER, CONSUMER, LATENCY = "kafka-producer-perf-test", "kafka-consumer-perf-test", "kafka-e2e-latency"


def line(tool, broker, topic, options):
    return [tool, "--bootstrap-server", broker.address, "--topic", topic, *options.split()]


def run(tool, broker, topic, options, code=0):
    """The lines of standard output, and standard error."""
    ran = ours(*line(tool, broker, topic, options), code=code)
    return ran.out.decode().splitlines(), ran.err


def committed(broker, topic, count):
    """The topic's records, as another client reads them."""
    records = read_count(broker.address, topic, count, isolation_level="read_committed")
    assert len(records) >= count
    return records


def test_the_consumer_counts_what_the_producer_sent(broker, topic):
    out, _ = run(PRODUCER, broker, topic, "--num-records 2048 --record-size 1024 --throughput -1 --warmup-records 48 --command-property buffer.memory=50000")
    assert out[-2].startswith("2048 records sent, ") and out[-1].startswith("2000 steady state records sent, ")
    records = committed(broker, topic, 2048)
    assert len({record.value for record in records}) == 2048 and all(re.fullmatch(b"[A-Z]{1024}", record.value) for record in records)
    assert {record.partition for record in records} == {0, 1, 2}

    (header, values), err = run(CONSUMER, broker, topic, "--num-records 2048 --timeout 60000 --command-property group.id=live")
    result = dict(zip(header.split(", "), values.split(", "), strict=True))
    assert (result["data.consumed.in.MB"], result["data.consumed.in.nMsg"]) == ("2.0000", "2048")
    assert int(result["rebalance.time.ms"]) >= 499, "the broker's initial delay"
    assert "group.id has no effect" in err

    out, _ = run(CONSUMER, broker, topic, "--num-records 1 --from-latest --timeout 100 --hide-header")
    assert out[0].startswith("WARNING: ") and out[1].split(", ")[4] == "0"


@pytest.mark.ours
@pytest.mark.parametrize("properties, batch", [
    ("linger.ms=60000", r"count: 10 .* producerId: \d+ .* compresscodec: none"),
    ("linger.ms=60000 batch.size=650 compression.type=zstd", r"count: 5 .* compresscodec: zstd"),
    ("enable.idempotence=false", "producerId: -1 "),
    ("acks=0", "producerId: -1 "),
    ("transactional.id=properties", "isTransactional: true"),
])
def test_producer_properties_shape_the_batches(broker, small_topic, properties, batch):
    ran = ours(PRODUCER, "--topic", small_topic, "--num-records", 10, "--record-size", 100, "--throughput", -1,
               "--producer-props", f"bootstrap.servers={broker.address}", "send.buffer.bytes=1", *properties.split())
    assert re.findall(r"(\S+) has no effect", ran.err) == ["send.buffer.bytes"]
    assert len(committed(broker, small_topic, 10)) == 10

    # The records may still be in the journal.
    segment = f"{broker.folder}/{small_topic}-0/{0:020}.log"
    broker.terminate()
    try:
        assert re.search(batch, ours("kafka-dump-log", "--files", segment).out.decode())
    finally:
        broker.start()


@pytest.mark.parametrize("version", [2, 1])
def test_throttled_transactions_commit_every_record_once(target, topic_name, version):
    ours("kafka-features", "--bootstrap-server", target.address, "upgrade" if version == 2 else "downgrade", "--feature", f"transaction.version={version}")
    make_topic(target, topic_name, 2)
    begun = time.monotonic()
    run(PRODUCER, target, topic_name, "--num-records 101 --payload-monotonic --throughput 200 --transaction-duration-ms 50")
    assert time.monotonic() - begun >= 0.5
    assert sorted(int(record.value) for record in committed(target, topic_name, 101)) == list(range(101))


def test_a_fenced_producer_fails_and_an_interrupted_one_commits(target, topic_name):
    make_topic(target, topic_name, 1)
    options = f"--num-records 1000000 --throughput 100 --reporting-interval 10 --transactional-id {topic_name} --transaction-duration-ms 600000"
    producers = []
    with contextlib.ExitStack() as stack:
        for size in (1, 2):
            producers.append(stack.enter_context(Running(command(*line(PRODUCER, target, topic_name, f"{options} --record-size {size}")))))
            wait_for(lambda: producers[-1].lines)
        assert producers[0].wait() == 1 and producers[1].interrupt() == 0

    count = int(producers[1].lines[-1].split()[0])
    assert [len(record.value) for record in committed(target, topic_name, count)] == [2] * count


def test_a_rejected_record_is_an_error_and_is_not_counted(broker, topic_name):
    make_topic(broker, topic_name, 1, {"max.message.bytes": "1000"})
    out, err = run(PRODUCER, broker, topic_name, "--num-records 5 --record-size 2000 --throughput -1", code=1)
    assert out[-1].startswith("0 records sent, ") and "max.message.bytes" in err
    assert "max.message.bytes" in run(LATENCY, broker, topic_name, "--num-records 5 --record-size 2000 --producer-acks 1", code=1)[1]


def test_latency_creates_its_topic_and_starts_at_the_end(target, topic_name):
    sizes = "--record-size 9 --record-key-size 3 --num-headers 2 --record-header-key-size 1 --record-header-size -1"
    out, _ = run(LATENCY, target, topic_name, f"--num-records 5 --producer-acks all {sizes}")
    assert [text.split()[0] for text in out] == ["Topic", "0", "Avg", "Percentiles:"]
    assert "deprecated" in ours(LATENCY, target.address, topic_name, 5, 1, 0).err

    shapes = [(it.key and len(it.key), len(it.value), it.headers) for it in committed(target, topic_name, 10)]
    assert shapes == [(3, 9, [("A", None)] * 2)] * 5 + [(None, 0, [])] * 5


def test_usage_errors_name_the_option(broker, topic_name):
    producer, latency = "--num-records 5 --throughput -1", "--num-records 5 --record-size 1"
    for tool, options, message in [
        (PRODUCER, producer, "exactly one of --record-size"),
        (PRODUCER, f"{producer} --record-size -4", "1 or more"),
        (PRODUCER, f"{producer} --record-size 99999999999999", "max.request.size"),
        (PRODUCER, f"{producer} --payload-file /dev/null", "the file is empty"),
        (PRODUCER, f"{producer} --record-size 1 --throughput 0", "--throughput 0 is invalid"),
        (PRODUCER, f"{producer} --record-size 1 --warmup-records 5", "less than --num-records"),
        (PRODUCER, f"{producer} --record-size 1 --command-property acks", "KEY=VALUE"),
        (PRODUCER, f"{producer} --record-size 1 --command-property buffer.memory=0", "buffer.memory"),
        (PRODUCER, f"{producer} --record-size 1 --command-property acks=1 transactional.id=x", "acks=all"),
        (CONSUMER, "", "--num-records is missing"),
        (CONSUMER, "--num-records 1 --include x", "exactly one of --topic and --include"),
        (CONSUMER, "--num-records 1 --date-format qq", "the field qq"),
        (LATENCY, f"{latency} --producer-acks 0", "expected 1 or all"),
        (LATENCY, f"{latency} --producer-acks 1 --num-headers 99999999999", "max.request.size"),
    ]:
        out, err = run(tool, broker, topic_name, options, code=2)
        assert out == [] and message in err, (options, err)


def shape(lines):
    """Output without its measurements; the number of decimal places stays."""
    # Kafka's fetch time is negative if a rebalance has outlasted the interval.
    number = r"(?:(?<= )-)?(?<![\d.])\d+(\.\d+)?(?![\d.]*th)"
    return [re.sub(number, lambda found: "#" + re.sub(r"\d", "#", found[1] or ""), re.sub(r"\t[\d.E-]+$", "\t0", text)) for text in lines]


@pytest.mark.full
def test_the_output_has_the_shape_of_kafkas_tools(broker, topic, tmp_path):
    def both(tool, options, topics=(topic, topic)):
        theirs, _ = servers.java(*line(tool.removeprefix("kafka-"), broker, topics[0], options))
        return run(tool, broker, topics[1], options)[0], theirs.splitlines()

    (tmp_path / "payloads").write_text(";one;;two,three;")
    mine, theirs = both(PRODUCER, f"--num-records 20000 --throughput 20000 --warmup-records 10 --reporting-interval 1 "
                                  f"--payload-file {tmp_path}/payloads --payload-delimiter [;,]")
    assert mine[:3] == theirs[:3] and shape(mine[-2:]) == shape(theirs[-2:]) and set(shape(mine)) == set(shape(theirs))

    mine, theirs = both(CONSUMER, "--num-records 40000 --timeout 60000 --print-metrics")
    assert shape(mine[:3]) == shape(theirs[:3]) and mine[1].split(", ")[2:5:2] == theirs[1].split(", ")[2:5:2]
    assert {text.split()[0] for text in mine[3:]} <= {text.split()[0] for text in theirs[3:]}

    mine, theirs = both(CONSUMER, "--num-records 40000 --timeout 60000 --show-detailed-stats --reporting-interval 1")
    assert shape(mine[:2]) == shape(theirs[:2])

    mine, theirs = both(CONSUMER, "--num-records 1 --from-latest --timeout 100")
    assert mine[:2] == theirs[:2]

    mine, theirs = both(LATENCY, "--num-records 1001 --producer-acks 1 --record-size 10", (f"{topic}-1", f"{topic}-2"))
    assert shape(mine) == shape(theirs)
