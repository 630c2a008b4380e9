"""A connection to the door of a keeper. Users and servers send lines of JSON over it, and the keeper answers in the same way."""

from __future__ import annotations

import array
import json
import os
import socket
import struct
from typing import Generic, TypeVar

LINE_BYTES = 1 << 28  # A plan may have a copy of a class.
PIECE_BYTES = 1 << 16
SEND_SECONDS = 5  # A peer reads a line of the keeper within this time.
USER_SOCKET, SERVER_SOCKET = "door", "servers"  # The names of the sockets in the folder of a pool.
REPORT_BYTES = 4 << 20  # So much may a server in a sandbox send to the keeper in its whole life.
INHERITED = "inherited"  # Such a server gets this word instead of the path of the door.

In = TypeVar("In")
Out = TypeVar("Out")


class Peer(Generic[In, Out]):
    """One end of such a connection. protocol.py has the messages that it receives and sends."""

    def __init__(self, connection: socket.socket) -> None:
        self.socket = connection
        self.files: list[int] = []  # The descriptors that have arrived.
        self.received = 0  # Bytes.
        self._input = bytearray()

    def send(self, line: Out, file: int | None = None) -> None:
        data = json.dumps(line).encode() + b"\n"
        if file is not None:
            rights = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [file]))]
            data = data[self.socket.sendmsg([data[:1]], rights, socket.MSG_NOSIGNAL) :]
        self.socket.sendall(data, socket.MSG_NOSIGNAL)

    def send_all(self, lines: list[Out]) -> None:
        self.socket.sendall("".join(json.dumps(line) + "\n" for line in lines).encode(), socket.MSG_NOSIGNAL)

    def receive(self, takes_file: bool = False) -> list[In] | None:
        """Reads once. Returns the lines that are complete, or None at the end of the connection."""
        try:
            data, files = socket.recv_fds(self.socket, PIECE_BYTES, 1)[:2] if takes_file else (self.socket.recv(PIECE_BYTES), [])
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
    """Returns the process that has connected, or 0 if it is outside of this PID namespace."""
    return int(struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i")))[0])


def is_listening(address: str) -> bool:
    """A connection without a request needs no slot."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        try:
            probe.connect(address)
        except OSError as error:
            return isinstance(error, BlockingIOError)
    return True
