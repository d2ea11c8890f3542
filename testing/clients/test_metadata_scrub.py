"""The scrub finds a corrupt metadata log while the node can still restore it from memory."""
import pytest
from clusters import Cluster, Node
from ours import command, wait_for

pytestmark = pytest.mark.ours


@pytest.mark.parametrize(("options", "suffix"), [([], "log"), (["--join"], "log"), (["--join"], "checkpoint")])
def test_a_corrupt_file_is_replaced_before_a_start_needs_it(tmp_path, options, suffix):
    node = Node(tmp_path, 1)
    with Cluster([node], {"log.scrub.interval.ms": 100}, "bootstrap.servers") as cluster:
        node.start().ready()
        node.kill()
        node.line = lambda: command(node.file, *options)
        node.start().ready()
        cluster.create("t", 2, 1)

        [path] = (node.data / "__cluster_metadata-0").glob(f"*.{suffix}")
        with open(path, "r+b") as file:
            file.seek(65)
            file.write(b"rot")
        node.says("restored from memory")
        wait_for(lambda: not path.exists())
        assert node.said().count(" ERROR ") == 1 and path.name in node.said()

        node.kill()
        node.start().ready()
        assert len(cluster.partitions("t")) == 2
