"""Measures for how long the host pauses this machine: a real-time process that does nothing but wake every millisecond is late by that much."""
import contextlib
import multiprocessing
import os
import time
from collections.abc import Iterator
from multiprocessing.connection import Connection

PERIOD_S = 0.001


def tick(parent: Connection, core: int) -> None:
    os.sched_setaffinity(0, {core})
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(50))
    due, delays_ms = time.monotonic(), []
    while not parent.poll():
        due += PERIOD_S
        time.sleep(max(due - time.monotonic(), 0))
        delays_ms.append((time.monotonic() - due) * 1e3)
    parent.send(delays_ms)


@contextlib.contextmanager
def delays_ms(core: int) -> Iterator[list[float]]:
    """The list is filled in, sorted, after the body. No server on that core can respond sooner."""
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.get_context("fork").Process(target=tick, args=(theirs, core), daemon=True)
    process.start()
    theirs.close()

    delays: list[float] = []
    try:
        yield delays
        ours.send(None)
        delays += sorted(ours.recv())
    finally:
        process.kill()
        process.join()
