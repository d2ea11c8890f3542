"""A broker with few descriptors or inodes. If this breaks, consumers get storage errors, or a broker cannot start to delete topics."""
import errno
import itertools
import os
import resource
import shutil

import needs
import pytest
from admin_calls import delete_topic
from ours import ours, wait_for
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


def use_up_inodes(directory):
    directory.mkdir(exist_ok=True)
    with pytest.raises(OSError, match=f"Errno {errno.ENOSPC}"):
        for number in itertools.count():
            (directory / str(number)).touch()


def test_a_broker_starts_without_free_inodes_or_says_what_to_do(tmp_path):
    disk, data = tmp_path / "disk", tmp_path / "data"
    with needs.file_system(disk, "64M", "-b", "4096", "-N", "512"):
        (disk / "data").mkdir()
        data.symlink_to(disk / "data")
        with Watched({"log.segment.delete.delay.ms": 0}, data=data) as broker:
            create(broker.address, ["kept", "old"], 10)
            for topic in ("kept", "old"):
                produce(broker.address, topic, one_for_each(10))
            for _ in range(2):
                broker.kill()
                use_up_inodes(disk / "other")
                broker.start()
                assert len(list(read_topic(broker.client, "kept", 10))) == 10
            delete_topic(broker.client, "old")
            wait_for(lambda: os.statvfs(disk).f_favail >= 30)

            broker.kill()
            shutil.rmtree(data / ".ringlog/inodes")
            use_up_inodes(disk / "other")
            assert "no free inodes (df -i)" in ours("start", broker.config, code=1).err
            shutil.rmtree(disk / "other")
            broker.start()
            assert len(list(read_topic(broker.client, "kept", 10))) == 10
