"""Tests a server: starts its driver as a worker would, and plays the clients."""

from __future__ import annotations

import contextlib
import re
import socket
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from .driver import START_SECONDS, Driver, Player
from .notation import Variant, frames, matches, show
from .wire import Connection, Frame, Mismatch, Silence

# The shell gets the socket as its stdin. Only the new process knows its own ID.
INHERIT = 'export LISTEN_FDS=1 LISTEN_PID=$$; exec "$@" 3<&0'
POLL_SECONDS = 0.01


class Server(Connection):
    """A connection to the tested server."""

    reply = b""  # What has arrived of the current reply.

    def until(self, kinds: str) -> Frame:
        """Returns the next frame of one of these types. For E, it has the whole reply."""
        pieces = [self.reply]
        while (frame := self._checked(self.next_frame())).kind not in kinds:
            if frame.kind == "D":
                pieces.append(frame.data)
        self.reply = b"".join(pieces) if frame.kind == "P" else b""
        return Frame("E", (), b"".join([*pieces, frame.data])) if frame.kind == "E" else frame

    def end(self) -> None:
        """Waits for the end of the stream. A server may report an error before it, but no success."""
        while frame := self.frame():
            if self._checked(frame).kind == "E":
                raise Mismatch(str(frame))

    @staticmethod
    def _checked(frame: Frame) -> Frame:
        if frame.kind not in "DEFGMPRX":
            raise Mismatch(f"{frame}, but servers send only D, E, F, G, M, P, R and X")
        if frame.kind in "FPX" and frame.data.decode(errors="ignore").encode() != frame.data:
            raise Mismatch(f"{frame}, whose text is not UTF-8")
        return frame


class ServerPlayer(Player):
    def __init__(self, command: Sequence[str], folder: Path, patience: float) -> None:
        super().__init__(folder, patience)
        self.path = folder / "server.sock"
        self.path.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(str(self.path))
            listener.listen()
            self.driver = Driver(["sh", "-c", INHERIT, "sh", *command], folder / "driver.log", stdin=listener)
        self.connections: dict[str, Server] = {}
        self.name = ""
        self.echoes = 0  # At the start of the conversation.

    def greet(self) -> None:
        """Checks the server as a worker does: it must close a connection that ends without a request."""
        with contextlib.closing(self._connect(START_SECONDS)) as server:
            server.shut_down()
            server.end()
        self._counters()

    def begin(self, variant: Variant, verbs: set[str]) -> None:
        if "counters" in verbs:
            self.echoes = self._counters()[0]
        super().begin(variant, verbs)
        self.name = "1"

    def finish(self) -> None:
        while self.connections:
            with contextlib.closing(self.connections.popitem()[1]) as server:
                server.shut_down()
                server.end()

    def stop(self) -> None:
        self.driver.kill()
        for server in self.connections.values():
            server.close()

    def play(self, words: list[str]) -> None:
        verb, *rest = words
        if verb == "connection":
            self.name = rest[0]
        elif verb == "shutdown":
            self.transcript.note("sent", "the end of the stream")
            self.connection().shut_down()
        elif verb == "send-meanwhile":
            threading.Thread(target=send_quietly, args=(self.connection(), frames(rest)), daemon=True).start()
        elif verb == "counters":
            self._expect_counters(int(rest[0]), int(rest[1]), may_wait=rest[2:] == ["eventually"])
        elif words == ["receive", "end"]:
            self.connection().end()
        elif words == ["receive", "announcement"]:
            if (frame := self.connection().until("EFGX")) != Frame("G", (), b""):
                raise Mismatch(str(frame))
        elif verb == "receive" and rest[0] in ("reply", "failure", "progress"):
            self._receive(*rest)
        else:
            super().play(words)

    def connection(self) -> Server:
        if self.name not in self.connections:
            self.connections[self.name] = self._connect(self.patience)
        return self.connections[self.name]

    def disconnect(self) -> None:
        self.connections.pop(self.name).close()

    def _connect(self, patience: float) -> Server:
        server = Server(socket.socket(socket.AF_UNIX), self.transcript, patience)
        try:
            server.stream.connect(str(self.path))
        except OSError as error:
            server.close()
            raise Mismatch(f"a server that accepts no connection: {error}") from None
        return server

    def _receive(self, what: str, *expected: str) -> None:
        frame = self.connection().until("EFXP" if what == "progress" else "EFX")
        got = [{"E": "reply", "F": "failure", "P": "progress"}.get(frame.kind, frame.kind), *map(str, frame.numbers)]
        if got != [what, *expected[:-1]] or not matches(expected[-1], frame.data):
            raise Mismatch(" ".join([*got, show(frame.data)]))

    def _counters(self) -> tuple[int, int]:
        """Returns how many echoes have run, and how many other Hits are open."""
        self.transcript.note("opened", "another connection, to ask for the counters")
        with contextlib.closing(self._connect(self.patience)) as server:
            server.send(frames(["E", '"c"']))
            frame = server.until("EFX")
            server.shut_down()
            server.end()
        numbers = re.fullmatch(rb"(\d+) (\d+)", frame.data)
        if frame.kind != "E" or not numbers:
            raise Mismatch(f"{frame} in reply to the request `c`")
        return int(numbers[1]), int(numbers[2]) - 1

    def _expect_counters(self, echoes: int, hits: int, may_wait: bool) -> None:
        end = time.monotonic() + self.patience
        while (got := self._counters()) != (self.echoes + echoes, hits):
            text = f"counters {got[0] - self.echoes} {got[1]} (echoes that have run, Hits that are open)"
            if not may_wait:
                raise Mismatch(text)
            if time.monotonic() > end:
                raise Silence(f"{text} for {self.patience:g} s")
            time.sleep(POLL_SECONDS)


def send_quietly(server: Server, data: bytes) -> None:
    with contextlib.suppress(Mismatch):  # The step that waits for the reply reports it.
        server.send(data)
