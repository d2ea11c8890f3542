"""What a partition's first write costs on a capped disk, with and without its creation in the journal.

usage: .cache/venv/bin/python bench/hosts/first_write.py

It needs root, cgroup v1, `cargo build --release -p node -p bench`, and $TMPDIR on a disk. The journal exists before the load begins, and
the load ends before it has reached every partition, so nearly every request is a first write.
"""
import rig
from capped import BYTES_PER_S, WRITES_PER_S

PARTITIONS, SECONDS = 10_000, 1


def measure(is_journaled: bool, connections: int) -> dict[str, float]:
    with rig.directory() as home, rig.DiskCap() as cap, rig.broker(home / "data", "--shards", 1, prefix=cap.prefix) as broker:
        if is_journaled:
            rig.run(broker.binary, "kafka-features", "--bootstrap-server", broker.address, "upgrade", "--feature", "ringlog.version=2")
        broker.create_topic(PARTITIONS)
        broker.produce(partitions=8, connections=8, batch=1000, depth=1, warm_up=0, seconds=1)

        cap.limit(home, BYTES_PER_S, WRITES_PER_S)
        load = {"partitions": PARTITIONS, "connections": connections, "batch": 1000, "depth": 1}
        try:
            return broker.produce(**load, warm_up=0, warm_up_requests=0, seconds=SECONDS)
        finally:
            cap.limit(home, 0, 0)


def main() -> None:
    print("| ringlog.version | Connections | First writes per second | Median, ms | p99, ms |\n|--:|--:|--:|--:|--:|")
    for connections in (1, 64):
        for is_journaled in (False, True):
            result = measure(is_journaled, connections)
            print(f"| {2 if is_journaled else 0} | {connections} | {result['requests_per_s']:,.0f} | {result['p50_us'] / 1e3:.1f} "
                  f"| {result['p99_us'] / 1e3:.0f} |", flush=True)


if __name__ == "__main__":
    main()
