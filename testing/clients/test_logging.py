"""What the broker's log says. If this breaks, an operator cannot find out who changed what, or is misled by a forged line."""
import re

import pytest
from ours import ours, wait_for
from watched import Watched

pytestmark = pytest.mark.ours


def test_a_group_id_stays_on_its_line():
    with Watched() as broker:
        ours("produce", "t", "-b", broker.address, stdin=b"v")
        ours("consume", "t", "--group", "a\x1b[2J\r\nERROR forged\u2028", "--exit", "-b", broker.address)
        wait_for(lambda: "Stabilized" in broker.said())
        assert r"a\u{1b}[2J\r\nERROR forged\u{2028}" in broker.said()
        assert not re.search("[\x1b\r\u2028]|\nERROR", broker.said())
