"""Share groups are not there, and a client is told so: for good, and in words."""
import subprocess

import pytest

import servers
from conftest import make_topic

pytestmark = pytest.mark.ours


def test_java(broker, topic_name, tmp_path):
    make_topic(broker, topic_name, 1)
    command = servers.java_command("Unserved", broker.address, topic_name, classes=[servers.compiled(tmp_path, "Unserved")])
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    told = {name: (int(ms), text) for name, ms, text in (line.split(" ", 2) for line in done.stdout.splitlines())}
    assert "UnsupportedVersion" in told["share"][1], told
