"""Fills every table that clients can grow to its default limit, in a control group (version 1) of 1 GiB without swap.

usage: .cache/venv/bin/python bench/hosts/memory.py [--entries large small] [--shards 2]

One broker gets all loads, so the tables are full at the same time, as are its caches of recent records. `large` takes few large
entries, and `small` many small ones. Then 100 connections request the largest responses at once, and the broker is killed and
loads everything again. The run fails if a load is never refused, or if the kernel kills the broker.
"""
import argparse
import contextlib
import os
import pathlib
import re
import socket
import struct
import sys
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from kafka.record.util import calc_crc32c

import rig

sys.path.insert(0, str(rig.ROOT / "testing" / "clients"))
import raw  # noqa: E402

LIMIT_BYTES = 1 << 30
WIDE, NARROW, WRITTEN = ("wide", 1000), ("narrow", 1), ("written", 50)
LOAD_SECONDS = 600
# Nothing may expire during the run. No limit is changed.
SETTINGS = {"group.consumer.session.timeout.ms": 3_600_000, "group.consumer.max.session.timeout.ms": 3_600_000,
            "max.incremental.fetch.session.cache.slots": 1_000_000, "offsets.topic.num.partitions": 8, "transaction.state.log.num.partitions": 8}

Topic = tuple[str, int]


class Request(NamedTuple):
    key: int
    version: int
    body: bytes
    #: The error code in its response.
    error: Callable[[bytes], int]
    flexible: bool = False

    def frame(self) -> bytes:
        header = struct.pack(">hhi", self.key, self.version, 7) + raw.string("memory") + b"\0" * self.flexible
        return struct.pack(">i", len(header) + len(self.body)) + header + self.body


def code_at(position: int) -> Callable[[bytes], int]:
    return lambda response: int(struct.unpack_from(">h", response, position)[0])


def compact(text: str) -> bytes:
    return bytes([len(text) + 1]) + text.encode()


def partitions(topic: Topic, encode: Callable[[int], bytes]) -> bytes:
    name, count = topic
    return bytes(raw.array([raw.string(name) + raw.array([encode(index) for index in range(count)])]))


def batch(value_bytes: int, producer_id: int = -1) -> bytes:
    def varint(number: int) -> bytes:
        return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)

    record, now_ms = b"\0\0\0\1" + varint(2 * value_bytes) + bytes(value_bytes) + b"\0", int(time.time() * 1000)
    first = min(producer_id, 0)
    checked = struct.pack(">hiqqqhii", 0, 0, now_ms, now_ms, producer_id, first, first, 1) + varint(2 * len(record)) + record
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, calc_crc32c(checked)) + checked


def produce(topic: Topic, records: bytes) -> Request:
    body = raw.string(None) + struct.pack(">hi", 1, 60_000) + partitions(topic, lambda index: struct.pack(">ii", index, len(records)) + records)
    first = 4 + 4 + len(raw.string(topic[0])) + 4 + 4
    return Request(0, 3, body, lambda response: max(code_at(first + 22 * index)(response) for index in range(topic[1])))


def join(group: str, topic: Topic) -> Request:
    body = compact(group) + compact("member") + struct.pack(">i", 0) + b"\0\0" + struct.pack(">i", 60_000)
    return Request(68, 0, body + b"\2" + compact(topic[0]) + b"\0\1\0", code_at(9), flexible=True)


def commit(group: str, topic: Topic, metadata_bytes: int) -> Request:
    offsets = partitions(topic, lambda index: struct.pack(">iq", index, 1) + raw.string("m" * metadata_bytes))
    return Request(8, 2, raw.string(group) + struct.pack(">i", -1) + raw.string("") + struct.pack(">q", -1) + offsets, code_at(-2))


def fetch(topic: Topic, session: int = 0, epoch: int = 0) -> Request:
    """Its error is -1 if it got no session."""
    wanted = partitions(topic, lambda index: struct.pack(">iqqi", index, 0, -1, 1000)) if epoch == 0 else raw.array([])
    body = struct.pack(">iiiibii", -1, 0, 1, 1000, 0, session, epoch) + wanted + raw.array([])
    return Request(1, 7, body, lambda response: -(response[10:14] == bytes(4)))


def init(transactional_id: str) -> Request:
    return Request(22, 1, raw.string(transactional_id) + struct.pack(">i", 900_000), code_at(8))


class Client:
    def __init__(self, address: str) -> None:
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), 120)

    def call(self, requests: list[Request]) -> list[bytes]:
        self.socket.sendall(b"".join(request.frame() for request in requests))
        return [raw.response(self.socket).data for _ in requests]

    def until_served(self, request: Request) -> bytes:
        deadline = time.monotonic() + LOAD_SECONDS
        while request.error(response := self.call([request])[0]):
            if time.monotonic() > deadline:
                raise RuntimeError(f"API {request.key} keeps failing with error {request.error(response)}")
            time.sleep(0.1)
        return response


class MemoryCap:
    def __init__(self, path: pathlib.Path) -> None:
        self.path = path
        self.prefix = ["sh", "-c", f'echo $$ >{path}/cgroup.procs && exec "$@"', "sh"]

    def kills(self) -> int:
        found = re.search(r"oom_kill (\d+)", (self.path / "memory.oom_control").read_text())
        assert found
        return int(found[1])


@contextlib.contextmanager
def memory_cap() -> Iterator[MemoryCap]:
    path = pathlib.Path(f"/sys/fs/cgroup/memory/ringlog-bench-{os.getpid()}")
    path.mkdir()
    try:
        (path / "memory.limit_in_bytes").write_text(str(LIMIT_BYTES))
        (path / "memory.swappiness").write_text("0")
        yield MemoryCap(path)
    finally:
        # The kernel lets go of a process a moment after it was reaped.
        for _attempt in range(100):
            with contextlib.suppress(OSError):
                path.rmdir()
                break
            time.sleep(0.05)


class Run:
    def __init__(self, broker: rig.Broker) -> None:
        self.broker, self.clients = broker, [Client(broker.address) for _ in range(8)]
        self.client = self.clients[0]

    def report(self, load: str, accepted: object = "", error: object = "", setting: str = "") -> None:
        metrics = self.broker.metrics()
        used = metrics.get(f'ringlog_client_memory_bytes{{setting="{setting}"}}')
        charged = "" if used is None else f"{used / 2**20:.0f}"
        print(f"| {load} | {accepted} | {error} | {charged} | {self.broker.status('VmRSS') >> 10} | {self.broker.status('VmHWM') >> 10} |", flush=True)

    def fill(self, load: str, setting: str, error: int, claim: Callable[[Client, int], list[int]]) -> None:
        """`claim` makes the next few claims and returns their errors. It is repeated until all are refused on every connection."""
        accepted, refused_rounds, number, deadline = 0, 0, 0, time.monotonic() + LOAD_SECONDS
        while refused_rounds < len(self.clients):
            errors = claim(self.clients[number % len(self.clients)], number)
            if not set(errors) <= {0, error} or time.monotonic() > deadline:
                raise RuntimeError(f"{load}: expected error {error}, got {set(errors)} after {accepted}")
            accepted, number = accepted + errors.count(0), number + 1
            refused_rounds = 0 if 0 in errors else refused_rounds + 1
        self.report(load, f"{accepted:,}", error, setting)

    def fill_with(self, load: str, setting: str, error: int, request: Callable[[int], Request], at_once: int) -> None:
        def claim(client: Client, number: int) -> list[int]:
            requests = [request(number * at_once + index) for index in range(at_once)]
            return [it.error(response) for it, response in zip(requests, client.call(requests), strict=True)]
        self.fill(load, setting, error, claim)

    def await_coordinators(self) -> None:
        for kind in (b"\0", b"\1"):
            self.client.until_served(Request(10, 1, raw.string("any") + kind, code_at(8)))
        self.client.until_served(Request(16, 0, b"", code_at(4)))
        self.client.until_served(Request(66, 0, b"\1\1\0", code_at(9), flexible=True))

    def fill_tables(self, is_large: bool) -> None:
        topic, at_once = (WIDE, 8) if is_large else (NARROW, 200)
        wide = f"{topic[1]:,} partition{'s' * is_large}"
        self.fill_with(f"Consumer groups of {wide}", "group.members.bytes.max", 81, lambda number: join(f"members-{number}", topic), at_once)

        committed, metadata_bytes = (WRITTEN, 4096) if is_large else (NARROW, 0)
        load = "Groups of 50 offsets with 4 KiB of metadata" if is_large else "Groups of one offset"
        self.fill_with(load, "group.offsets.bytes.max", 28, lambda number: commit(f"offsets-{number}", committed, metadata_bytes), at_once)

        def open_sessions(client: Client, _: int) -> list[int]:
            """Their partitions become idle, which costs most."""
            request = fetch(topic)
            responses = client.call([request] * (1 if is_large else at_once))
            sessions = [struct.unpack_from(">i", response, 10)[0] for response in responses if not request.error(response)]
            for epoch in range(1, 5):
                client.call([fetch(topic, session, epoch) for session in sessions])
            return [request.error(response) for response in responses]
        self.fill(f"Fetch sessions of {wide}", "fetch.sessions.bytes.max", -1, open_sessions)

        self.fill_with("Producers of 50 partitions", "producer.state.bytes.max", 56, lambda number: produce(WRITTEN, batch(1, number)), 20)

        if not is_large:
            self.client.until_served(init("first"))
            self.fill_with("Transactional ids", "transaction.state.bytes.max", 15, lambda number: init(f"id-{number}"), at_once)
            return
        producers = [self.client.until_served(init(f"id-{number}"))[10:] for number in range(400)]
        added = partitions(WIDE, lambda index: struct.pack(">i", index))
        self.fill_with(f"Open transactions of {wide}", "transaction.state.bytes.max", 15,
                       lambda number: Request(24, 1, raw.string(f"id-{number}") + producers[number] + added, code_at(-2)), 4)

    def burst(self) -> None:
        """Each connection pipelines requests for all groups' offsets, for the group list and for all metadata, and reads nothing at first."""
        groups = b"".join(compact(f"offsets-{number}") + b"\0\0" for number in range(100))
        requests = [Request(9, 8, bytes([101]) + groups + b"\0\0", code_at(-3), flexible=True), Request(16, 0, b"", code_at(4))]
        requests += [Request(3, 1, struct.pack(">i", -1), code_at(-2))] * 50
        clients = [Client(self.broker.address) for _ in range(100)]
        for client in clients:
            client.socket.sendall(b"".join(request.frame() for request in requests))
        time.sleep(15)
        for client in clients:
            client.socket.close()
        Client(self.broker.address).until_served(Request(16, 0, b"", code_at(4)))
        self.report("100 connections that request large responses")


def measure(entries: str, shards: int) -> None:
    print(f"\n| Load with {entries} entries | Accepted | Error | Charged, MiB | Resident, MiB | Peak, MiB |\n|---|--:|--:|--:|--:|--:|")
    args = ["--shards", shards, *(word for key, value in SETTINGS.items() for word in ("--override", f"{key}={value}"))]
    with memory_cap() as cap, rig.directory() as data:
        try:
            with rig.broker(data, *args, prefix=cap.prefix) as broker:
                raw.create(broker.address, [(name, count, 1, []) for name, count in (WIDE, NARROW, WRITTEN)], timeout_ms=60_000)
                run = Run(broker)
                run.await_coordinators()
                records = produce(WRITTEN, batch(100_000))
                for _ in range(40):
                    run.client.until_served(records)
                run.report("200 MB of records")
                run.fill_tables(entries == "large")
                run.burst()

            with rig.broker(data, *args, prefix=cap.prefix) as broker:
                run = Run(broker)
                run.await_coordinators()
                run.report("Restart", setting="group.offsets.bytes.max")
        finally:
            if cap.kills():
                sys.exit("the kernel killed the broker for lack of memory")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--entries", nargs="+", choices=["large", "small"], default=["large", "small"])
    parser.add_argument("--shards", type=int, default=2)
    options = parser.parse_args()
    for entries in options.entries:
        measure(entries, options.shards)


if __name__ == "__main__":
    main()
