"""A temporary PostgreSQL server with logical replication."""
import os
import pathlib
import shutil
import signal
import tempfile
from typing import Self

import needs
import servers
from processes import START_S, Background, wait_for


class Postgres(Background):
    """Listens on `port` during a `with` block. The user `postgres` needs no password."""

    def __enter__(self) -> Self:
        self.programs, self.port = needs.installed("applications/postgresql/bin"), servers.free_port()
        # PostgreSQL refuses to run as root.
        owner = needs.unprivileged(self.programs / "postgres")
        self.data = pathlib.Path(tempfile.mkdtemp(prefix="postgres-"))
        if owner:
            os.chown(self.data, owner["user"], owner["group"])

        # Variables such as PGHOSTADDR and PGSERVICE would lead to another server.
        options = {"env": {}, "cwd": self.data, **owner}
        servers.run([self.programs / "initdb", "--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", self.data], **options)
        self.spawn([self.programs / "postgres", "-D", self.data, "-h", "127.0.0.1", "-p", str(self.port), "-k", "", "--wal_level=logical"], **options)
        wait_for(lambda: "ready to accept connections" in self.said() or self.process.poll() is not None, START_S)
        assert self.process.returncode is None, self.said()
        return self

    def execute(self, *statements: str) -> None:
        """Each statement is a transaction."""
        line = [self.programs / "psql", "--no-psqlrc", "--set=ON_ERROR_STOP=1", f"postgresql://postgres@127.0.0.1:{self.port}"]
        servers.run(line, input=";".join(statements), env={}, timeout=START_S)

    def stop(self) -> None:
        # An immediate shutdown. SIGKILL would leave shared memory behind.
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait(START_S)
        shutil.rmtree(self.data)
