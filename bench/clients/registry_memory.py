"""Serves and validates many small schemas of each format in a control group of 1 GiB, before and after a restart. Needs root.

usage: python3 bench/clients/registry_memory.py [--schemas N] [--samples N]

Needs `cargo build --release -p node` and the Python of testing/clients/install.sh.

Every schema has options and a reference. To save CPU, most are written straight to `_schemas`, and only a few are registered
through the REST API. All are listed. A sample is read by id and by text, and validated by topic name and by record name.
The run fails if a response is wrong, or if the kernel kills the broker.
"""
import argparse
import contextlib
import itertools
import json
import pathlib
import sys
import time
from collections.abc import Iterable, Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "bench" / "hosts"))
sys.path.insert(0, str(ROOT / "testing" / "clients"))
import rig  # noqa: E402
import servers  # noqa: E402
from admin_calls import make_topic  # noqa: E402
from confluent_kafka import KafkaError  # noqa: E402
from processes import wait_for  # noqa: E402
from registries import FORMATS, LISTENER, SCHEMAS, VALIDATED, Api, framed  # noqa: E402
from traffic import send  # noqa: E402

LIMIT_BYTES = 1 << 30
#: The referenced schemas have the ids below this one.
FIRST_ID = len(FORMATS) + 1
#: Fewer records than a producer's queue holds.
CHUNK_RECORDS = 20_000
BY_RECORD_NAME = {"confluent.value.subject.name.strategy": "io.confluent.kafka.serializers.subject.RecordNameStrategy"}
#: `NAME` stands for the record's name.
TEXTS = {
    "AVRO": '{"type":"record","name":"NAME","namespace":"shop","fields":[{"name":"id","type":{"type":"int","connect.type":"int16"}},'
            '{"name":"customer","type":"Customer"}]}',
    "PROTOBUF": 'syntax = "proto3"; package shop; import "confluent/meta.proto"; import "shop/customer.proto"; message NAME { '
                'int32 id = 1 [(confluent.field_meta) = { params: [{ key: "connect.type", value: "int16" }] }]; Customer customer = 2; }',
    "JSON": '{"title":"shop.NAME","type":"object","properties":{"id":{"type":"integer","connect.type":"int16"},"customer":{"$ref":"customer.json"}}}',
}


def subject(schema_id: int) -> str:
    """It is the record's full name."""
    return f"shop.Event{schema_id}"


def body(schema_id: int) -> dict[str, object]:
    kind = FORMATS[schema_id % len(FORMATS)]
    reference = SCHEMAS[kind][0]
    return {"schemaType": kind, "schema": TEXTS[kind].replace("NAME", f"Event{schema_id}"),
            "references": [{"name": reference, "subject": reference, "version": 1}]}


def stored(name: str, version: int, schema_id: int) -> dict[str, str]:
    names = {"subject": name, "version": version}
    return {"key": json.dumps({"keytype": "SCHEMA", **names, "magic": 1}), "value": json.dumps({**names, "id": schema_id, **body(schema_id)})}


class Run:
    def __init__(self, broker: rig.Broker, api: Api, count: int, sample_count: int) -> None:
        self.broker, self.api, self.since = broker, api, time.monotonic()
        self.ids = range(FIRST_ID, FIRST_ID + count * len(FORMATS))
        self.next_id, self.sample_count = self.ids.stop, sample_count * len(FORMATS)
        # The step is no multiple of the number of formats, so the samples have all of them.
        self.samples = self.ids[::count // sample_count // len(FORMATS) * len(FORMATS) + 1][:self.sample_count]

    def report(self, step: str) -> None:
        charged = self.broker.metrics().get("ringlog_registry_memory_bytes", 0) / 2**20
        resident, peak = (self.broker.status(key) >> 10 for key in ("VmRSS", "VmHWM"))
        print(f"| {step} | {time.monotonic() - self.since:.1f} | {charged:.0f} | {resident} | {peak} |", flush=True)
        self.since = time.monotonic()

    def produce(self, topic: str, records: Iterable[dict]) -> list[int]:
        """Returns the error codes."""
        rest, errors = iter(records), []
        while chunk := list(itertools.islice(rest, CHUNK_RECORDS)):
            errors += [it.code() for it in send(self.broker.client, topic, chunk)]
        return errors

    def await_loaded(self) -> None:
        def is_served() -> bool:
            with contextlib.suppress(OSError):
                return self.api.call("GET", f"/schemas/ids/{self.next_id - 1}")[0] == 200
            return False
        wait_for(lambda: self.broker.process.poll() is not None or is_served(), seconds=600, every=0.5)

    def store(self) -> None:
        for kind in FORMATS:
            self.api.register(*SCHEMAS[kind][:2], schemaType=kind)
        make_topic(self.broker, "by-topic", 1, VALIDATED)
        make_topic(self.broker, "by-record", 1, VALIDATED | BY_RECORD_NAME)

        # A topic has one subject for values. Its versions are the samples.
        assert self.produce("_schemas", (stored("by-topic-value", version, it) for version, it in enumerate(self.samples, 1))) == []
        assert self.produce("_schemas", (stored(subject(it), 1, it) for it in self.ids)) == []
        self.await_loaded()
        self.report(f"store {len(self.ids):,} schemas")

    def validate(self) -> None:
        for topic in ("by-topic", "by-record"):
            assert self.produce(topic, ({"value": framed(it)} for it in self.samples)) == [], topic
            assert self.produce(topic, [{"value": framed(self.next_id)}]) == [KafkaError.INVALID_RECORD], topic
        self.report("validate by topic name and by record name")

    def read(self) -> None:
        for schema_id in self.samples:
            assert self.api.get(f"/schemas/ids/{schema_id}")["schema"] == body(schema_id)["schema"]
            assert self.api.ok("POST", f"/subjects/{subject(schema_id)}", body(schema_id))["id"] == schema_id
        assert len(self.api.get("/subjects")) == self.next_id
        assert len(self.api.get("/schemas?latestOnly=true")) == self.next_id
        self.report("read the samples, and list everything")

    def register(self) -> None:
        ids = range(self.next_id, self.next_id + self.sample_count)
        for schema_id in ids:
            assert self.api.ok("POST", f"/subjects/{subject(schema_id)}/versions", body(schema_id))["id"] == schema_id
        self.next_id = ids.stop
        assert self.produce("by-record", ({"value": framed(it)} for it in ids)) == []
        self.report(f"register and validate {len(ids):,} more")

    def restart(self) -> None:
        self.broker.kill_and_restart()
        self.await_loaded()
        self.report("restart")


@contextlib.contextmanager
def capped_node(binary: pathlib.Path) -> Iterator[tuple[rig.Broker, Api]]:
    address = f"127.0.0.1:{servers.free_port()}"
    with rig.memory_cap(LIMIT_BYTES) as cap, rig.directory() as data:
        try:
            with rig.broker(data / "log", "--shards", 2, *servers.overrides({LISTENER: address}), binary=binary, prefix=cap.prefix) as broker:
                yield broker, Api(f"http://{address}")
        finally:
            if cap.kills():
                sys.exit("the kernel killed the broker for lack of memory")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, usage=argparse.SUPPRESS)
    parser.add_argument("--ringlog", type=pathlib.Path, default=rig.RINGLOG, help="the broker to measure")
    parser.add_argument("--schemas", type=int, default=100_000, help="the number of stored schemas of each format")
    parser.add_argument("--samples", type=int, default=200, help="how many of each format are read, validated and registered")
    options = parser.parse_args()
    if not 0 < options.samples <= options.schemas:
        parser.error("--samples must be between 1 and --schemas")

    rig.exit_after(3600)
    with capped_node(options.ringlog) as (broker, api):
        print("| Step | Seconds | Charged, MiB | Resident, MiB | Peak, MiB |\n|---|--:|--:|--:|--:|")
        run = Run(broker, api, options.schemas, options.samples)
        for step in (run.store, run.validate, run.read, run.register, run.restart, run.validate, run.read, run.register):
            step()
    print("no out-of-memory kill")


if __name__ == "__main__":
    main()
