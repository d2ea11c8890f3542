"""Fills every table that clients can grow to its default limit, in a control group of 1 GiB without swap.

usage: .cache/venv/bin/python bench/hosts/memory.py [--entries large small] [--shards 2]

One broker gets all loads, so the tables are full at the same time, as are its caches of recent records. `large` takes few large
entries, and `small` many small ones. Then 100 connections request the largest responses at once, and the broker is killed and
loads everything again. The run fails if a load is never refused, or if the kernel kills the broker.
"""
import argparse
import struct
import sys
import time
from collections.abc import Callable

import rig

sys.path.insert(0, str(rig.ROOT / "testing" / "clients"))
import claims  # noqa: E402
import raw  # noqa: E402
import servers  # noqa: E402
from claims import Client, Request, batch, code_at, commit, compact, fetch, init, join, produce  # noqa: E402

LIMIT_BYTES = 1 << 30
WIDE, NARROW, WRITTEN = ("wide", 1000), ("narrow", 1), ("written", 50)
LOAD_SECONDS = 600
# Nothing may expire during the run. No limit is changed.
SETTINGS = {"group.consumer.session.timeout.ms": 3_600_000, "group.consumer.max.session.timeout.ms": 3_600_000,
            "max.incremental.fetch.session.cache.slots": 1_000_000, "offsets.topic.num.partitions": 8, "transaction.state.log.num.partitions": 8,
            "share.coordinator.state.topic.num.partitions": 8}


class Run:
    def __init__(self, broker: rig.Broker) -> None:
        self.broker, self.clients = broker, [Client(broker.address) for _ in range(8)]
        self.client = self.clients[0]

    def report(self, load: str, accepted: object = "", error: object = "", setting: str = "") -> None:
        metrics = self.broker.metrics() if setting else {}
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
        self.fill_share_state()
        self.fill_with("Long group ids", "group.offsets.bytes.max", 24, lambda number: commit(f"{number:030000}", NARROW, 0), 8)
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
        self.fill_with("Fetch sessions of other nodes", "", -1, lambda _: fetch(WIDE, replica=claims.OBSERVER), 1)

        self.fill_producers()
        self.fill_transactions(is_large)
        self.fill_share_sessions()

    def fill_share_state(self) -> None:
        self.client.until_served(claims.create_share_group("first", NARROW))
        self.fill_with("Share groups", "", 81, lambda number: claims.create_share_group(f"share-{number}", NARROW), 50)

        topic_id = self.client.topic_id(WIDE[0])
        initial = [struct.pack(">iiq", index, 1, 0) for index in range(WIDE[1])]
        self.fill_with("Share state of 1,000 partitions", "", 81, lambda number: claims.share_state(83, f"state-{number}", topic_id, initial), 1)

        gaps = claims.structs([struct.pack(">qqbh", offset, offset, 2, 1) for offset in range(1, 10_000, 2)])

        def fragment(client: Client, number: int) -> list[int]:
            client.until_served(claims.share_state(84, "state-0", topic_id, [struct.pack(">ii", number, 0)]))
            write = claims.share_state(85, "state-0", topic_id, [struct.pack(">iiiq", number, 1, 0, 0) + gaps])
            return [write.error(client.call([write])[0])]
        self.fill("Share partitions with 5,000 state batches", "", 81, fragment)

    def fill_producers(self) -> None:
        aborter = claims.Aborter(self.client, WRITTEN)
        aborter.abort_one()
        self.fill_with("Producers of 50 partitions", "producer.state.bytes.max", 44, lambda number: produce(WRITTEN, batch(1, 10**9 + number)), 20)
        self.fill("Aborted transactions", "producer.state.bytes.max", 44, lambda _client, _number: aborter.abort_one())

    def fill_transactions(self, is_large: bool) -> None:
        setting = "transaction.state.bytes.max"
        if not is_large:
            self.fill_with("Transactional ids", setting, 53, lambda number: init(f"id-{number}"), 200)
            return
        producers = [self.client.until_served(init(f"id-{number}"))[10:] for number in range(400)]
        self.fill_with("Open transactions of 1,000 partitions", setting, 15, lambda number: claims.add_partitions(f"id-{number}", producers[number], WIDE), 2)

    def fill_share_sessions(self) -> None:
        """They come last, because unused share partitions are unloaded after a minute."""
        topic_id = self.client.topic_id(WIDE[0])

        def load(_: Client, number: int) -> list[int]:
            """The session ends with its connection, and the share partitions stay."""
            client = Client(self.broker.address)
            with client.socket:
                [response] = client.call([claims.share_fetch(f"state-{number}", topic_id, WIDE[1])])
            return [9 if b"Share partitions have reached" in response else code_at(9)(response)]
        self.fill("Share groups that read 1,000 partitions", "", 9, load)
        self.fill_with("Share sessions of 1,000 partitions", "", 133, lambda number: claims.share_fetch(f"session-{number}", topic_id, WIDE[1]), 1)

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
    # Only the node of a cluster gives sessions to other nodes.
    args = ["--controller", f"127.0.0.1:{servers.free_port()}", "--shards", shards]
    args += [word for key, value in SETTINGS.items() for word in ("--override", f"{key}={value}")]
    with rig.memory_cap(LIMIT_BYTES) as cap, rig.directory() as data:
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
