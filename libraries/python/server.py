#!/usr/bin/env python3
"""A server in Python that adds numbers. Each Hit has its own thread and sum. Start it: zhit worker --server -- ./server.py
To call your own library, copy this file, and replace the functions at its end. Or install the Python package of zhit, which contains
this file, and call `zhit.serve`."""

from __future__ import annotations

import contextlib
import io
import os
import re
import shutil
import socket
import struct
import subprocess
import sys
import sysconfig
import threading
import time
import traceback
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, NoReturn, TypeVar, Union, overload

if TYPE_CHECKING:
    from typing_extensions import Buffer

PIECE = 1 << 16  # Large requests and replies are read and sent in pieces of so many bytes.
BAD_REQUEST, BAD_SERVER = 65, 70  # Codes of failed requests, as in sysexits.h.
FORBIDDEN = 7  # The code that ends the Hit of a refused client.
DEFAULT_ADDRESS = "tcp://127.0.0.1:7000"  # Of a server that was started by hand.
TEXT_MAX = 16_000  # Characters of an error.

State = TypeVar("State")  # Whatever your library keeps for one Hit.
Reply = Union[str, "Buffer", "Iterable[Buffer]"]  # Buffer: bytes or an array. Iterable: the pieces of a large reply.

thread = threading.local()  # is_broadcast: whether this thread answers a broadcast, and belongs to no Hit.


@overload
def serve(
    open: Callable[[], State],
    call: Callable[[State, bytes], Reply],
    close: Callable[[State], object] | None = None,
    broadcast: Callable[[bytes], Reply] | None = None,
    *,
    address: str | None = None,
) -> NoReturn: ...
@overload
def serve(
    open: Callable[[], State],
    call: Callable[[State, Iterator[bytes]], Reply],
    close: Callable[[State], object] | None = None,
    broadcast: Callable[[bytes], Reply] | None = None,
    *,
    stream: Literal[True],
    address: str | None = None,
) -> NoReturn: ...
def serve(
    open: Callable[[], State],
    call: Callable[[State, Any], Reply],
    close: Callable[[State], object] | None = None,
    broadcast: Callable[[bytes], Reply] | None = None,
    *,
    stream: bool = False,
    address: str | None = None,
) -> NoReturn:
    """Serves forever. Each Hit has a thread, which calls the first three functions:

    - `open()` begins the Hit, and returns its state.
    - `call(state, request)` returns the reply to a request: text, bytes, or an iterable of bytes. If it raises an exception, this request
      fails, and the Hit goes on. To choose the code and the text of the error, raise `zhit.Failed`.
    - `close(state)` ends the Hit, also if the page has crashed.

    `broadcast(request)` answers `zhit broadcast`, if the worker has the flag `--broadcast-to-server`. It has a thread that belongs to no Hit.
    With `stream=True`, `call` gets an iterator with the pieces of the request, so a request can be larger than the memory.

    If you start the server by hand, it listens on 127.0.0.1:7000, and serves only your own user and root. With an `address` such as
    "tcp://127.0.0.1:7001", it listens there instead, and serves every client that can connect."""

    def serve_hit(connection: socket.socket) -> None:
        states: list[State] = []  # Empty until the first request, because zhit also connects to check that this server works.
        errors: list[BaseException] = []  # Why `open` has failed.

        def answer(request: Iterator[bytes]) -> Reply:
            if thread.is_broadcast:
                if not broadcast:
                    raise ValueError("this server does not answer broadcasts")
                return broadcast(b"".join(request))
            if errors:
                raise errors.pop()
            body = request if stream else b"".join(request)
            if not states:
                states.append(open())
            return call(states[0], body)

        try:
            with contextlib.suppress(ConnectionError), connection.makefile("rwb") as file:
                if is_private and not admit(connection):
                    return
                read_options(connection)
                # If this process dies while the request is unread, zhit gives the request to another one. So `open` comes first.
                if connection.recv(1, socket.MSG_PEEK) and not thread.is_broadcast:
                    try:
                        states.append(open())
                    except (Exception, SystemExit) as error:  # noqa: BLE001 - it ends only the first request
                        errors.append(error)
                answer_requests(file, answer)
        finally:
            try:
                if states and close:
                    close(states[0])
            finally:  # Now the slot is free for the next Hit.
                with contextlib.suppress(OSError):  # A child process may have a copy of the connection.
                    connection.shutdown(socket.SHUT_RDWR)
                connection.close()

    require_real_threads()
    inherited = find_listener()
    listener = inherited or listen(address)
    is_private = not inherited and not address
    connection = None
    while True:
        try:
            connection = connection or listener.accept()[0]
            require_real_threads()  # A library that a Hit has imported may have patched them.
            threading.Thread(target=serve_hit, args=[connection], daemon=True).start()
            connection = None
        except (OSError, RuntimeError) as error:  # Too many open files or threads: try again when some have ended.
            print(error, file=sys.stderr)
            time.sleep(0.1)


def require_real_threads() -> None:
    """Exits if greenlets have replaced threads. All Hits would then share one thread, and the state that a library keeps for it."""
    for module, check, part in (("gevent.monkey", "is_module_patched", "threading"), ("eventlet.patcher", "is_monkey_patched", "thread")):
        is_patched = getattr(sys.modules.get(module), check, None)
        if is_patched and is_patched(part):
            sys.exit(f"cannot give each Hit its own thread: {module} has replaced threads by greenlets; remove the monkey patch")


def find_listener() -> socket.socket | None:
    """Returns the socket that zhit passes as file descriptor 3, or None if this server was started by hand."""
    status = Path("/proc/self/status").read_text()  # A debugger that has started this server has the number in LISTEN_PID.
    tracer = re.search(r"TracerPid:\s*(\d+)", status)
    if os.environ.get("LISTEN_PID") not in {str(os.getpid()), tracer and tracer[1]}:
        if "ZHIT_POOL" not in os.environ:  # A worker sets it for all of its programs.
            return None
        if "LISTEN_PID" in os.environ:
            sys.exit(
                f"cannot serve: the worker's socket belongs to process {os.environ['LISTEN_PID']}, not to its child; "
                "call serve() in the process that the worker starts, and use exec in a script"
            )
        sys.exit("cannot serve: a worker has started this program without a socket (ZHIT_POOL is set); add --server to zhit worker")
    with open(os.devnull) as null:  # zhit also passes the socket as stdin. Child processes must not inherit it.
        os.dup2(null.fileno(), 0)
    listener = socket.socket(fileno=3)
    listener.set_inheritable(False)
    return listener


def listen(address: str | None) -> socket.socket:
    """Returns a socket for a server that was started by hand."""
    parts = re.fullmatch(r"(?:tcp://)?\[?([^/]+?)\]?:(\d+)", address or DEFAULT_ADDRESS)
    if not parts:
        raise ValueError(f"cannot listen on {address}: write tcp://HOST:PORT")
    listener = socket.create_server((parts[1], int(parts[2])), family=socket.AF_INET6 if ":" in parts[1] else socket.AF_INET)
    place = address or f"{DEFAULT_ADDRESS} for your user and root"
    print(f"this server listens on {place}, because zhit worker --server has not started it", file=sys.stderr)
    return listener


def admit(connection: socket.socket) -> bool:
    """Returns whether the client belongs to this user or root. If not, the client and the log get the reason."""
    user = user_of_client(connection)
    if user in (0, os.geteuid()):
        return True
    client = "a client whose user is not in /proc/net/tcp" if user is None else f"user {user}"
    reason = f"cannot serve {client}: this server serves only its own user and root; to serve all users, pass an address to serve()"
    print(reason, file=sys.stderr)
    connection.sendall(frame(b"X", struct.pack(">IQQ", FORBIDDEN, 0, 0) + reason.encode()))
    return False


def user_of_client(connection: socket.socket) -> int | None:
    """Returns the owner of the other end of a connection on this host, or None if the kernel does not list it."""

    def column(prefix: bytes, host: str, port: int) -> str:
        words = struct.iter_unpack("=I", prefix + socket.inet_aton(host))
        return "".join(f"{word:08X}" for (word,) in words) + f":{port:04X}"

    for table, prefix in (("tcp", b""), ("tcp6", bytes(10) + b"\xff\xff")):  # Java and .NET use sockets of IPv6 also for IPv4.
        with contextlib.suppress(OSError):
            ends = [column(prefix, *connection.getpeername()), column(prefix, *connection.getsockname())]
            for row in map(str.split, Path("/proc/net", table).read_text().splitlines()):
                if row[1:3] == ends and row[9] != "0":  # A closed socket has no inode, and the table may list root as its owner.
                    return int(row[7])
    return None


def read_options(connection: socket.socket) -> None:
    """Reads what zhit says about the connection, and nothing of the first request."""
    thread.is_broadcast = False
    if connection.recv(1, socket.MSG_PEEK) == b"H":
        size = int.from_bytes(connection.recv(5, socket.MSG_WAITALL)[1:], "big")
        lines = connection.recv(size, socket.MSG_WAITALL).decode().splitlines()
        options = dict(line.partition("=")[::2] for line in lines)
        thread.is_broadcast = "broadcast" in options
        threading.current_thread().name = options.get("slot", "broadcast")  # Tools such as py-spy show it.


def answer_requests(file: io.BufferedRWPair, answer: Callable[[Iterator[bytes]], Reply]) -> None:
    """Answers the requests of a connection until it ends."""
    frames = read_frames(file)
    for kind, payload in frames:
        if kind in (b"D", b"E"):
            request = read_request(kind, payload, frames)
            for frame in reply_frames(answer, request):
                file.write(frame)
            file.flush()
            for _ in request:  # `call` may have left a part of it.
                pass


def read_frames(file: io.BufferedRWPair) -> Iterator[tuple[bytes, bytes]]:
    """Yields the type and the payload of each frame. A long D or E frame comes in pieces."""
    while len(head := file.read(5)) == 5:
        kind, size = head[:1], int.from_bytes(head[1:], "big")
        while size > PIECE and kind in (b"D", b"E"):
            yield b"D", file.read(PIECE)
            size -= PIECE
        payload = file.read(size)
        if len(payload) < size:
            return
        yield kind, payload


def read_request(kind: bytes, piece: bytes, frames: Iterator[tuple[bytes, bytes]]) -> Iterator[bytes]:
    """Yields the pieces of the request that begins with this frame. An incomplete request must not run, so it ends with an exception."""
    while kind != b"E":
        if kind == b"D":
            yield piece
        kind, piece = next(frames, (b"", b""))
        if not kind:
            raise Disconnected("the client has disconnected before the end of its request")
    yield piece


class Disconnected(ConnectionError):
    """The client has disconnected in the middle of a request."""


def reply_frames(answer: Callable[[Iterator[bytes]], Reply], request: Iterator[bytes]) -> Iterator[bytes]:
    """Yields the frames of the reply, or of the error if the function raises an exception."""
    try:
        reply: Any = answer(request)
        if reply is None:
            raise TypeError("the function returned None; return text, bytes or an iterable of bytes")
        whole = bytes_of(reply.encode() if isinstance(reply, str) else reply)
        for piece in reply if whole is None else [whole]:
            view = bytes_of(piece)
            if view is None:
                raise TypeError(f"cannot send {type(piece).__name__} as a piece of a reply: use bytes")
            for start in range(0, len(view), PIECE):
                yield frame(b"D", view[start : start + PIECE])
        yield frame(b"E", b"")
    except Disconnected:
        raise
    except (Exception, SystemExit) as error:  # noqa: BLE001 - it ends only this request
        code, text = getattr(error, "code", None), str(error)  # zhit.Failed has a code.
        if not isinstance(code, int) or not 0 < code < 1 << 32:
            code = BAD_REQUEST if isinstance(error, ValueError) else BAD_SERVER
        if code == BAD_SERVER:
            traceback.print_exc()  # The worker's log shows it.
            text = f"{type(error).__name__}: {error}"
        yield frame(b"F", code.to_bytes(4, "big") + text[:TEXT_MAX].encode(errors="replace"))


def bytes_of(value: Any) -> memoryview | None:
    """Returns all bytes of a buffer, such as an array of numbers, in the order of its items. Returns None for other values."""
    try:
        view = memoryview(value)
    except TypeError:
        return None
    # An array of objects holds only their addresses, and an array of byte strings pads them with zeros.
    if "O" in re.sub(":.*?:", "", view.format) or view.format.endswith("s"):
        return None
    return view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())


def frame(kind: bytes, payload: bytes | memoryview) -> bytes:
    return kind + len(payload).to_bytes(4, "big") + payload


def program() -> str:
    """Returns the path of the program `zhit`. If the Python package has not installed it, searches the PATH."""
    folders = [sysconfig.get_path("scripts"), sysconfig.get_path("scripts", "posix_user"), os.environ.get("PATH", os.defpath)]
    path = shutil.which("zhit", path=os.pathsep.join(folders))
    if not path:
        raise FileNotFoundError("cannot find the program zhit: install it, or add its folder to the PATH")
    return path


def ask_all_servers(request: str | bytes) -> bytes:
    """Sends a broadcast to the servers of all hosts, and returns lines such as "alpha/w1: 5 Hits". Use this only in `call`."""
    if getattr(thread, "is_broadcast", False):
        raise ValueError("a function that answers broadcasts cannot start one: they could start each other for ever")
    command = [program(), "broadcast", "--pool", os.environ.get("ZHIT_POOL", "default"), "--", request]
    return subprocess.run(command, check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout


if __name__ == "__main__":
    sums: dict[int, int] = {}  # The sum of each Hit, by its thread.

    def begin() -> int:
        """Begins a Hit. Returns its state, which the next two functions get."""
        me = threading.get_native_id()
        sums[me] = 0
        return me

    def answer(me: int, request: bytes) -> Reply:
        """Answers a request of a Hit. Replace this with calls to your library."""
        if request == b"all":
            return ask_all_servers("count")
        sums[me] += int(request)
        return f"{sums[me]}, says thread {me}"

    def end(me: int) -> None:
        """Ends a Hit, also if its client has crashed."""
        del sums[me]

    def answer_broadcast(request: bytes) -> Reply:
        """Answers `zhit broadcast`, if the worker has the flag --broadcast-to-server."""
        return f"{len(sums)} Hits"

    serve(begin, answer, end, answer_broadcast)
