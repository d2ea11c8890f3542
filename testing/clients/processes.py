"""Programs that run in the background with a log file, and waiting for conditions."""
import contextlib
import os
import pathlib
import signal
import subprocess
import time
from collections.abc import Callable
from typing import Self

#: A start or a stop flushes many files, so it takes as long as the disk does. Only a hang reaches this.
START_S = 180


def wait_for[T](condition: Callable[[], T], seconds: float = 90, every: float = 0.1, what: str = "it") -> T:
    """Until `condition()` is true, which it returns."""
    end = time.monotonic() + seconds
    while True:
        got = condition()
        if got or time.monotonic() > end:
            assert got, f"{what} did not happen within {seconds} s"
            return got
        time.sleep(every)


class Stoppable(contextlib.AbstractContextManager):
    """Calls `stop` at the end of a `with` block."""

    def __exit__(self, *_: object) -> None:
        self.stop()


class Background(Stoppable):
    """A `process` that appends its output to the file `log`. The output of its latest run begins at `log_from`."""

    def __init__(self, log: pathlib.Path) -> None:
        self.log, self.log_from, self.process = log, 0, None

    def spawn(self, line: list, stderr: object = subprocess.STDOUT, **options: object) -> Self:
        with open(self.log, "ab") as log:
            self.log_from = log.tell()
            self.process = subprocess.Popen(line, stdout=log, stderr=stderr, **options)
        return self

    def said(self) -> str:
        return self.log.read_text(errors="replace")

    def terminate(self, seconds: float = START_S) -> int:
        """Sends SIGTERM, and returns the exit code."""
        self.process.terminate()
        return self.process.wait(seconds)

    def pause(self) -> None:
        """Sends SIGSTOP, and waits until all threads have stopped. On a busy machine, they run on for a while."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def stop(self) -> None:
        self.kill()
