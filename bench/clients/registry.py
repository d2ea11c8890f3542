"""The schema registry's lookups per CPU-second, beside Karapace's, and its startup with many schemas.

usage: python3 bench/clients/registry.py lookups [--karapace PYTHON]
       python3 bench/clients/registry.py startup [--schemas N]

Needs `cargo build --release -p node` and the Python of testing/clients/install.sh.

`lookups` sends the two requests of a serializer that has just started, on persistent connections: a schema by its id, and the id of a
schema. It divides them by the CPU time of the registry's processes, which for Ringlog includes the broker. PYTHON is the interpreter of
an environment with Karapace 6, which then reads the same `_schemas`.

`startup` measures from the start of the process until the last schema is served, with a warm page cache.
"""
import argparse
import concurrent.futures
import contextlib
import http.client
import json
import os
import pathlib
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "testing" / "clients"))
import servers  # noqa: E402
from admin_calls import make_topic  # noqa: E402
from processes import Background, wait_for  # noqa: E402
from registries import Api, Registry, record  # noqa: E402
from traffic import send  # noqa: E402

LOOKUP_SCHEMAS = 1000
CONNECTIONS = 8
HEADERS = {"Content-Type": "application/vnd.schemaregistry.v1+json"}

#: The method, the path and the body of a request for the schema with this id.
Lookup = Callable[[int], tuple[str, str, bytes | None]]


def schema(schema_id: int) -> str:
    """An Avro record of ten fields, in about 400 bytes."""
    text = record(f"Event{schema_id}", **{f"field{index}": "string" for index in range(10)})
    return json.dumps(json.loads(text), separators=(",", ":"))


LOOKUPS: dict[str, Lookup] = {
    "schema by id": lambda it: ("GET", f"/schemas/ids/{it}", None),
    "id by schema": lambda it: ("POST", f"/subjects/topic{it}-value", json.dumps({"schema": schema(it)}).encode()),
}


def is_served(api: Api, schema_id: int) -> bool:
    with contextlib.suppress(OSError):
        return api.call("GET", f"/schemas/ids/{schema_id}")[0] == 200
    return False


@contextlib.contextmanager
def ringlog(count: int) -> Iterator[Registry]:
    """A node with one subject for each schema. As in a registry's own topic, each record is a batch."""
    def stored(schema_id: int) -> dict:
        names = {"subject": f"topic{schema_id}-value", "version": 1}
        value = {**names, "id": schema_id, "schema": schema(schema_id), "deleted": False}
        return {"key": json.dumps({"keytype": "SCHEMA", **names, "magic": 1}), "value": json.dumps(value)}

    with Registry({"offsets.topic.num.partitions": 1}) as node:
        make_topic(node, "_schemas", 1, {"cleanup.policy": "compact"})
        settings = {"batch.num.messages": 1, "queue.buffering.max.messages": count, "acks": 1}
        assert send(node.client | settings, "_schemas", map(stored, range(1, count + 1))) == []
        wait_for(lambda: is_served(node.api, count))
        yield node


@contextlib.contextmanager
def karapace(python: str, broker: Registry) -> Iterator[tuple[Api, int]]:
    """Yields its API and its process id. Access logs are off, as in Ringlog."""
    port = servers.free_port()
    settings = {"BOOTSTRAP_URI": broker.address, "HOST": "127.0.0.1", "PORT": port, "ADVERTISED_HOSTNAME": "127.0.0.1",
                "KARAPACE_REGISTRY": "true", "LOG_LEVEL": "WARNING", "STATSD_HOST": ""}
    environment = os.environ | {f"KARAPACE_{key}": str(value) for key, value in settings.items()}
    with tempfile.TemporaryDirectory() as directory, Background(pathlib.Path(directory, "log")) as server:
        server.spawn([python, "-m", "karapace"], env=environment, cwd=directory, start_new_session=True)
        api = Api(f"http://127.0.0.1:{port}")
        wait_for(lambda: server.process.poll() is not None or is_served(api, LOOKUP_SCHEMAS))
        if server.process.poll() is not None:
            sys.exit(f"Karapace did not start:\n{server.said()[-3000:]}")
        try:
            yield api, server.process.pid
        finally:
            os.killpg(server.process.pid, signal.SIGKILL)


def cpu_seconds(pid: int) -> float:
    """User and system time of a process and its running descendants."""
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    children = [int(child) for file in pathlib.Path(f"/proc/{pid}/task").glob("*/children") for child in file.read_text().split()]
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK") + sum(map(cpu_seconds, children))


def load(api: Api, lookup: Lookup, seconds: float) -> int:
    """Cycles through all schemas, with one request in flight on each connection. Returns the number of responses."""
    requests = [lookup(schema_id) for schema_id in range(1, LOOKUP_SCHEMAS + 1)]
    deadline = time.monotonic() + seconds

    def run(first: int) -> int:
        count = 0
        with contextlib.closing(http.client.HTTPConnection(api.url.removeprefix("http://"), timeout=60)) as connection:
            while time.monotonic() < deadline:
                index = (first + count * CONNECTIONS) % LOOKUP_SCHEMAS
                connection.request(*requests[index], HEADERS)
                response = connection.getresponse()
                body = response.read()
                assert response.status == 200 and b"Event%d\\" % (index + 1) in body, body
                count += 1
        return count

    with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
        return sum(pool.map(run, range(CONNECTIONS)))


def rate(api: Api, pid: int, lookup: Lookup, seconds: float) -> float:
    before = cpu_seconds(pid)
    return load(api, lookup, seconds) / (cpu_seconds(pid) - before)


def summary(samples: list[float], digits: int) -> str:
    return f"{statistics.median(samples):,.{digits}f} ({min(samples):,.{digits}f} to {max(samples):,.{digits}f})"


def lookups(options: argparse.Namespace) -> None:
    with ringlog(LOOKUP_SCHEMAS) as node, contextlib.ExitStack() as stack:
        contenders = {"Ringlog": (node.api, node.process.pid)}
        if options.karapace:
            contenders["Karapace"] = stack.enter_context(karapace(options.karapace, node))

        for title, lookup in LOOKUPS.items():
            for api, _ in contenders.values():
                load(api, lookup, seconds=2)
            # They take turns, so that a change in the host's load affects both.
            runs = [[rate(*contender, lookup, options.seconds) for contender in contenders.values()] for _ in range(options.runs)]
            for name, rates in zip(contenders, zip(*runs, strict=True), strict=True):
                print(f"{title}, {name}: {summary(list(rates), 0)} lookups per CPU-second")
            if options.karapace:
                print(f"{title}, ratio: {summary([ours / theirs for ours, theirs in runs], 1)}")


def startup(options: argparse.Namespace) -> None:
    with ringlog(options.schemas) as node:
        seconds = []
        for _ in range(options.runs):
            node.terminate()
            start = time.monotonic()
            node.launch()
            wait_for(lambda: is_served(node.api, options.schemas), every=0.005)
            seconds.append(time.monotonic() - start)
        resident = int(pathlib.Path(f"/proc/{node.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE")
    print(f"{options.schemas:,} schemas: served after {summary(seconds, 2)} s, with {resident / 1e6:.0f} MB resident")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, usage=argparse.SUPPRESS)
    parser.add_argument("mode", choices=["lookups", "startup"])
    parser.add_argument("--ringlog", default=servers.BINARY, help="the broker to measure")
    parser.add_argument("--karapace", metavar="PYTHON", help="also measure the Karapace of this interpreter")
    parser.add_argument("--schemas", type=int, default=100_000, help="the number of schemas at startup")
    parser.add_argument("--runs", type=int, default=3, help="the median and the range of this many are printed")
    parser.add_argument("--seconds", type=float, default=5, help="the length of a run of lookups")
    options = parser.parse_args()

    servers.BINARY = options.ringlog
    {"lookups": lookups, "startup": startup}[options.mode](options)


if __name__ == "__main__":
    main()
