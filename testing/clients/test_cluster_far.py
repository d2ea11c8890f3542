"""Several fetches in flight: a follower does not wait a round trip for each answer, and news does not wait for the fetches."""
import asyncio
import contextlib
import threading

import pytest
import servers
from admin_calls import delete_records
from clusters import Cluster, ENDLESS_FETCHES, LONG_SESSIONS, Load, Node
from ours import wait_for

pytestmark = pytest.mark.ours
DELAY_S = 0.1
FETCH = b"\0\1"


class Line(threading.Thread):
    """Passes frames on to a port and delays the answers. `most` is how many fetches of a follower one connection has had in flight."""

    delay_s = DELAY_S

    def __init__(self, to):
        super().__init__(daemon=True)
        self.to, self.port, self.most, self.ends = to, servers.free_port(), 0, threading.Event()

    def passes(self, _request):
        return True

    def run(self):
        async def serve():
            server = await asyncio.start_server(self.connect, "127.0.0.1", self.port)
            await asyncio.to_thread(self.ends.wait)
            server.close()

        asyncio.run(serve())

    async def connect(self, requests, caller):
        in_flight = []

        def ask(frame):
            if not self.passes(frame):
                raise EOFError
            in_flight.append(frame[4:6] == FETCH and frame[14:].startswith(b"ringlog-"))
            self.most = max(self.most, sum(in_flight))
            called.write(frame)

        def answer(frame):
            in_flight.pop(0)
            caller.write(frame)

        async def pump(source, take):
            while True:
                length = await source.readexactly(4)
                take(length + await source.readexactly(int.from_bytes(length, "big")))

        with contextlib.suppress(OSError, EOFError, asyncio.CancelledError), contextlib.closing(caller):
            answers, called = await asyncio.open_connection("127.0.0.1", self.to)
            later = asyncio.get_running_loop().call_later
            with contextlib.closing(called):
                await asyncio.gather(pump(requests, ask), pump(answers, lambda frame: later(self.delay_s, answer, frame)))

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.ends.set()
        self.join()


def test_several_fetches_are_in_flight_and_the_copies_are_equal(tmp_path):
    leader = Node(tmp_path, 2, "broker")
    with Line(leader.port) as line, Cluster([Node(tmp_path, 1)], LONG_SESSIONS) as cluster:
        cluster.add(leader, {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{line.port}"})
        cluster.start().create("t", 3, -1, replica_assignment=[[2, 1]] * 3)
        with Load(cluster, "t") as load:
            load.goes_on()
            # A new partition breaks the run of fetches, which then begins again.
            cluster.create("u", 2, -1, replica_assignment=[[2, 1]] * 2)
            assert cluster.write("u", [b"x"]) == []
            line.most = 0
            wait_for(lambda: line.most >= 4)
            load.goes_on()
        assert line.most == 4


def test_a_new_partition_and_a_new_start_are_copied_at_once_while_fetches_wait(tmp_path):
    with Cluster([Node(tmp_path, n, roles) for n, roles in ((1, "broker,controller"), (2, "broker"))],
                 ENDLESS_FETCHES | LONG_SESSIONS) as cluster:
        cluster.start()
        for topic in "abc":
            cluster.create(topic, 1, -1, replica_assignment=[[1, 2]])
            assert cluster.write(topic, [b"x"]) == []
        assert delete_records(cluster.client, "c", 0, 1, seconds=60, operation_timeout=50) == 1
