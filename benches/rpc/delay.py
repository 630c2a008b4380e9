"""Forwards TCP connections on loopback with a delay, since not every kernel has netem. Usage: delay.py PORT TARGET_PORT SECONDS

SECONDS is the round trip. TCP's own handshake and acknowledgements are not delayed, so this suits small messages on open connections.
"""

from __future__ import annotations

import asyncio
import contextlib
import selectors
import sys

LOOPBACK = "127.0.0.1"
READ_BYTES = 65536
BACKLOG = 256


async def forward(source: asyncio.StreamReader, target: asyncio.StreamWriter, seconds: float) -> None:
    loop = asyncio.get_running_loop()
    with contextlib.suppress(ConnectionError):
        while data := await source.read(READ_BYTES):
            loop.call_later(seconds, target.write, data)
    await asyncio.sleep(seconds)
    target.close()


async def serve(port: int, target_port: int, round_trip: float) -> None:
    async def connect(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_server, to_server = await asyncio.open_connection(LOOPBACK, target_port)
        await asyncio.gather(forward(from_client, to_server, round_trip / 2), forward(from_server, to_client, round_trip / 2))

    server = await asyncio.start_server(connect, LOOPBACK, port, backlog=BACKLOG)
    await server.serve_forever()


if __name__ == "__main__":
    # epoll would round each delay up to a whole millisecond.
    asyncio.SelectorEventLoop(selectors.SelectSelector()).run_until_complete(serve(int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3])))
