"""Shows which stalls a host causes by itself, without a broker: in timers, in first touches of memory, and in writes to fresh blocks.

usage: .cache/venv/bin/python bench/hosts/stalls.py [--seconds 20]

Each probe is an open loop at 97 MB/s in steps of 128 KiB, and latency counts from a step's scheduled time. Writes go to $TMPDIR.
"""
import argparse
import mmap
import os
import time
from collections.abc import Callable

import rig

BYTES_PER_S, STEP = 97_000_000, 128 << 10


def open_loop(name: str, steps: int, act: Callable[[int], object]) -> None:
    began, latencies = time.monotonic(), []
    for step in range(steps):
        due = began + step * STEP / BYTES_PER_S
        time.sleep(max(0.0, due - time.monotonic()))
        act(step * STEP)
        latencies.append((time.monotonic() - due) * 1e3)

    latencies.sort()
    print(f"| {name} | {latencies[steps // 2]:.2f} | {latencies[steps * 99 // 100]:.1f} | {latencies[-1]:.0f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=int, default=20)
    steps = parser.parse_args().seconds * BYTES_PER_S // STEP
    data = os.urandom(STEP)

    print("| Probe | Median in ms | p99 in ms | Maximum in ms |\n|---|--:|--:|--:|")
    open_loop("Timer alone", steps, lambda _: None)
    with mmap.mmap(-1, steps * STEP, flags=mmap.MAP_PRIVATE) as memory:
        open_loop("First touch of memory", steps, lambda _: memory.write(data))

    with rig.directory() as home, mmap.mmap(-1, STEP) as aligned:
        aligned.write(data)
        file = os.open(home / "file", os.O_CREAT | os.O_WRONLY | os.O_DIRECT | os.O_DSYNC)
        try:
            os.posix_fallocate(file, 0, steps * STEP)
            for name in ("Synchronous write to fresh blocks", "The same blocks again"):
                open_loop(name, steps, lambda at: os.pwrite(file, aligned, at))
        finally:
            os.close(file)


if __name__ == "__main__":
    main()
