"""What a node logs after its process has been stopped for longer than its followers' timeout."""
import signal
import time

import pytest
from clusters import Cluster, Node
from ours import wait_for

pytestmark = [pytest.mark.ours, pytest.mark.full]


def test_a_paused_node_logs_its_pause_once_and_blames_neither_network_nor_controller(tmp_path):
    with Cluster([Node(tmp_path, node_id) for node_id in (1, 2, 3)]) as cluster:
        cluster.start().await_voters()
        cluster.create("t", 30)
        cluster.await_isr("t", 3)
        # Both have two shards.
        controller = cluster.active_controller()
        node = cluster[3 if controller.id == 1 else 1]
        before, controller_before = len(node.said()), len(controller.said())

        node.process.send_signal(signal.SIGSTOP)
        time.sleep(10)
        node.process.send_signal(signal.SIGCONT)
        # The node itself may apply its fencing and unfencing at once, and log neither.
        wait_for(lambda: f"broker {node.id} is unfenced" in controller.said()[controller_before:])
        cluster.await_isr("t", 3)

        said = node.said()[before:]
        assert said.count("this node was unresponsive for") == 1
        assert "can connect to it" not in said
        assert "no active controller" not in said
