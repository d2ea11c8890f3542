"""A file system on a device whose writes take a fixed time, like a cloud volume's. It needs root, FUSE, loop devices and a C compiler.

A control group cannot do this: it limits rates, and not the kernel's own write-back. The layers are:

    XFS or ext4 ─▶ loop device, write-through ─▶ slow_volume.c, a FUSE file ─▶ sparse image in $TMPDIR
"""
import contextlib
import fcntl
import mmap
import os
import pathlib
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator

import rig

# isort: split
from processes import wait_for

IMAGE_BYTES = 16 << 30
LOOP_CTL_ADD, LOOP_CTL_REMOVE = 0x4C80, 0x4C81
MKFS_OPTIONS = {"xfs": ["-K"], "ext4": ["-F", "-E", "lazy_itable_init=0,lazy_journal_init=0"]}


@contextlib.contextmanager
def mounted(delay_ms: float, kind: str = "xfs") -> Iterator[pathlib.Path]:
    with rig.directory() as home, rig.cleanup() as undo:
        program, image, file, mount = (home / name for name in ("slow_volume", "image", "file", "mount"))
        rig.run("cc", "-O2", "-o", program, pathlib.Path(__file__).with_suffix(".c"))
        rig.run("truncate", "--size", IMAGE_BYTES, image)
        rig.run(f"mkfs.{kind}", "-q", *MKFS_OPTIONS[kind], image)
        file.touch()
        mount.mkdir()

        # The server has its own session, because it must outlive a Ctrl-C until the file system is unmounted.
        server = undo.enter_context(subprocess.Popen([program, image, file, str(round(delay_ms * 1000))], stdout=subprocess.PIPE, start_new_session=True))
        undo.callback(server.kill)
        if not (server.stdout and server.stdout.readline()):
            raise RuntimeError("the slow volume's server did not start")
        undo.callback(rig.unmount, file)
        # With busy CPUs, the device would otherwise wait for its turn on one.
        os.setpriority(os.PRIO_PROCESS, server.pid, -20)

        device = undo.enter_context(new_loop_device())
        rig.run("losetup", "--direct-io=on", device, file)
        undo.callback(rig.run, "losetup", "-d", device)
        # With a write cache, the kernel would add flushes, and hold them back while other writes are in flight.
        pathlib.Path(f"/sys/block/{device.name}/queue/write_cache").write_text("write through")
        rig.run("mount", device, mount)
        undo.callback(rig.unmount, mount)
        yield mount


@contextlib.contextmanager
def new_loop_device() -> Iterator[pathlib.Path]:
    """It is removed afterwards, because a loop device keeps its cache mode for its next user."""
    with open("/dev/loop-control", "rb") as control:
        number = fcntl.ioctl(control, LOOP_CTL_ADD, -1)

        def is_removed() -> bool:
            with contextlib.suppress(OSError):
                return fcntl.ioctl(control, LOOP_CTL_REMOVE, number) >= 0
            return False

        try:
            yield pathlib.Path(f"/dev/loop{number}")
        finally:
            wait_for(is_removed, seconds=10, what=f"the removal of loop{number}")


def write_seconds(directory: pathlib.Path) -> float:
    """The median time of a durable, direct overwrite of one block."""
    with tempfile.NamedTemporaryFile(dir=directory) as file, mmap.mmap(-1, 4096) as block:
        descriptor, times = os.open(file.name, os.O_WRONLY | os.O_DIRECT | os.O_DSYNC), []
        for _ in range(51):
            began = time.monotonic()
            os.pwrite(descriptor, block, 0)
            times.append(time.monotonic() - began)
        os.close(descriptor)
    return statistics.median(times)
