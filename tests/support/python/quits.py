"""Checks when a client's `later` sends the frame Q on a kept connection (docs/sockets.md)."""

from __future__ import annotations

import select
import socket
import threading
from collections.abc import Callable, Iterator

from common import frame
from support import PATIENCE, equal, eventually

# The frames of three Hits. The client's are in upper case, and "e" is the end of a reply.
EARLY = "HEeQ AEQe AEQe"
LATE = "HEeQ AEeQ AEeQ"


def check_quits(address: str, run_three: Callable[[str], object], is_allowed: bool, can_cancel: bool = False) -> None:
    """`run_three` runs three blocks on a kept connection to its argument, and closes that. Unless `is_allowed`, the listener seems old."""

    def on_one_connection() -> str | None:  # On a busy machine, a check may time out, and the client then dials again.
        with socket.create_server(("127.0.0.1", 0)) as listener:
            proxy = _Proxy(listener, int(address.rpartition(":")[2]), is_allowed)
            run_three(f"tcp://127.0.0.1:{listener.getsockname()[1]}")
            listener.shutdown(socket.SHUT_RDWR)
            transcripts = proxy.finish()
        return transcripts[0] if len(transcripts) == 1 else None

    expected = EARLY if is_allowed and not can_cancel else LATE
    equal(eventually("three Hits share a connection", on_one_connection), expected.replace(" ", ""))


class _Proxy:
    def __init__(self, listener: socket.socket, port: int, passes_quit: bool) -> None:
        self._port, self._passes_quit = port, passes_quit
        self._transcripts: list[str] = []
        self._threads = [threading.Thread(target=self._accept, args=[listener], daemon=True)]
        self._threads[0].start()

    def finish(self) -> list[str]:
        """Returns the frames of each connection, in the order of their arrival."""
        for thread in self._threads:
            thread.join(PATIENCE)
            assert not thread.is_alive(), "the client has left a connection open"
        return self._transcripts

    def _accept(self, listener: socket.socket) -> None:
        while True:
            try:
                near = listener.accept()[0]
            except OSError:
                return
            self._threads.append(thread := threading.Thread(target=self._copy, args=[near], daemon=True))
            thread.start()

    def _copy(self, near: socket.socket) -> None:
        seen = ""
        try:
            with near, socket.create_connection(("127.0.0.1", self._port)) as far:
                unread = {near: bytearray(), far: bytearray()}
                while data := (source := select.select([near, far], [], [])[0][0]).recv(1 << 16):
                    unread[source] += data
                    for kind, payload in _take_frames(unread[source]):
                        if source is near or kind == b"E":
                            seen += kind.decode() if source is near else kind.decode().lower()
                        if source is near or kind != b"Q" or self._passes_quit:
                            (far if source is near else near).sendall(frame(kind, payload))
        except ConnectionError:
            pass
        self._transcripts.append(seen)


def _take_frames(unread: bytearray) -> Iterator[tuple[bytes, bytes]]:
    while len(unread) >= (end := 5 + int.from_bytes(unread[1:5], "big")):
        yield bytes(unread[:1]), bytes(unread[5:end])
        del unread[:end]
