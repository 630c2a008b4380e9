"""A connection to one of the keeper's sockets. Users, servers and the keeper all exchange lines of JSON."""

from __future__ import annotations

import array
import errno
import json
import os
import socket
import struct

LINE_BYTES = 1 << 28  # The maximum line length. It is large because a plan may contain a pickled class.
PIECE_BYTES = 1 << 16
LINE_FILES = 2  # The most descriptors that accompany one line.
SEND_SECONDS = 5  # How long the keeper waits for a peer to read a line.
USER_SOCKET, SERVER_SOCKET = "door", "servers"  # The socket names in a pool's folder.
REPORT_BYTES = 4 << 20  # The most that a sandboxed server may send to the keeper over its lifetime.
INHERITED = "inherited"  # Passed to a sandboxed server in place of the server socket's path.
BARE_TEMPLATE = "ZHIT_BARE_TEMPLATE"  # Asks `zhit serve` for a bare template. In a server, it holds the descriptor of the offer.

TYPE_CHECKING = False  # The keeper doesn't import `typing`.
if TYPE_CHECKING:
    from typing import Generic, TypeVar

    In = TypeVar("In")
    Out = TypeVar("Out")
else:
    In = Out = object

    class Generic:
        def __class_getitem__(cls, _):
            return cls


class Peer(Generic[In, Out]):
    """One end of a connection. See protocol.py for the messages it sends and receives."""

    def __init__(self, connection: socket.socket) -> None:
        self.socket = connection
        self.files: list[int] = []  # File descriptors received from the other end.
        self.received = 0  # The total, in bytes.
        self._input = bytearray()

    def send(self, line: Out, *files: int | None) -> None:
        data = json.dumps(line).encode() + b"\n"
        if len(data) > LINE_BYTES:  # The other end would hang up without saying why.
            raise OSError(errno.EMSGSIZE, f"it takes {len(data)} bytes, and the limit is {LINE_BYTES} (LINE_BYTES)")
        if given := [file for file in files if file is not None]:
            rights = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", given))]
            data = data[self.socket.sendmsg([data[:1]], rights, socket.MSG_NOSIGNAL) :]
        self.socket.sendall(data, socket.MSG_NOSIGNAL)

    def send_all(self, lines: list[Out]) -> None:
        self.socket.sendall("".join(json.dumps(line) + "\n" for line in lines).encode(), socket.MSG_NOSIGNAL)

    def receive(self, takes_file: bool = False) -> list[In] | None:
        """Reads from the socket once. Returns the complete lines, or None if the connection is closed."""
        try:
            data, files = socket.recv_fds(self.socket, PIECE_BYTES, LINE_FILES)[:2] if takes_file else (self.socket.recv(PIECE_BYTES), [])
        except ConnectionError:
            return None
        self.files += files
        self.received += len(data)
        self._input += data
        if not data or len(self._input) > LINE_BYTES:
            return None
        if b"\n" not in data:
            return []
        *lines, self._input = self._input.split(b"\n")
        return [json.loads(line) for line in lines]

    def close(self) -> None:
        self.socket.close()
        while self.files:
            os.close(self.files.pop())


def pid_of(connection: socket.socket) -> int:
    """Returns the pid of the connecting process, or 0 if it is outside this PID namespace."""
    return int(struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i")))[0])


def is_listening(address: str) -> bool:
    """Probes by connecting. The probe sends no request, so it does not take a slot."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        try:
            probe.connect(address)
        except OSError as error:
            return isinstance(error, BlockingIOError)
    return True
