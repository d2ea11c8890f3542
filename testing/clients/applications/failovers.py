"""A cluster that applications reach through proxies, and the kills that each application must survive.

A kill at a random time mostly hits an idle application. So the proxies first lose a commit or an acknowledgement, which holds the
application at the point where records can be lost or duplicated, and the kill comes then.
"""
import collections
import contextlib
import pathlib
import struct
from collections.abc import Callable, Iterator
from typing import NamedTuple

import needs
import servers
from clusters import LONG_TIMEOUTS, Cluster, Node
from processes import Background, wait_for
from proxies import Handler, Proxy

#: Flink and Spark need minutes to start on a busy machine. Only a hang reaches this.
TIMEOUT_S = 600
PRODUCE, END_TXN, TXN_OFFSET_COMMIT = 0, 26, 28


class Loss(NamedTuple):
    """The frames at which a proxy closes the connection instead of forwarding them."""

    api_key: int
    direction: str


COMMITS = Loss(END_TXN, "request")
RECORDS = Loss(PRODUCE, "request")
ACKNOWLEDGEMENTS = Loss(PRODUCE, "response")
OFFSET_ACKNOWLEDGEMENTS = Loss(TXN_OFFSET_COMMIT, "response")


class LossyProxy(Proxy):
    """Loses the frames that `loss` names, and counts them in `lost`."""

    loss: Loss | None = None
    lost = 0

    def handlers(self, to_broker: Handler, to_client: Handler) -> tuple[Handler, Handler]:
        api_keys = {}

        def forward(frame: bytes, kind: Loss, to: Handler) -> None:
            if kind == self.loss:
                self.lost += 1
                raise EOFError
            to(frame)

        def on_request(frame: bytes) -> None:
            api_key, _version, correlation_id = struct.unpack_from(">hhi", frame, 4)
            api_keys[correlation_id] = api_key
            forward(frame, Loss(api_key, "request"), to_broker)

        def on_response(frame: bytes) -> None:
            [correlation_id] = struct.unpack_from(">i", frame, 4)
            forward(frame, Loss(api_keys.pop(correlation_id), "response"), to_client)

        return on_request, on_response


class ProxiedCluster(Cluster):
    """Three nodes. Applications connect to `servers`; replication and the test's own clients bypass the proxies."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.proxies: list[LossyProxy] = []
        super().__init__([Node(folder, n) for n in (1, 2, 3)], {
            **LONG_TIMEOUTS, "transaction.state.log.num.partitions": 1, "inter.broker.listener.name": "PLAINTEXT",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,PROXIED:PLAINTEXT,CONTROLLER:PLAINTEXT"})
        self.servers = ",".join(proxy.address for proxy in self.proxies)

    def add(self, node: Node, settings: dict | None = None) -> Node:
        proxy = LossyProxy(servers.free_port())
        self.proxies.append(proxy)
        return super().add(node, {
            "listeners": f"PLAINTEXT://{node.address},PROXIED://127.0.0.1:{proxy.to},CONTROLLER://{node.controller}",
            "advertised.listeners": f"PLAINTEXT://{node.address},PROXIED://{proxy.address}", **(settings or {})})

    def __exit__(self, *failure: object) -> None:
        for proxy in self.proxies:
            proxy.stop()
        super().__exit__(*failure)

    def start_with(self, *topics: str) -> None:
        """Starts the nodes, and creates topics of which each node leads one partition."""
        self.start().await_voters()
        for topic in topics:
            self.create(topic, 3)

    @contextlib.contextmanager
    def losing(self, loss: Loss) -> Iterator[Callable[[], Node | None]]:
        """Yields a function that returns a node whose proxy has lost a frame."""
        for proxy in self.proxies:
            proxy.loss, proxy.lost = loss, 0
        yield lambda: next((node for node, proxy in zip(self.nodes, self.proxies, strict=True) if proxy.lost), None)
        for proxy in self.proxies:
            proxy.loss = None

    def values(self, topic: str, isolation: str = "read_committed") -> list[str]:
        return [value.decode() for partition in self.read(topic, **{"isolation.level": isolation}).values() for value in partition]

    def fill(self, topic: str, values: list[str]) -> None:
        for partition in range(3):
            assert self.write(topic, values[partition::3], partition) == []


def until(application: Background, condition: Callable[[], object], what: str) -> object:
    """Waits for a condition, and returns its value. Fails at once, with the application's output, if that exits."""
    try:
        value = wait_for(lambda: application.process.poll() is not None or condition(), TIMEOUT_S, every=0.5, what=what)
        assert application.process.returncode is None, f"the application exited with {application.process.returncode} before {what}"
    except AssertionError:
        print(application.said()[-6000:])
        raise
    return value


def java(application: str, main: str, folder: pathlib.Path, *options: str) -> list[str]:
    """The command that runs java/MAIN.java with only the application's own jars, which include its Kafka client."""
    jars = needs.installed(f"applications/{application}") / "*"
    classes = servers.compiled(folder, main, jars=[jars])
    return [*servers.jvm(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", *options, "-cp", f"{jars}:{classes}", main]


def run_through_kills(cluster: ProxiedCluster, loss: Loss, start: Callable[[], Background], write: Callable[[list[str]], None],
                      read: Callable[[], list[str]]) -> list[str]:
    """Kills a broker, then a broker and the application together, each time while `loss` holds the application.

    The broker is the one that the lost frames belong to: the transaction coordinator, or a partition's leader. `write` adds values
    to the application's input, and `read` returns its output. Returns all values, once the output has each of them.
    """
    written = []

    def write_more() -> None:
        values = [str(n) for n in range(len(written), len(written) + 12)]
        write(values)
        written.extend(values)

    def await_output(application: Background, what: str) -> None:
        until(application, lambda: set(read()) >= set(written), f"complete output {what}")

    write_more()
    with start() as application:
        await_output(application, "before any kill")
        with cluster.losing(loss) as affected_node:
            write_more()
            node = until(application, affected_node, "a lost frame")
            node.kill()
        await_output(application, "without the killed broker")
        node.start().ready()
        cluster.await_isr("out", 3)

        with cluster.losing(loss) as affected_node:
            write_more()
            node = until(application, affected_node, "a lost frame")
            application.kill()
            node.kill()

    node.start().ready()
    with start() as application:
        # Duplicates from the recovery would precede these values in their partitions.
        write_more()
        await_output(application, "after the application's restart")
    return written


def differences(found: list[str], expected: list[str]) -> dict[str, list[str]]:
    """Empty if each expected value was found exactly once, and no other."""
    counts, wanted = collections.Counter(found), collections.Counter(expected)
    surplus = counts - wanted
    kinds = {"lost": [it for it in wanted if it not in counts], "duplicated": [it for it in surplus if it in wanted],
             "unexpected": [it for it in surplus if it not in wanted]}
    return {kind: values for kind, values in kinds.items() if values}
