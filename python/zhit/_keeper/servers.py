"""The keeper's connections to its servers. A server in a sandbox learns little, and the keeper believes little of what it says."""

from __future__ import annotations

import contextlib
import os
import socket
import struct
from typing import TYPE_CHECKING, Any, cast

from zhit._keeper.failed_starts import REASON_CHARS
from zhit._keeper.peers import REPORT_BYTES, SEND_SECONDS, Peer, pid_of

if TYPE_CHECKING:
    from zhit._keeper.protocol import FromServer, Plan, ToServer

_CREDENTIALS = struct.Struct("3i")


class Server(Peer["FromServer", "ToServer"]):
    """A process that serves the class."""

    def __init__(self, connection: socket.socket) -> None:
        super().__init__(connection)
        self.pid = pid_of(connection)
        self.teardowns = 0  # On so many threads it runs now.

    def greet(self, plan: Plan, key: str, stdout: int | None) -> None:
        self.send(cast("ToServer", {**plan, "key": key, "follows_teardown": True}), stdout)

    def send_signal(self, number: int) -> None:
        """As a terminal does, this also reaches its child programs."""
        if self.pid:
            with contextlib.suppress(OSError):
                (os.killpg if os.getpgid(self.pid) == self.pid else os.kill)(self.pid, number)


class SandboxedServer(Server):
    """zhit has connected for it. The server begins with one byte, so the kernel names its pid; the door needs SO_PASSCRED for that."""

    def __init__(self, connection: socket.socket) -> None:
        super().__init__(connection)
        self.pid = 0
        self._greeting: ToServer | None = None  # Until the first byte.
        self._is_starting = True  # Until its failure or its first request. No upload can have taken it over before.

    def greet(self, plan: Plan, key: str, stdout: int | None) -> None:
        """The server gets no variables, arguments, databases or descriptors. In Django's tests, it refuses all databases."""
        self._greeting = {
            "recipe": plan["recipe"],
            "django": None if plan["django"] is None else {},
            "setup_args": plan["setup_args"],
            "path": plan["path"],
            "argv": plan["argv"][:1],
            "key": key,
            "follows_teardown": True,
            "allowed": plan["sandbox"].get("allowed"),
        }

    def receive(self, takes_file: bool = False) -> list[FromServer] | None:
        """An invalid line, or too many bytes, end the connection."""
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
        self.send(greeting)
        self.socket.setblocking(False)
        return []

    def _checked(self, line: Any) -> FromServer | None:
        if line in ({"teardown": "begins"}, {"teardown": "ends"}):
            return {"teardown": line["teardown"]}
        if self._is_starting and "skips" in line:
            return {"skips": int(line["skips"])}
        was_starting, self._is_starting = self._is_starting, False
        if not was_starting or "works" in line:
            return None
        return {"failure": str(line["failure"]), "text": str(line["text"])[:REASON_CHARS], "is_bug": line["is_bug"] is True}
