"""A proxy for Kafka's protocol on loopback. Subclasses observe, delay or drop its frames."""
import asyncio
import contextlib
import socket
import threading
from collections.abc import Callable

from ports import free_port
from processes import Stoppable

#: Takes a frame with its length, on the proxy's event loop. It raises EOFError to close the connection.
Handler = Callable[[bytes], None]


class Proxy(Stoppable):
    """Forwards connections to the port `to`, until it is stopped."""

    def __init__(self, to: int) -> None:
        self.to, self.port, self.ends = to, free_port(), threading.Event()
        self.address = f"127.0.0.1:{self.port}"
        listener = socket.create_server(("127.0.0.1", self.port))
        # Accepted sockets inherit this. asyncio sets it only on listeners that it creates.
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.thread = threading.Thread(target=asyncio.run, args=[self._serve(listener)], daemon=True)
        self.thread.start()

    def handlers(self, to_broker: Handler, to_client: Handler) -> tuple[Handler, Handler]:
        """What takes the requests and the responses of a new connection."""
        return to_broker, to_client

    def stop(self) -> None:
        self.ends.set()
        self.thread.join()

    async def _serve(self, listener: socket.socket) -> None:
        with contextlib.closing(await asyncio.start_server(self._relay, sock=listener)):
            await asyncio.to_thread(self.ends.wait)

    async def _relay(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        async def pump(source: asyncio.StreamReader, handler: Handler) -> None:
            while True:
                length = await source.readexactly(4)
                handler(length + await source.readexactly(int.from_bytes(length, "big")))

        with contextlib.suppress(OSError, EOFError, asyncio.CancelledError), contextlib.closing(client):
            responses, broker = await asyncio.open_connection("127.0.0.1", self.to)
            with contextlib.closing(broker):
                on_request, on_response = self.handlers(broker.write, client.write)
                await asyncio.gather(pump(requests, on_request), pump(responses, on_response))
