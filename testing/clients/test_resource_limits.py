"""A broker with few descriptors or inodes. If this breaks, consumers get storage errors, or a broker cannot start to delete topics."""
import resource

import pytest
from traffic import read_topic
from watched import Watched, create, produce

pytestmark = pytest.mark.ours


class WithFewDescriptors(Watched):
    def spawn(self, line, **options):
        return super().spawn(line, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128)), **options)


def one_for_each(partitions):
    return [{"value": b"v", "partition": partition} for partition in range(partitions)]


def test_more_partitions_are_read_than_there_are_descriptors(tmp_path):
    with WithFewDescriptors(data=tmp_path / "data") as broker:
        create(broker.address, ["t"], 250)
        produce(broker.address, "t", one_for_each(250))
        broker.kill()
        broker.start()
        assert len(list(read_topic(broker.client, "t", 250))) == 250
        assert "cannot read" not in broker.said()
