"""The keeper's connections to its servers. A sandboxed server is told as little as possible, and its reports are untrusted."""

from __future__ import annotations

import contextlib
import os
import socket
import struct

from zhit._keeper.failed_starts import REASON_CHARS
from zhit._keeper.peers import REPORT_BYTES, SEND_SECONDS, Peer, pid_of

TYPE_CHECKING = False  # The keeper doesn't import `typing`.
if TYPE_CHECKING:
    from typing import Any

    from zhit._keeper.protocol import FromServer, Plan, ToServer

_CREDENTIALS = struct.Struct("3i")


class Server(Peer["FromServer", "ToServer"]):
    """A process that serves the class."""

    def __init__(self, connection: socket.socket) -> None:
        super().__init__(connection)
        self.pid = pid_of(connection)
        self.teardowns = 0  # The number of threads currently running `teardown`.
        self.has_own_sigint = False

    def greet(self, plan: Plan, key: str, arguments: int | None, stdout: int | None) -> None:
        greeting: Any = {**plan, "key": key, "follows_teardown": True, "follows_sigint": True}
        self.send(greeting, arguments, stdout)

    def send_signal(self, number: int) -> None:
        """Signals the server and, as a terminal would, its subprocesses."""
        if self.pid:
            with contextlib.suppress(OSError):
                (os.killpg if os.getpgid(self.pid) == self.pid else os.kill)(self.pid, number)


class SandboxedServer(Server):
    """A server whose connection zhit opened on its behalf.

    The server first sends a single byte, so that the kernel reports its pid. This requires SO_PASSCRED on the server socket."""

    def __init__(self, connection: socket.socket) -> None:
        super().__init__(connection)
        self.pid = 0
        self._greeting: ToServer | None = None  # Held back until the first byte arrives.
        self._arguments: int | None = None  # The file that accompanies the greeting.
        self._is_starting = True  # True until it fails or reads its first request. Untrusted input cannot compromise it before then.

    def greet(self, plan: Plan, key: str, arguments: int | None, stdout: int | None) -> None:
        """Withholds the environment, command line, databases and stdout. During Django tests, the server refuses all database access."""
        self._arguments = arguments
        self._greeting = {
            "recipe": plan["recipe"],
            "django": None if plan["django"] is None else {},
            "setup_args": plan["setup_args"],
            "path": plan["path"],
            "argv": plan["argv"][:1],
            "key": key,
            "follows_teardown": True,
            "follows_sigint": True,
            "allowed": plan["sandbox"]["allowed"],
        }

    def receive(self, takes_file: bool = False) -> list[FromServer] | None:
        """Drops the connection if the server sends an invalid line or too much data."""
        try:
            if self._greeting:
                return self._answer_first_byte(self._greeting)
            lines = super().receive()
            return None if lines is None or self.received > REPORT_BYTES else list(filter(None, map(self._checked, lines)))
        except BlockingIOError:
            raise
        except (OSError, LookupError, TypeError, ValueError, OverflowError, RecursionError):
            return None

    def _answer_first_byte(self, greeting: ToServer) -> list[FromServer]:
        ancillary = self.socket.recvmsg(1, socket.CMSG_SPACE(_CREDENTIALS.size))[1]
        self.pid, self._greeting = _CREDENTIALS.unpack({kind: data for _, kind, data in ancillary}[socket.SCM_CREDENTIALS])[0], None
        self.socket.settimeout(SEND_SECONDS)
        self.send(greeting, self._arguments)
        self.socket.setblocking(False)
        return []

    def _checked(self, line: Any) -> FromServer | None:
        if line in ({"teardown": "begins"}, {"teardown": "ends"}):
            return {"teardown": line["teardown"]}
        if self._is_starting and "own_sigint" in line:
            return {"own_sigint": True}
        was_starting, self._is_starting = self._is_starting, False
        if not was_starting or "works" in line:
            return None
        return {"failure": str(line["failure"]), "text": str(line["text"])[:REASON_CHARS], "is_bug": line["is_bug"] is True}
