"""A broker as operators reach it over HTTP, and the groups and records that they look at."""
import collections
import contextlib
import json
import re
import struct
import urllib.error
import urllib.request

import needs
import raw
import servers
from ours import wait_for
from traffic import send

PAGE = servers.ROOT / "tools" / "console" / "page"
Answer = collections.namedtuple("Answer", "status text headers")


def http(url, method="GET", body=None, context=None, **headers):
    data = json.dumps(body).encode() if isinstance(body, dict) else body
    request = urllib.request.Request(url, data, {name.replace("_", "-"): value for name, value in headers.items()}, method=method)
    try:
        answer = urllib.request.urlopen(request, timeout=60, context=context)
    except urllib.error.HTTPError as error:
        answer = error
    with answer:
        return Answer(answer.status, answer.read().decode(), answer.headers)


def address_in(said, name):
    """What the last start has printed for `console` or `metrics`."""
    return re.findall(rf"^  {name} +(https?://[^/]+)", said, re.MULTILINE)[-1]


def wait_until_named(said, label, cause):
    """Waits until /readyz, the metric and the console of the node with this log all name a cause of sickness."""
    metrics, console = address_in(said, "metrics"), address_in(said, "console")
    wait_for(lambda: f'ringlog_node_sick{{cause="{label}"}} 1' in http(f"{metrics}/metrics").text, seconds=60)
    wait_for(lambda: cause in http(f"{metrics}/readyz").text)
    wait_for(lambda: f"this node: {cause}" in http(f"{console}/api/overview").text)


def check_types(console, routes, folder):
    """Compiles the routes' responses against the page's declarations. A missing, extra or mistyped field fails."""
    def statements(route):
        name = route.split("?")[0]
        kind = "SearchEvent" if name == "messages" else f'Read<"{name}">'
        return "".join(f"({line}) satisfies {kind};\n" for line in http(f"{console}/api/{route}").text.splitlines())

    (folder / "responses.ts").write_text("".join(map(statements, routes)))
    line = [needs.installed("npm/node_modules") / ".bin/tsc", "--noEmit", "--strict", "--skipDefaultLibCheck", PAGE / "types.d.ts", "responses.ts"]
    servers.run(line, cwd=folder)


def series(text, name, **labels):
    """The values of a family's series that have these labels."""
    lines = (re.fullmatch(rf"{name}(?:\{{(.*)\}})? (\S+)", line) for line in text.splitlines())
    return [float(line[2]) for line in lines if line and all(re.search(rf'(^|,){key}="{re.escape(str(it))}"', line[1] or "") for key, it in labels.items())]


def commit(address, group, topic, offsets):
    """From outside the group; `offsets` by partition."""
    rows = raw.array([struct.pack(">iq", partition, offset) + raw.string("") for partition, offset in offsets.items()])
    body = raw.string(group) + struct.pack(">i", -1) + raw.string("") + struct.pack(">q", -1) + raw.array([raw.string(topic) + rows])

    def is_taken():
        found = raw.ask(address, 10, 0, raw.string(group))
        code, _, host, port = found.take("h"), found.take("i"), found.string(), found.take("i")
        return code == 0 and raw.ask(f"{host}:{port}", 8, 2, body).data[-2:] == b"\0\0"
    wait_for(is_taken)


def join_idle(address: str, group: str) -> None:
    """Gives a group on a single broker a member without partitions, which stays for half an hour."""
    subscription, assignment = (struct.pack(">i", 10) + struct.pack(">hii", 0, 0, -1),) * 2
    protocols = raw.string("consumer") + raw.array([raw.string("range") + subscription])
    joined = raw.ask(address, 11, 2, raw.string(group) + struct.pack(">ii", 1_800_000, 60_000) + raw.string("") + protocols)
    _, code, generation, _, _, member = joined.take("i"), joined.take("h"), joined.take("i"), joined.string(), joined.string(), joined.string()
    assert code == 0
    body = raw.string(group) + struct.pack(">i", generation) + raw.string(member) + raw.array([raw.string(member) + assignment])
    assert raw.ask(address, 14, 0, body).take("h") == 0


def produce(address, topic, records):
    """Each is the keywords of librdkafka's `produce`, or a value for partition 0."""
    keywords = [record if isinstance(record, dict) else {"value": record, "partition": 0} for record in records]
    assert send({"bootstrap.servers": address, "message.max.bytes": 2 << 20}, topic, keywords) == []


def create(address, names, partitions=1):
    for at in range(0, len(names), 1000):
        created = raw.create(address, [(name, partitions, 1, []) for name in names[at:at + 1000]], timeout_ms=60_000)
        assert not any(code for _, code, _ in created)


class Watched(servers.Ringlog):
    """With ports of its own for both listeners."""

    transport, shards = "tcp", 2

    def __init__(self, settings=None, port=None, data=None):
        ports = {f"{name}.listener": f"127.0.0.1:{servers.free_port()}" for name in ("metrics", "admin")}
        super().__init__(["--shards", str(self.shards)], data=data, port=port, settings=ports | {"offsets.topic.num.partitions": 3, "group.initial.rebalance.delay.ms": 0} | (settings or {}))

    def start(self):
        super().start()
        with contextlib.suppress(IndexError):
            self.metrics, self.console = address_in(self.said(), "metrics"), address_in(self.said(), "console")

    def scrape(self, families=""):
        return http(f"{self.metrics}/metrics?families={families}").text

    def burrow(self, path):
        return json.loads(http(f"{self.metrics}/v3/kafka/{path}").text)

    def token(self):
        with open(json.loads(http(f"{self.console}/api/token-file").text)["path"]) as file:
            return file.read().strip()
