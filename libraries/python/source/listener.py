# Finds or opens the listening socket, and decides who may connect.

from __future__ import annotations

import contextlib
import os
import re
import socket
import struct
import sys

from .constants import DEFAULT_ADDRESS, FORBIDDEN, NO_SIGPIPE
from .process import _status
from .replies import _end_frame


def find_listener() -> socket.socket | None:
    """Takes the socket that zhit passes, so that child processes cannot serve it. Returns None if this server was started by hand."""
    name = os.environ.pop("ZHIT_SERVER_SOCKET", None)
    listener = _listener_at(3) if _is_listen_pid() else None
    if name and not listener:  # A wrapper has started this process, and may use one of the descriptors for something else.
        listener = _listener_at(3, name) or _listener_at(0, name)
    if not listener:
        if "ZHIT_POOL" not in os.environ:  # A worker sets it for all of its programs.
            return None
        if name:
            sys.exit("cannot serve: the worker's socket is neither file descriptor 3 nor stdin; make the wrapper pass on one of them")
        if "LISTEN_PID" in os.environ:
            sys.exit(
                "cannot serve: the worker's socket belongs to a parent of this process; "
                "call serve() in the process that the worker starts, and only once"
            )
        sys.exit("cannot serve: a worker started this program without a socket (ZHIT_POOL is set); add --server to zhit worker")
    if listener.fileno() == 0:
        listener = socket.socket(fileno=os.dup(listener.detach()))
    with open(os.devnull) as null:  # zhit also passes the socket as stdin. Child processes must not inherit it.
        os.dup2(null.fileno(), 0)
    listener.set_inheritable(False)
    return listener


def _is_listen_pid() -> bool:
    """Returns whether the socket was passed to this process, or to a debugger that has started it."""
    return "LISTEN_PID" in os.environ and os.environ["LISTEN_PID"] in (str(os.getpid()), _status("TracerPid"))


def _listener_at(file: int, name: str | None = None) -> socket.socket | None:
    """Returns the descriptor as a socket if it is listening and, when `name` is given, bound to that name."""
    try:
        was_blocking, listener = os.get_blocking(file), socket.socket(fileno=file)
    except OSError:
        return None
    if listener.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN) and name in (None, listener.getsockname()):
        return listener
    os.set_blocking(listener.detach(), was_blocking)  # After `setdefaulttimeout`, creating the socket object made it non-blocking.
    return None


def listen(address: str | None) -> socket.socket:
    """Returns a socket for a server that was started by hand."""
    parts = re.fullmatch(r"(?:tcp://)?\[?([^/]+?)\]?:(\d+)", address or DEFAULT_ADDRESS)
    if not parts:
        raise ValueError(f"cannot listen on {address}: write tcp://HOST:PORT")
    listener = socket.create_server((parts[1], int(parts[2])), family=socket.AF_INET6 if ":" in parts[1] else socket.AF_INET)
    place = address or f"{DEFAULT_ADDRESS} for your user and root"
    print(f"this server listens on {place}, because zhit serve did not start it", file=sys.stderr)
    return listener


def admit(connection: socket.socket) -> bool:
    """Returns whether the client belongs to this user or root. If not, the client and the log get the reason."""
    user = user_of_client(connection)
    if user in (0, os.geteuid()):
        return True
    client = "a client whose user is not in /proc/net/tcp" if user is None else f"user {user}"
    reason = f"cannot serve {client}: this server serves only its own user and root; to serve all users, pass an address to serve()"
    print(reason, file=sys.stderr)
    connection.sendall(_end_frame(FORBIDDEN, 0, 0, reason), NO_SIGPIPE)
    return False


def user_of_client(connection: socket.socket) -> int | None:
    """Returns the owner of the other end of a connection on this host, or None if the kernel does not list it."""

    def column(prefix: bytes, host: str, port: int) -> str:
        words = struct.iter_unpack("=I", prefix + socket.inet_aton(host))
        return "".join(f"{word:08X}" for (word,) in words) + f":{port:04X}"

    for table, prefix in (("tcp", b""), ("tcp6", bytes(10) + b"\xff\xff")):  # Java and .NET use IPv6 sockets even for IPv4.
        with contextlib.suppress(OSError), open(f"/proc/net/{table}") as file:
            ends = [column(prefix, *connection.getpeername()), column(prefix, *connection.getsockname())]
            for row in map(str.split, file):
                if row[1:3] == ends and row[9] != "0":  # A closed socket has no inode, and the table may list root as its owner.
                    return int(row[7])
    return None
