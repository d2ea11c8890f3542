"""Our own command line, as tests run it."""
import contextlib
import json
import re
import signal
import subprocess
import threading
from collections.abc import Iterator

import servers
from processes import Stoppable, wait_for


def command(*args):
    return [servers.BINARY, *map(str, args)]


def without_progress(stderr):
    """A command reports a response, a connection or retries that take over two seconds, which depends on the machine."""
    waits = r"waiting for \S+ to (?:respond to|answer) \w+|waiting for (?:a Kerberos ticket and )?a connection to \S+|.*; trying again"  # Released versions print "answer".
    waits += "|checking whether a controller is running|waiting for the schema registry to respond"
    waits += r"|looking for backups in .*|looking for this cluster's backup|reading the backup of cluster \S+"
    return re.sub(rf"(?m)^(?:{waits}) … \d+ s\n", "", stderr)


def ours(*args, stdin=b"", timeout=60, code=0):
    """Runs a command to its end; it must end with `code` (None: any), and never with a stack trace."""
    done = subprocess.run(command(*args), input=stdin, capture_output=True, timeout=timeout)
    err = without_progress(done.stderr.decode())
    assert "Exception" not in err and "\tat " not in err and "panicked" not in err, err
    assert code is None or done.returncode == code, (args, done.returncode, done.stdout.decode(errors="replace"), err)
    return servers.Ran(done.returncode, done.stdout, err)


class Running(Stoppable):
    """A command that runs until it is told to stop; what it prints is read as it comes."""

    def __init__(self, line):
        self.process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self.lines, self.errors = [], []
        self.readers = [threading.Thread(target=self._read, args=pair, daemon=True)
                        for pair in ((self.process.stdout, self.lines), (self.process.stderr, self.errors))]
        for reader in self.readers:
            reader.start()

    @staticmethod
    def _read(stream, into):
        for line in stream:
            into.append(line.decode(errors="replace").rstrip("\n"))

    def await_error(self, text):
        """Waits for `text` on standard error."""
        wait_for(lambda: text in "\n".join(self.errors) or not self.readers[1].is_alive())
        assert text in "\n".join(self.errors)

    def await_ready(self):
        """Waits for the last line of a start."""
        wait_for(lambda: any(line.startswith("ready: ") for line in self.lines) or self.process.poll() is not None, servers.START_S)
        assert self.process.poll() is None, self.errors

    def interrupt(self, seconds=90):
        """Ctrl-C; the exit code."""
        self.process.send_signal(signal.SIGINT)
        return self.wait(seconds)

    def wait(self, seconds=90):
        """The exit code, once all output is read."""
        code = self.process.wait(timeout=seconds)
        for reader in self.readers:
            reader.join(timeout=seconds)
        return code

    def stop(self):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()


@contextlib.contextmanager
def serving(line: list[str]) -> Iterator[Running]:
    """A node or cluster that is ready, and gets Ctrl-C in the end."""
    node = Running(line)
    try:
        node.await_ready()
        yield node
    finally:
        node.interrupt(40)


def described(broker, group):
    """`ringlog groups describe` of one group, as a document; None while it does not exist."""
    ran = ours("groups", "describe", group, "-b", broker.address, "-o", "json", code=None)
    if ran.code == 5:
        return None
    assert ran.code == 0, ran.err
    return json.loads(ran.out)["groups"][0]
