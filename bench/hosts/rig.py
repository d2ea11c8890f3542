"""Brokers, disks and loads for the benchmarks of this directory. Everything is temporary, and on loopback.

The client suite's launcher starts the brokers. Importing this module puts that suite's modules on the path.
"""
import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator, Mapping, Sequence

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "testing" / "clients"))
import servers  # noqa: E402

RINGLOG = pathlib.Path(servers.BINARY)
BENCH = pathlib.Path(os.environ.get("BENCH_BIN", ROOT / "target" / "release" / "bench"))
TOPIC = "bench"
EXIT_SIGNALS = (signal.SIGALRM, signal.SIGTERM, signal.SIGHUP, signal.SIGINT)


def run(*command: object, seconds: float = 120) -> str:
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=seconds, check=False)
    if done.returncode:
        raise RuntimeError(f"{command[0]} failed: {done.stdout}{done.stderr}")
    return done.stdout


@contextlib.contextmanager
def cleanup() -> Iterator[contextlib.ExitStack]:
    """A stack whose callbacks no signal interrupts. A signal that arrives meanwhile takes effect afterwards."""
    stack, received = contextlib.ExitStack(), []
    try:
        yield stack
    finally:
        handlers = {each: signal.signal(each, lambda number, _frame: received.append(number)) for each in EXIT_SIGNALS}
        try:
            stack.close()
        finally:
            for each, handler in handlers.items():
                signal.signal(each, handler)
        if received:
            signal.raise_signal(received[0])


@contextlib.contextmanager
def directory(parent: pathlib.Path | None = None) -> Iterator[pathlib.Path]:
    with cleanup() as undo:
        yield pathlib.Path(undo.enter_context(tempfile.TemporaryDirectory(prefix="ringlog-bench-", dir=parent)))


def unmount(path: pathlib.Path) -> None:
    """The ring of a killed broker keeps its files open for a moment."""
    for _attempt in range(100):
        with contextlib.suppress(RuntimeError):
            run("umount", path)
            return
        time.sleep(0.05)
    run("umount", path)


@contextlib.contextmanager
def file_system(kind: str, gib: int, parent: pathlib.Path | None = None) -> Iterator[pathlib.Path]:
    """A new `ext4` or `xfs` file system with a journal, on a loop device whose image is below `parent`."""
    options = {"ext4": ["-E", "lazy_itable_init=0,lazy_journal_init=0,nodiscard"], "xfs": ["-K"]}[kind]
    with directory(parent) as home, cleanup() as undo:
        run("fallocate", "-l", f"{gib}G", home / "image")
        device = run("losetup", "--find", "--show", "--direct-io=on", home / "image").strip()
        undo.callback(run, "losetup", "-d", device)
        run(f"mkfs.{kind}", "-q", *options, device)
        (home / "mount").mkdir()
        run("mount", device, home / "mount")
        undo.callback(unmount, home / "mount")
        yield home / "mount"


class DiskCap:
    """A control group (version 1) that limits writes, as a cloud volume does. A flush counts as one write."""

    def __init__(self) -> None:
        self.path = pathlib.Path(f"/sys/fs/cgroup/blkio/ringlog-bench-{os.getpid()}")

    def __enter__(self) -> DiskCap:
        self.path.mkdir()
        return self

    def __exit__(self, *_: object) -> None:
        # The kernel lets go of a process a moment after it was reaped.
        for _attempt in range(100):
            with contextlib.suppress(OSError):
                self.path.rmdir()
                return
            time.sleep(0.05)

    @property
    def prefix(self) -> list[str]:
        """Runs the command that follows in the group."""
        return ["sh", "-c", f'echo $$ >{self.path}/cgroup.procs && exec "$@"', "sh"]

    def limit(self, path: pathlib.Path, bytes_per_s: int, writes_per_s: int) -> None:
        """Limits the device of `path`; zeros lift the limits."""
        (self.path / "blkio.throttle.write_bps_device").write_text(f"{self.device(path)} {bytes_per_s}")
        (self.path / "blkio.throttle.write_iops_device").write_text(f"{self.device(path)} {writes_per_s}")

    def written(self, path: pathlib.Path) -> tuple[int, int]:
        """Bytes and writes so far."""
        def read(name: str) -> int:
            found = re.search(rf"^{self.device(path)} Write (\d+)", (self.path / name).read_text(), re.MULTILINE)
            return int(found[1]) if found else 0
        return read("blkio.throttle.io_service_bytes"), read("blkio.throttle.io_serviced")

    @staticmethod
    def device(path: pathlib.Path) -> str:
        number = path.stat().st_dev
        return f"{os.major(number)}:{os.minor(number)}"


class MemoryCap:
    """A control group of either version that limits memory."""

    def __init__(self) -> None:
        self.is_v1 = pathlib.Path("/sys/fs/cgroup/memory/memory.limit_in_bytes").exists()
        self.path = pathlib.Path("/sys/fs/cgroup", "memory" if self.is_v1 else "", f"ringlog-bench-{os.getpid()}")
        #: Runs the command that follows in the group.
        self.prefix = ["sh", "-c", f'echo $$ >{self.path}/cgroup.procs && exec "$@"', "sh"]

    def kills(self) -> int:
        found = re.search(r"oom_kill (\d+)", (self.path / ("memory.oom_control" if self.is_v1 else "memory.events")).read_text())
        assert found
        return int(found[1])


@contextlib.contextmanager
def memory_cap(limit_bytes: int) -> Iterator[MemoryCap]:
    """A group without swap."""
    cap = MemoryCap()
    limit, swap = ("memory.limit_in_bytes", "memory.swappiness") if cap.is_v1 else ("memory.max", "memory.swap.max")
    cap.path.mkdir()
    try:
        if not (cap.path / limit).exists():
            raise RuntimeError(f"the memory controller is off; add it to {cap.path.parent}/cgroup.subtree_control")
        (cap.path / limit).write_text(str(limit_bytes))
        if (cap.path / swap).exists():
            (cap.path / swap).write_text("0")
        yield cap
    finally:
        # The kernel lets go of a process a moment after it was reaped.
        for _attempt in range(100):
            with contextlib.suppress(OSError):
                cap.path.rmdir()
                break
            time.sleep(0.05)


def status(pid: int, key: str) -> int:
    """A number from /proc/PID/status."""
    found = re.search(rf"^{key}:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)
    assert found, key
    return int(found[1])


def cpu_seconds(pid: int) -> float:
    """Of all threads, also those that have ended. The clock's id is what clock_getcpuclockid(3) returns."""
    return time.clock_gettime(~pid << 3 | 2)


@contextlib.contextmanager
def load(verb: str, address: str, prefix: Sequence[str] = (), **options: object) -> Iterator[dict[str, float]]:
    """Runs `bench produce` or `bench fetch`. The body starts with the measured window; the result is filled in after both have ended."""
    command = [*prefix, str(BENCH), verb, "--json", "--bootstrap", address]
    for name, value in {"topic": TOPIC, **options}.items():
        command += ["--" + name.replace("_", "-"), *([] if value is True else [str(value)])]
    result: dict[str, float] = {}
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as generator:
        assert generator.stdout
        try:
            if generator.stdout.readline().strip() != "begin":
                raise RuntimeError("the load ended during its warm-up")
            yield result
            result.update(json.loads(generator.stdout.readline())["writes" if verb == "produce" else "reads"])
        finally:
            generator.kill()


def run_load(verb: str, address: str, prefix: Sequence[str] = (), **options: object) -> dict[str, float]:
    with load(verb, address, prefix, **options) as result:
        pass
    return result


class Broker(servers.Ringlog):
    """A single node with metrics and without the console. `prefix` is a command that executes the rest of its line."""

    def __init__(self, data: pathlib.Path, args: Sequence[object], log: pathlib.Path, binary: pathlib.Path, prefix: Sequence[str], io: str) -> None:
        self.binary, self.prefix, self.metrics_port, self.chosen_log = binary, prefix, servers.free_port(), log
        listeners = servers.overrides({"admin.listener": "", "metrics.listener": f"127.0.0.1:{self.metrics_port}"})
        super().__init__([*listeners, *map(str, args)], data, io=io)

    def program(self) -> list[str]:
        return [*self.prefix, str(self.binary)]

    def start(self) -> None:
        # By default the log is beside the data, where it would count against a disk's cap.
        self.log = self.chosen_log
        try:
            super().start()
        except BaseException:
            self.kill()
            raise

    def cli(self, *words: object) -> str:
        return run(self.binary, *words, "--bootstrap-server", self.address)

    def create_topic(self, partitions: int, *settings: str) -> None:
        configs = [word for setting in settings for word in ("--config", setting)]
        self.cli("kafka-topics", "--create", "--topic", TOPIC, "--partitions", partitions, *configs)

    def metrics(self) -> dict[str, float]:
        """By series, summed over the shards."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.metrics_port}/metrics", timeout=30) as response:
            lines = [line.rsplit(" ", 1) for line in response.read().decode().splitlines() if line.startswith("ringlog_")]
        sums: dict[str, float] = {}
        for series, value in lines:
            name = re.sub(r'shard="\d+",?', "", series).replace("{}", "")
            sums[name] = sums.get(name, 0) + float(value)
        return sums

    def status(self, key: str) -> int:
        return status(self.process.pid, key)

    def cpu_seconds(self) -> float:
        return cpu_seconds(self.process.pid)

    def producing(self, prefix: Sequence[str] = (), **options: object) -> contextlib.AbstractContextManager[dict[str, float]]:
        return load("produce", self.address, prefix, **options)

    def produce(self, prefix: Sequence[str] = (), **options: object) -> dict[str, float]:
        return run_load("produce", self.address, prefix, **options)


@contextlib.contextmanager
def broker(data: pathlib.Path, *args: object, binary: pathlib.Path = RINGLOG, prefix: Sequence[str] = (), io: str = "auto") -> Iterator[Broker]:
    """A broker that is ready. It is killed afterwards."""
    with tempfile.NamedTemporaryFile() as log:
        started = Broker(data, args, pathlib.Path(log.name), binary, prefix, io)
        try:
            yield started
        finally:
            started.kill()


def exit_after(seconds: float) -> None:
    """Makes this deadline, SIGTERM, SIGHUP and SIGINT unwind the stack, so that every `with` cleans up."""
    def unwind(number: int, _frame: object) -> None:
        # A second signal must not interrupt the cleanup.
        for each in EXIT_SIGNALS:
            signal.signal(each, lambda *_: None)
        sys.exit(f"timed out after {seconds:.0f} s" if number == signal.SIGALRM else 128 + number)

    for each in EXIT_SIGNALS:
        signal.signal(each, unwind)
    signal.alarm(round(seconds))


def table(columns: Mapping[str, Mapping[str, str]]) -> str:
    """Markdown, from each column's cells by row name. A missing cell is a dash."""
    rows = dict.fromkeys(row for cells in columns.values() for row in cells)
    lines = [f"| | {' | '.join(columns)} |", "|---" + "|--:" * len(columns) + "|"]
    return "\n".join(lines + [f"| {row} | {' | '.join(cells.get(row, '–') for cells in columns.values())} |" for row in rows])
