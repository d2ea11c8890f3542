"""Several fetches in flight: a follower does not wait a round trip for each answer, and news does not wait for the fetches."""
import asyncio

import pytest
from admin_calls import delete_records
from clusters import Cluster, ENDLESS_FETCHES, LONG_SESSIONS, Load, Node
from ours import wait_for
from proxies import Proxy

pytestmark = pytest.mark.ours
DELAY_S = 0.1
FETCH = b"\0\1"


def is_replica_fetch(frame):
    return frame[4:6] == FETCH and frame[14:].startswith(b"ringlog-")


def is_acknowledgement(frame):
    """A one-way acknowledgement has the lowest MaxWaitMs, after the client id and the tagged fields. It gets no response."""
    body = 15 + int.from_bytes(frame[12:14], "big")
    return is_replica_fetch(frame) and frame[body:body + 4] == b"\x80\0\0\0"


class Line(Proxy):
    """Delays the answers. `most` is how many fetches of a follower one connection has had in flight."""

    most = 0

    def handlers(self, to_broker, to_client):
        in_flight, later = [], asyncio.get_running_loop().call_later

        def ask(frame):
            if not is_acknowledgement(frame):
                in_flight.append(is_replica_fetch(frame))
            self.most = max(self.most, sum(in_flight))
            to_broker(frame)

        def answer(frame):
            in_flight.pop(0)
            to_client(frame)

        return ask, lambda frame: later(DELAY_S, answer, frame)


# Above min ISR, a spare fetch travels with each one-way acknowledgement.
@pytest.mark.parametrize("min_isr, most", [(1, 5), (2, 4)])
def test_several_fetches_are_in_flight_and_the_copies_are_equal(tmp_path, min_isr, most):
    leader = Node(tmp_path, 2, "broker")
    settings = LONG_SESSIONS | {"min.insync.replicas": min_isr}
    with Line(leader.port) as line, Cluster([Node(tmp_path, 1)], settings) as cluster:
        cluster.add(leader, {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{line.port}"})
        cluster.start().create("t", 3, -1, replica_assignment=[[2, 1]] * 3)
        with Load(cluster, "t") as load:
            load.goes_on()
            # A new partition breaks the run of fetches, which then begins again.
            cluster.create("u", 2, -1, replica_assignment=[[2, 1]] * 2)
            assert cluster.write("u", [b"x"]) == []
            line.most = 0
            wait_for(lambda: line.most >= most)
            load.goes_on()
        assert line.most == most


def test_a_new_partition_and_a_new_start_are_copied_at_once_while_fetches_wait(tmp_path):
    with Cluster([Node(tmp_path, n, roles) for n, roles in ((1, "broker,controller"), (2, "broker"))],
                 ENDLESS_FETCHES | LONG_SESSIONS) as cluster:
        cluster.start()
        for topic in "abc":
            cluster.create(topic, 1, -1, replica_assignment=[[1, 2]])
            assert cluster.write(topic, [b"x"]) == []
        assert delete_records(cluster.client, "c", 0, 1, seconds=60, operation_timeout=50) == 1
