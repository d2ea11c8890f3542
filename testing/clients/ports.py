"""Loopback ports that no other test process uses, even while the server that owns one is down for a restart.

A process leases blocks of ports and hands each port out once. The lease is an abstract Unix socket: it needs no file, is visible
to every process of the network namespace, and ends with its holder.
"""
import collections
import pathlib
import socket
import threading

BLOCK = 50

_lock = threading.Lock()
_leases: list[socket.socket] = []
_unused: collections.deque[int] = collections.deque()


def free_port(count: int = 1) -> int:
    """The first of `count` consecutive ports, free for both TCP and UDP."""
    assert count <= BLOCK
    with _lock:
        while True:
            if len(_unused) < count:
                _unused.clear()
                _unused.extend(_lease_block())
            ports = [_unused.popleft() for _ in range(count)]
            if all(map(_is_free, ports)):
                return ports[0]


def _lease_block() -> range:
    # An ephemeral port could go to the client end of any connection. Ports above that range come first, because
    # `ringlog cluster start --listen HOST:0` searches below it without a lease.
    low, high = map(int, pathlib.Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split())
    blocks = range(65_400, 11_000, -BLOCK)
    for first in sorted(blocks, key=lambda first: low - BLOCK < first <= high):
        lease = socket.socket(socket.AF_UNIX)
        try:
            lease.bind(f"\0ringlog-test-ports-{first}")
        except OSError:
            lease.close()
            continue
        _leases.append(lease)
        return range(first, first + BLOCK)
    raise RuntimeError("all blocks of ports are leased")


def _is_free(port: int) -> bool:
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        with socket.socket(type=kind) as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                return False
    return True
