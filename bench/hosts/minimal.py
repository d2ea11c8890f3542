"""The least that a durable server does: it writes what has arrived to one preallocated file, once, and acknowledges it."""
import mmap
import multiprocessing
import os
import pathlib
import select
import socket
import time

BATCH = 16 << 10


def serve(connection: socket.socket, path: pathlib.Path, batches: int, core: int) -> None:
    os.sched_setaffinity(0, {core})
    file = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_DIRECT | os.O_DSYNC)
    os.posix_fallocate(file, 0, batches * BATCH)
    buffer = memoryview(mmap.mmap(-1, 256 * BATCH))
    connection.sendall(b".")

    while batches:
        size = connection.recv_into(buffer)
        if not size:
            return
        if rest := -size % BATCH:
            size += connection.recv_into(buffer[size:], rest, socket.MSG_WAITALL)
        os.write(file, buffer[:size])
        connection.sendall(b"." * (size // BATCH))
        batches -= size // BATCH


def latencies_ms(home: pathlib.Path, bytes_per_s: int, seconds: int, cores: list[int]) -> list[float]:
    """Sorted, and counted from each batch's scheduled time. `cores` are the server's and this client's."""
    interval, batches, batch = BATCH / bytes_per_s, bytes_per_s * seconds // BATCH, os.urandom(BATCH)
    latencies: list[float] = []
    client, connection = socket.socketpair()
    server = multiprocessing.get_context("fork").Process(target=serve, args=(connection, home / "minimal", batches, cores[0]), daemon=True)
    server.start()
    connection.close()

    allowed = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {cores[1]})
    with client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4 << 20)
        client.recv(1)
        began, sent = time.monotonic(), 0
        while len(latencies) < batches:
            wait = began + sent * interval - time.monotonic() if sent < batches else 1
            if select.select([client], [], [], max(wait, 0))[0]:
                acks, now = client.recv(4096), time.monotonic()
                if not acks:
                    raise RuntimeError("the minimal server has failed")
                latencies += [(now - began - number * interval) * 1e3 for number in range(len(latencies), len(latencies) + len(acks))]
            elif sent < batches:
                client.sendall(batch)
                sent += 1

    os.sched_setaffinity(0, allowed)
    server.join()
    (home / "minimal").unlink()
    return sorted(latencies)
