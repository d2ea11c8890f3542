"""How a cluster of three nodes treats a sick node, and whether it leaves healthy ones alone under overload.

usage: .cache/venv/bin/python bench/clients/sick_nodes.py pauses [--runs N] [FAULT…]
       .cache/venv/bin/python bench/clients/sick_nodes.py saturation [--minutes N]

`pauses` measures the longest gap between acks=all acknowledgements, with librdkafka's default timeouts. It needs root, loop devices,
mkfs.ext4, fsfreeze and nft, and runs in its own network and mount namespaces. `saturation` counts fenced nodes while all CPUs and the
disk of $TMPDIR are saturated. Both use a release build (or $RINGLOG_BIN), and exit 1 if a limit is missed.
"""
import argparse
import contextlib
import fcntl
import json
import multiprocessing
import os
import pathlib
import re
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator

from confluent_kafka import Producer

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "testing" / "clients"))
from clusters import Cluster, Node  # noqa: E402
from ours import ours, wait_for  # noqa: E402

LIMITS_S = {"full": 3, "dead": 3, "hanging": 10, "isolated": 10}
#: Each node leads one partition and follows two.
ASSIGNMENT = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH = 0x8004587D, 2


def run(*line: object, stdin: str = "") -> None:
    subprocess.run(list(map(str, line)), input=stdin, text=True, check=True, timeout=60)


class Writer(threading.Thread):
    """Produces 50 records per second to one partition, and keeps the longest gap between acknowledgements."""

    def __init__(self, cluster: Cluster, partition: int):
        super().__init__(daemon=True)
        self.producer = Producer({"bootstrap.servers": cluster.client["bootstrap.servers"], "enable.idempotence": True, "log_level": 0})
        self.partition, self.last, self.gap_s, self.ends = partition, 0.0, 0.0, threading.Event()
        self.start()

    def run(self) -> None:
        while not self.ends.wait(0.02):
            self.producer.produce("t", bytes(4000), partition=self.partition, on_delivery=self.delivered)
            self.producer.poll(0)

    def delivered(self, error: object, _: object) -> None:
        if not error:
            now = time.monotonic()
            self.gap_s, self.last = max(self.gap_s, now - (self.last or now)), now

    def finish(self) -> float:
        """The longest gap in seconds, including one that has not ended."""
        self.ends.set()
        self.join()
        self.producer.purge()
        return max(self.gap_s, time.monotonic() - self.last)


def start_writing(cluster: Cluster) -> list[Writer]:
    cluster.start().await_voters()
    cluster.create("t", 3, -1, replica_assignment=ASSIGNMENT, config={"retention.bytes": str(16 << 20), "segment.bytes": str(16 << 20)})
    writers = [Writer(cluster, partition) for partition in range(3)]
    wait_for(lambda: all(writer.last for writer in writers))
    return writers


class FaultyNode(Node):
    """A node with its own file system, and its own group id, by which the packet filter knows its sockets."""

    def __init__(self, home: pathlib.Path, node_id: int, cleanup: contextlib.ExitStack):
        super().__init__(home, node_id)
        self.disk, self.group, image = home / f"disk{node_id}", 60_000 + node_id, home / f"{node_id}.img"
        self.data = self.disk / "data"
        self.disk.mkdir()
        run("truncate", "-s", "256M", image)
        run("mkfs.ext4", "-q", "-m0", "-b4096", image)
        run("mount", "-o", "loop", image, self.disk)
        cleanup.callback(run, "umount", "-l", self.disk)

    def line(self) -> list[str]:
        return ["setpriv", f"--regid={self.group}", "--clear-groups", *super().line()]


@contextlib.contextmanager
def injected(fault: str, victim: FaultyNode, others: list[FaultyNode]) -> Iterator[None]:
    assert victim.disk.is_mount(), "these faults must not reach the host's file system"
    with contextlib.ExitStack() as cure:
        if fault == "full":
            # It keeps what it has allocated when it fails.
            subprocess.run(["fallocate", "-l", "256M", victim.disk / "ballast"], capture_output=True, check=False)
        elif fault == "dead":
            root = os.open(victim.disk, os.O_RDONLY)
            cure.callback(os.close, root)
            fcntl.ioctl(root, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        elif fault == "hanging":
            run("fsfreeze", "--freeze", victim.disk)
            cure.callback(run, "fsfreeze", "--unfreeze", victim.disk)
        else:
            pairs = [pair for other in others for pair in ((victim, other), (other, victim))]
            rules = "".join(f"meta skgid {source.group} th dport {{ {to.port}, {to.controller_port} }} drop\n" for source, to in pairs)
            run("nft", "-f", "-", stdin=f"table ip cut {{\nchain out {{\ntype filter hook output priority 0\n{rules}}}\n}}\n")
            cure.callback(run, "nft", "delete table ip cut")
        yield


def pause_s(fault: str, role: str) -> float:
    with contextlib.ExitStack() as cleanup:
        home = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        cluster = cleanup.enter_context(Cluster([FaultyNode(home, n, cleanup) for n in (1, 2, 3)]))
        writers = start_writing(cluster)
        active = json.loads(ours("cluster", "status", "-b", cluster[1].address, "-o", "json").out)["quorum"]["leader"]
        victim = cluster[active if role == "active controller" else active % 3 + 1]
        others = [node for node in cluster.nodes if node is not victim]

        with injected(fault, victim, others):
            time.sleep(LIMITS_S[fault] + 5)
            longest_s = max(writer.finish() for writer in writers)
            described = ours("kafka-topics", "--bootstrap-server", others[0].address, "--describe", "--topic", "t").out.decode()
        assert longest_s > LIMITS_S[fault] or f"Leader: {victim.id}" not in described, "the fault had no effect"
        return longest_s


def pauses(faults: list[str], runs: int) -> bool:
    if os.geteuid() or ("isolated" in faults and not shutil.which("nft")):
        sys.exit("this needs root, and `isolated` needs nft (apt install nftables)")
    if os.environ.get("SICK_NODES_PID") != str(os.getpid()):
        os.execvpe("unshare", ["unshare", "--net", "--mount", sys.executable, *sys.argv], os.environ | {"SICK_NODES_PID": str(os.getpid())})
    run("ip", "link", "set", "lo", "up")

    missed = False
    for fault in faults:
        for role in ("standby controller", "active controller"):
            values, limit = sorted(pause_s(fault, role) for _ in range(runs)), LIMITS_S[fault]
            print(f"{fault:<10}{role:<20}{' '.join(f'{it:5.1f}' for it in values)} s  limit {limit}{'  MISSED' * (values[-1] > limit)}", flush=True)
            missed |= values[-1] > limit
    return missed


def burn_cpu(until: float) -> None:
    while time.monotonic() < until:
        pass


def flood_disk(until: float, home: str) -> None:
    block = os.urandom(1 << 20)
    with tempfile.TemporaryFile(dir=home) as file:
        while time.monotonic() < until:
            for index in range(256):
                os.pwrite(file.fileno(), block, index << 20)
            os.fsync(file.fileno())


def saturation(minutes: float, burners: int, flooders: int) -> bool:
    with tempfile.TemporaryDirectory() as home, Cluster([Node(pathlib.Path(home), n) for n in (1, 2, 3)]) as cluster:
        writers = start_writing(cluster)
        for node in cluster.nodes:
            node.log_from = node.log.stat().st_size

        until, process = time.monotonic() + 60 * minutes, multiprocessing.get_context("spawn").Process
        hogs = [process(target=burn_cpu, args=(until,), daemon=True) for _ in range(burners)]
        hogs += [process(target=flood_disk, args=(until, home), daemon=True) for _ in range(flooders)]
        for hog in hogs:
            hog.start()
        for hog in hogs:
            hog.join()
        longest_s = max(writer.finish() for writer in writers)
        assert all(node.runs for node in cluster.nodes) and not any(hog.exitcode for hog in hogs)

        # Every node logs every change, so the node that saw most has the count.
        fenced, elections = (max(len(re.findall(text, node.said())) for node in cluster.nodes) for text in (r"broker \d+ is fenced", "is the active controller"))
        print(f"{minutes:g} min with {burners} busy loops and {flooders} disk writers: {fenced} fenced (limit 0), "
              f"{elections} controller changes, longest acks=all pause {longest_s:.1f} s")
        if fenced:
            print(*(f"--- node {node.id}\n{node.said()[-4000:]}" for node in cluster.nodes), sep="\n")
        return fenced > 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(dest="command", required=True)
    first, second = commands.add_parser("pauses"), commands.add_parser("saturation")
    first.add_argument("faults", nargs="*", metavar="FAULT", help=", ".join(LIMITS_S))
    first.add_argument("--runs", type=int, default=3)
    second.add_argument("--minutes", type=float, default=20)
    second.add_argument("--busy-loops", type=int, default=8 * len(os.sched_getaffinity(0)))
    second.add_argument("--disk-writers", type=int, default=4, help="each rewrites and flushes 256 MiB in a loop")
    args = parser.parse_args()

    # A frozen file system must be thawed on the way out.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    if args.command == "saturation":
        return int(saturation(args.minutes, args.busy_loops, args.disk_writers))
    if not set(args.faults) <= LIMITS_S.keys():
        parser.error(f"the faults are {', '.join(LIMITS_S)}")
    return int(pauses(args.faults or list(LIMITS_S), args.runs))


if __name__ == "__main__":
    sys.exit(main())
