"""User-space instructions per produce request, counted by callgrind over all threads of a one-shard broker.

usage: python3 bench/clients/instructions.py [--idempotent] [--codec NAME] [--records N] [--validate] [--partitions N] [--profile FILE]

Needs valgrind and `cargo build --release -p node -p bench`. By default a batch has one 100-byte record, and `bench produce`
sends one partition per request, on 16 connections with 32 requests in flight each. The count excludes startup and a warm-up.
It includes the work per turn, so it varies a little with the number of requests in a turn.

For the cost of validating schema ids, compare `--idempotent` with and without `--validate`. Both send the same bytes.
With `--codec`, records are JSON events of 400 bytes. For the cost of decompressing and validating them, compare with `--trusted`.
"""
import argparse
import contextlib
import json
import pathlib
import re
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import IO

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "testing" / "clients"))
import ports  # noqa: E402
import raw  # noqa: E402

TOPIC = "bench"
CONNECTIONS = 16
#: The most that an idempotent producer may have in flight.
IDEMPOTENT_DEPTH = 5
SCHEMA_ID = 1
#: The size by which `bench produce` counts the JSON events of a batch.
EVENT_BYTES = 400
PRODUCE, METADATA, INIT_PRODUCER_ID = 0, 3, 22
#: Where a Produce response has its first partition's error, not counting the number of partitions.
FIRST_ERROR_CODE = 4 + 1 + 1 + 16 + 4


def run(*command: object, stdin: IO[str] | None = None) -> None:
    done = subprocess.run([str(word) for word in command], stdin=stdin, capture_output=True, text=True, timeout=300)
    if done.returncode:
        sys.exit(f"{command[0]} failed: {done.stdout}{done.stderr}")


@contextlib.contextmanager
def broker(options: argparse.Namespace, home: pathlib.Path, address: str) -> Iterator[int]:
    """Runs a broker under callgrind and creates the topic. Yields the process id."""
    # Valgrind does not see what io_uring does to memory, hence the posix driver.
    command = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={home}/profile", options.ringlog, "start",
               "--io", "posix", "--shards", "1", "--listen", address, "--data-dir", home / "data"]
    configs = [("confluent.value.schema.validation", "true")] if options.validate else []
    configs += [("compression.validate", "false")] if options.trusted else []
    with open(home / "log", "w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            deadline = time.monotonic() + 60
            while True:
                with contextlib.suppress(ConnectionRefusedError):
                    [(_, code, message)] = raw.create(address, [(TOPIC, options.partitions, 1, configs)])
                    assert code == 0, message
                    break
                if process.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"the broker did not start:\n{(home / 'log').read_text()}")
                time.sleep(0.2)
            yield process.pid
        finally:
            process.terminate()


def register_schema(options: argparse.Namespace, home: pathlib.Path, address: str) -> None:
    """Writes to `_schemas` directly, so that no registry port adds its instructions."""
    names = {"subject": f"{TOPIC}-value", "version": 1}
    key, value = {"keytype": "SCHEMA", **names, "magic": 1}, {**names, "id": SCHEMA_ID, "schema": '"bytes"'}
    (home / "schema").write_text(f"{json.dumps(key)}|{json.dumps(value)}\n")
    run(options.ringlog, "topics", "create", "_schemas", "-p", 1, "-c", "cleanup.policy=compact", "-b", address)
    with open(home / "schema") as line:
        run(options.ringlog, "produce", "_schemas", "--key-separator", "|", "-b", address, stdin=line)


def crc_table_entry(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc


CRC_TABLE = [crc_table_entry(byte) for byte in range(256)]


def record(offset_delta: int) -> bytes:
    """A record without a key, whose value starts with a schema id."""
    body = b"\0\0" + varint(2 * offset_delta) + b"\x01\xc8\x01" + struct.pack(">bi95x", 0, SCHEMA_ID) + b"\0"
    return varint(2 * len(body)) + body


def batch(producer_id: int, sequence: int, count: int) -> bytes:
    now_ms = int(time.time() * 1000)
    body = struct.pack(">hiqqqhii", 0, count - 1, now_ms, now_ms, producer_id, 0, sequence, count) + b"".join(map(record, range(count)))
    crc = 0xFFFFFFFF
    for byte in body:
        crc = crc >> 8 ^ CRC_TABLE[(crc ^ byte) & 0xFF]
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc ^ 0xFFFFFFFF) + body


def varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def produce_frame(topic_id: bytes, partitions: int, records: bytes) -> bytes:
    """Produce v13 with acks=all and the same batch for every partition."""
    header = struct.pack(">hhi", PRODUCE, 13, 7) + raw.string("producer-1") + b"\0"
    data = b"".join(struct.pack(">i", index) + varint(len(records) + 1) + records + b"\0" for index in range(partitions))
    body = b"\0" + struct.pack(">hi", -1, 30_000) + varint(2) + topic_id + varint(partitions + 1) + data + b"\0\0"
    return struct.pack(">i", len(header) + len(body)) + header + body


def find_topic_id(address: str) -> bytes:
    """Metadata v10, whose response has the id after the name."""
    name = varint(len(TOPIC) + 1) + TOPIC.encode()
    response = raw.ask(address, METADATA, 10, varint(2) + bytes(16) + name + bytes(5), flexible=True)
    return response.data.split(name, 1)[1][:16]


def produce_idempotently(options: argparse.Namespace, address: str, seconds: int) -> None:
    topic_id = find_topic_id(address)
    host, port = address.rsplit(":", 1)
    with contextlib.ExitStack() as stack:
        producers = {}
        for _ in range(CONNECTIONS):
            response = raw.ask(address, INIT_PRODUCER_ID, 1, raw.string(None) + struct.pack(">i", 60_000))
            code, producer_id, _epoch = struct.unpack(">hqh", response.data[-12:])
            assert code == 0, f"InitProducerId failed with error {code}"
            producers[producer_id] = stack.enter_context(socket.create_connection((host, int(port)), 60))

        first, deadline = 0, time.monotonic() + seconds
        while time.monotonic() < deadline:
            sequences = range(first, first + IDEMPOTENT_DEPTH * options.records, options.records)
            rounds = [b"".join(produce_frame(topic_id, options.partitions, batch(producer_id, it, options.records)) for it in sequences)
                      for producer_id in producers]
            for connection, frames in zip(producers.values(), rounds, strict=True):
                connection.sendall(frames)
            for connection in producers.values():
                for _ in sequences:
                    code, = struct.unpack_from(">h", raw.response(connection).data, FIRST_ERROR_CODE + len(varint(options.partitions + 1)))
                    assert code == 0, f"Produce failed with error {code}"
            first = sequences.stop


def produce(options: argparse.Namespace, address: str, seconds: int) -> None:
    shape = ["--codec", options.codec, "--batch", options.records * EVENT_BYTES] if options.codec else ["--batch", 1, "--record", 100]
    run(options.bench, "produce", "--bootstrap", address, "--topic", TOPIC, "--partitions", options.partitions,
        "--connections", CONNECTIONS, "--depth", 32, *shape, "--warm-up", 0, "--seconds", seconds)


def record_count(options: argparse.Namespace, address: str) -> int:
    # The load generator leaves with requests in flight.
    time.sleep(1)
    return sum(raw.latest_offset(address, TOPIC, index) for index in range(options.partitions))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, usage=argparse.SUPPRESS)
    parser.add_argument("--ringlog", default=ROOT / "target/release/ringlog", help="the broker to measure")
    parser.add_argument("--bench", default=ROOT / "target/release/bench", help="the load generator")
    parser.add_argument("--seconds", type=int, default=10, help="the measured time")
    parser.add_argument("--partitions", type=int, default=1, help="partitions of the topic")
    parser.add_argument("--idempotent", action="store_true",
                        help="send as Java does: Produce v13, idempotent, 5 in flight, every partition in each request")
    parser.add_argument("--records", type=int, default=1, help="records in each batch; needs --idempotent or --codec")
    parser.add_argument("--codec", choices=["gzip", "snappy", "lz4", "zstd"], help="compress the batches; not with --idempotent")
    parser.add_argument("--trusted", action="store_true", help="the topic has compression.validate=false")
    parser.add_argument("--validate", action="store_true", help="the topic validates the schema ids of values; needs --idempotent")
    parser.add_argument("--profile", help="keep the profile in this file, for callgrind_annotate")
    options = parser.parse_args()
    if options.codec and options.idempotent:
        parser.error("--codec and --idempotent exclude each other")
    if not options.idempotent and (options.validate or (options.records > 1 and not options.codec)):
        parser.error("--validate needs --idempotent, and --records needs that or --codec")

    address = f"127.0.0.1:{ports.free_port()}"
    with tempfile.TemporaryDirectory() as directory, broker(options, home := pathlib.Path(directory), address) as pid:
        if options.validate:
            register_schema(options, home, address)
        load = produce_idempotently if options.idempotent else produce
        load(options, address, seconds=2)
        before = record_count(options, address)
        run("callgrind_control", "--zero", pid)
        load(options, address, options.seconds)
        records = record_count(options, address) - before
        requests = records // options.records // (options.partitions if options.idempotent else 1)
        run("callgrind_control", "--dump", pid)

        [instructions] = re.findall(r"^totals: (\d+)", (home / "profile.1").read_text(), re.MULTILINE)
        if options.profile:
            shutil.copy(home / "profile.1", options.profile)
    print(f"{int(instructions) / requests:.0f} instructions per request ({requests} requests), {int(instructions) / records:.1f} per record")


if __name__ == "__main__":
    main()
