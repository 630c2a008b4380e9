#!/usr/bin/env python3
"""A server in Python that adds numbers. Each Hit has its own thread and sum. Start it: zhit worker --server -- ./server.py
To call your own library, copy this file, and replace the functions at its end. Or install the Python package of zhit, which contains
this file, and call `zhit.serve`."""

from __future__ import annotations

import contextlib
import gc
import io
import os
import re
import select
import shutil
import socket
import struct
import subprocess
import sys
import sysconfig
import threading
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import FunctionType, GeneratorType, ModuleType
from typing import TYPE_CHECKING, Any, Literal, NoReturn, TypeVar, Union, overload

if TYPE_CHECKING:
    from typing_extensions import Buffer

PIECE = 1 << 16  # Large requests and replies are read and sent in pieces of so many bytes.
PAYLOAD_BYTES = 1 << 16  # The longest payload of a frame that is not part of a body.
BODY_FRAME_BYTES = (1 << 31) - 1  # The longest payload of a D or E frame.
TEXT_MAX = 16_000  # Characters of an error or of a report of progress. The rest is cut off.
FLUSH_SECONDS = 0.01  # Small pieces of a reply that follow each other within this time are sent together.
RETRY_SECONDS = 0.1  # The pause after the server has run out of files or threads.
STATE_OBJECTS = 1000  # So many objects of a state are searched for reference cycles.
DEFAULT_ADDRESS = "tcp://127.0.0.1:7000"  # Of a server that was started by hand.

BAD_REQUEST, BAD_SERVER = 65, 70  # Codes of failed requests, as in sysexits.h.
CANCELLED = 125  # The code of a cancelled request.
INVALID, FORBIDDEN = 2, 7  # Codes that end a Hit: the client has sent an invalid frame, or may not use this server.

HEAD = struct.Struct(">cI")  # The type of a frame, and the length of its payload.
END = HEAD.pack(b"E", 0)  # The last frame of a reply.
NO_SIGPIPE = getattr(socket, "MSG_NOSIGNAL", 0)  # Python ignores SIGPIPE, but a library may change that.

State = TypeVar("State")  # Whatever your library keeps for one Hit.
Reply = Union[str, "Buffer", "Iterable[Buffer]"]  # Buffer: bytes or an array. Iterable: the pieces of a large reply.


class Failed(Exception):
    """Raise this in `call` to choose the code and the text of the page's error. The log gets no traceback. `zhit.Failed` does the same."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(code, reason)
        self.code, self.reason = code, reason

    def __str__(self) -> str:
        return self.reason


class Disconnected(ConnectionError):
    """The client has disconnected in the middle of a request."""


class _Thread(threading.local):
    is_broadcast = False  # Whether this thread answers a broadcast, and belongs to no Hit.
    connection: _Connection | None = None


thread = _Thread()
_sockets: set[socket.socket] = set()  # All sockets of this server. A forked child closes them.
_process = os.getpid()  # Changes in a forked child.
_freeing = threading.Lock()  # Only one thread at a time collects garbage. Otherwise it could free the state of another one.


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
      fails, and the Hit goes on. To choose the code and the text, raise `Failed`. A long call can use `progress` and `cancelled`.
    - `close(state)` ends the Hit, also if the page has crashed.

    `broadcast(request)` answers `zhit broadcast`, if the worker has the flag `--broadcast-to-server`. It has a thread that belongs to no Hit.
    With `stream=True`, `call` gets an iterator with the pieces of the request, so a request can be larger than the memory.

    If you start the server by hand, it listens on 127.0.0.1:7000, and serves only your own user and root. With an `address` such as
    "tcp://127.0.0.1:7001", it listens there instead, and serves every client that can connect."""
    require_real_threads()
    inherited = find_listener()
    listener = inherited or listen(address)
    listener.setblocking(True)  # This overrides socket.setdefaulttimeout().
    _sockets.add(listener)
    is_private = not inherited and not address
    while True:
        connection = _accept(listener)
        require_real_threads()  # A library that a Hit has imported may have patched them.
        _start_thread(_Hit(open, call, close, broadcast, stream).serve, connection, is_private)


def progress(done: int, total: int = 0, text: str = "") -> None:
    """Reports the progress of the running request to the page. A `total` of 0 means unknown. Use this on the thread of `call`."""
    if not (0 <= done < 1 << 64 and 0 <= total < 1 << 64):
        raise ValueError(f"cannot report the progress {done} of {total}: both numbers must be from 0 to 2**64 - 1")
    connection = _connection_of("progress")
    if connection.is_answering and connection.owner == _process:
        connection.write(frame(b"P", struct.pack(">QQ", int(done), int(total)) + _encode(text)))
        connection.flush()


def cancelled() -> bool:
    """Returns whether the page has cancelled the running request or has disconnected, or the deadline has passed. Then return from `call`
    soon: any reply becomes an error with code 125. Use this on the thread of `call`. With `stream=True`, read the request first."""
    connection = _connection_of("cancelled")
    connection.may_be_cut = connection.may_be_cut or connection.is_cancelled()
    return connection.may_be_cut


def _connection_of(function: str) -> _Connection:
    if not thread.connection:
        raise RuntimeError(f"cannot call {function}() here: this thread serves no request; call it on the thread of `call`")
    return thread.connection


def _accept(listener: socket.socket) -> socket.socket:
    while True:
        try:
            connection = listener.accept()[0]
        except OSError as error:  # Too many open files: try again when some Hits have ended.
            if error.errno is None:  # A signal handler has raised it.
                raise
            print(f"cannot accept a connection: {error}", file=sys.stderr)
            time.sleep(RETRY_SECONDS)
        else:
            _sockets.add(connection)
            connection.setblocking(True)
            return connection


def _start_thread(function: Callable[..., None], *arguments: object) -> None:
    while True:
        try:
            threading.Thread(target=function, args=arguments, daemon=True).start()
            return
        except RuntimeError as error:  # Too many threads: try again when some Hits have ended.
            print(f"cannot start a thread: {error}", file=sys.stderr)
            time.sleep(RETRY_SECONDS)


class _Hit:
    """Calls the functions of `serve` for one connection."""

    def __init__(
        self,
        open: Callable[[], Any],
        call: Callable[[Any, Any], Reply],
        close: Callable[[Any], object] | None,
        broadcast: Callable[[bytes], Reply] | None,
        stream: bool,
    ) -> None:
        self.open, self.call, self.close, self.broadcast, self.stream = open, call, close, broadcast, stream
        self.states: list[Any] = []  # Empty until the first request, because zhit also connects to check that this server works.
        self.errors: list[BaseException] = []  # Why `open` has failed.

    def serve(self, client: socket.socket, is_private: bool) -> None:
        thread.connection = connection = _Connection(client)
        try:
            with contextlib.suppress(ConnectionError):
                if is_private and not admit(client):
                    return
                read_options(client)
                # If this process dies while the request is unread, zhit gives the request to another one. So `open` comes first.
                if client.recv(1, socket.MSG_PEEK) and not thread.is_broadcast:
                    self.begin()
                answer_requests(connection, self.answer)
        finally:
            _exit_if_child(sys.exc_info()[1])
            try:
                self.end()
            finally:  # Now the slot is free for the next Hit.
                connection.close()

    def begin(self) -> None:
        try:
            self.states.append(self.open())
        except (Exception, SystemExit) as error:  # noqa: BLE001 - it ends only the first request
            _exit_if_child(error)
            self.errors.append(error)
        _exit_if_child()

    def answer(self, request: Iterator[bytes]) -> Reply:
        if thread.is_broadcast:
            if not self.broadcast:
                raise Failed(BAD_REQUEST, "this server does not answer broadcasts")
            return self.broadcast(b"".join(request))
        if self.errors:
            raise self.errors.pop()
        body = request if self.stream else b"".join(request)
        if not self.states:
            self.states.append(self.open())
        return self.call(self.states[0], body)

    def end(self) -> None:
        for error in self.errors:  # No request has reported it.
            _log(error)
        try:
            if self.states and self.close:
                self.close(self.states[0])
        except (Exception, SystemExit) as error:  # noqa: BLE001 - the state must still be freed
            _exit_if_child(error)
            _log(error)
        _exit_if_child()
        _free(self.states)


class _Connection:
    """A socket with buffers, which notices C frames before they are read. If the client has disconnected, writing does nothing."""

    def __init__(self, client: socket.socket) -> None:
        self.socket, self.owner = client, _process
        self.request = 0  # The number of the running request.
        self.is_answering = False
        self.may_be_cut = False  # Whether `cancelled` has returned true during this request. Then the reply may be incomplete.
        self._input, self._output = bytearray(), bytearray()
        self._scanned = 0  # Where in the input the next frame begins that `_receive` has not looked at.
        self._cancelled = -1  # The number in the last C frame.
        self._has_ended = self._has_left = False  # A client that only sends no more requests still waits for its reply.
        self._flush_at = 0.0

    def read(self, size: int) -> bytes:
        """Returns fewer bytes only if the stream has ended."""
        while (len(self._input) < size or self._scanned < size) and not self._has_ended:
            if self._output:  # The client may wait for the reply before it sends more.
                self.flush()
            self._receive()
        result = bytes(self._input[:size])
        del self._input[:size]
        self._scanned -= len(result)
        return result

    def write(self, data: bytes) -> None:
        self._output += data
        if len(self._output) >= PIECE:
            self.flush()

    def flush(self) -> None:
        if self._output:
            if self.owner != _process:
                _exit_if_child()
            try:
                self.socket.sendall(self._output, NO_SIGPIPE)
            except OSError:
                self._has_left = True
            self._output.clear()

    def should_stop(self) -> bool:
        """Call this after each piece of a reply. From time to time, it sends the pieces, and returns whether the request is cancelled."""
        if time.monotonic() < self._flush_at:
            return self._has_left
        self.flush()
        self._flush_at = time.monotonic() + FLUSH_SECONDS
        return self.is_cancelled()

    def is_cancelled(self) -> bool:
        if self.owner == _process:
            poll = select.poll()
            poll.register(self.socket, select.POLLIN)
            while ready := poll.poll(0):
                self._has_left |= bool(ready[0][1] & (select.POLLHUP | select.POLLERR))
                if self._has_ended or len(self._input) >= 2 * PIECE:
                    break
                self._receive()
        return self._has_left or self._cancelled == self.request

    def begin_request(self) -> None:
        self.request, self.is_answering, self._flush_at = self.request + 1, True, 0.0
        self.may_be_cut = False

    def close(self) -> None:
        with contextlib.suppress(OSError):  # A child process may have a copy of the connection.
            self.socket.shutdown(socket.SHUT_RDWR)
        _sockets.discard(self.socket)
        self.socket.close()

    def _receive(self) -> None:
        try:
            received = self.socket.recv(PIECE)
        except OSError:
            received, self._has_left = b"", True
        self._has_ended = not received
        self._input += received
        while len(self._input) >= (start := self._scanned + HEAD.size):
            kind, size = HEAD.unpack_from(self._input, self._scanned)
            if kind == b"C" and size == 8:
                if len(self._input) < start + size:
                    return
                self._cancelled = int.from_bytes(self._input[start : start + size], "big")
            self._scanned = start + size


def _exit_if_child(error: BaseException | None = None) -> None:
    """Ends a child that a function of the library has forked, when it returns or raises. It must not use the parent's connection."""
    if not thread.connection or thread.connection.owner == _process:
        return
    code = 1
    try:
        status = error.code if isinstance(error, SystemExit) else error
        if status is None or isinstance(status, int):
            code = status or 0
        elif isinstance(status, BaseException):
            _log(status)
        else:
            print(status, file=sys.stderr)
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code & 0xFF)


def _after_fork() -> None:
    """If a child kept its copies of the sockets, the clients of a server that has crashed would wait for the child."""
    global _process
    _process = os.getpid()
    while _sockets:
        _sockets.pop().close()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=_after_fork)


def _log(error: BaseException) -> None:
    """Writes the traceback to stderr, which is the worker's log. One write keeps the tracebacks of several threads apart."""
    with contextlib.suppress(OSError, ValueError):
        sys.stderr.write("".join(traceback.format_exception(type(error), error, error.__traceback__)))
        sys.stderr.flush()


def _free(states: list[Any]) -> None:
    """Frees the state on this thread. If it has a reference cycle, the garbage collector would free it later, on any thread. Libraries
    such as Tcl abort the process then."""
    if not states or not hasattr(sys, "getrefcount") or not gc.is_tracked(states[0]):
        states.clear()
        return
    if sys.getrefcount(states[0]) > 2:  # The list, and the argument.
        with _freeing:
            gc.collect(0)  # Garbage of the last request, such as a traceback, may still refer to the state.
    if not _leaves_garbage(states):
        states.clear()
        return
    with _freeing:
        was_enabled = gc.isenabled()
        gc.disable()  # Otherwise another thread could collect the state first.
        try:
            states.clear()
            collections = gc.get_stats()[-1]["collections"]
            while not gc.collect() and gc.get_stats()[-1]["collections"] == collections:  # Another thread is still collecting.
                time.sleep(0.001)
        finally:
            if was_enabled:
                gc.enable()


def _leaves_garbage(root: list[Any]) -> bool:
    """Returns whether a reference cycle remains if `root` is cleared. This search is much faster than a run of the garbage collector."""
    objects, parts = _graph(root)
    inner = Counter(part for keys in parts.values() for part in keys)
    # An object stays in use if it has more references than those in the graph, in `objects` and in the argument. So do its parts.
    pending = [key for key in inner if sys.getrefcount(objects[key]) > inner[key] + 2]
    used = set()
    while pending:
        if (key := pending.pop()) not in used:
            used.add(key)
            pending += parts.get(key, ())
    pending = [id(root)]
    while pending:  # Count down, as Python will.
        for key in parts.get(pending.pop(), ()):
            inner[key] -= 1
            if not inner[key] and key not in used:
                pending.append(key)
    return any(count for key, count in inner.items() if key not in used)


def _graph(root: Any) -> tuple[dict[int, Any], dict[int, list[int]]]:
    """Returns the objects that are nearest to `root`, and the objects that each one refers to. Both have the `id` as their key."""
    objects, parts, keys = {id(root): root}, {}, [id(root)]
    for key in keys:
        item = objects[key]
        if len(keys) > STATE_OBJECTS:
            break
        if type(item) in (dict, list, set, tuple) and len(item) > STATE_OBJECTS:
            continue
        found = [item.__closure__, item.__defaults__] if type(item) is FunctionType else gc.get_referents(item)
        found = [part for part in found if gc.is_tracked(part) and not issubclass(type(part), (type, ModuleType))]
        parts[key] = [id(part) for part in found]
        new = {id(part): part for part in found if id(part) not in objects}
        objects.update(new)
        keys += new
    return objects, parts


def require_real_threads() -> None:
    """Exits if greenlets have replaced threads. All Hits would then share one thread, and the state that a library keeps for it."""
    for module, check, part in (("gevent.monkey", "is_module_patched", "threading"), ("eventlet.patcher", "is_monkey_patched", "thread")):
        is_patched = getattr(sys.modules.get(module), check, None)
        if is_patched and is_patched(part):
            reason = f"cannot give each Hit its own thread: {module} has replaced threads by greenlets; remove the monkey patch"
            if not _sockets:
                sys.exit(reason)
            print(reason, file=sys.stderr, flush=True)
            os._exit(1)  # An orderly exit would wait for ever for a thread that began before the patch.


def find_listener() -> socket.socket | None:
    """Returns the socket that zhit passes as file descriptor 3, or None if this server was started by hand."""
    status = Path("/proc/self/status")  # A debugger that has started this server has the number in LISTEN_PID.
    tracer = re.search(rb"TracerPid:\s*(\d+)", status.read_bytes()) if status.exists() else None
    if os.environ.get("LISTEN_PID") not in {str(os.getpid()), tracer[1].decode() if tracer else str(os.getpid())}:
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
    connection.sendall(_end_frame(FORBIDDEN, 0, 0, reason), NO_SIGPIPE)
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
        size = int.from_bytes(_receive_exactly(connection, HEAD.size)[1:], "big")
        if problem := _problem_of(b"H", size):
            connection.sendall(_end_frame(INVALID, 0, 0, problem), NO_SIGPIPE)
            raise Disconnected(problem)
        lines = _receive_exactly(connection, size).decode(errors="replace").split("\n")
        options = dict(line.partition("=")[::2] for line in lines)
        thread.is_broadcast = "broadcast" in options
        threading.current_thread().name = options.get("slot", "broadcast" if thread.is_broadcast else "Hit")  # py-spy shows it.


def _receive_exactly(connection: socket.socket, size: int) -> bytes:
    result = bytearray()
    while len(result) < size:
        received = connection.recv(size - len(result))
        if not received:
            raise Disconnected("the client has disconnected before the end of its options")
        result += received
    return bytes(result)


def answer_requests(file: _Connection | io.BufferedRWPair, answer: Callable[[Iterator[bytes]], Reply]) -> None:
    """Answers the requests of a connection until it ends."""
    connection, frames = thread.connection, read_frames(file)
    begun = answered = 0
    try:
        for kind, payload in frames:
            if kind not in b"DE":
                continue
            begun += 1
            if connection:
                connection.begin_request()
            request = read_request(kind, payload, frames)
            for frame in reply_frames(answer, request):
                file.write(frame)
            answered += 1
            if connection:
                connection.is_answering = False
            file.flush()
            for _ in request:  # `call` may have left a part of it.
                pass
    except _InvalidFrame as error:
        file.write(_end_frame(INVALID, answered, begun, str(error)))
        file.flush()
    finally:
        if connection:
            connection.is_answering = False


class _InvalidFrame(Disconnected):
    """The client has sent a frame after which the stream cannot be read."""


def read_frames(file: _Connection | io.BufferedRWPair) -> Iterator[tuple[bytes, bytes]]:
    """Yields the type and the payload of each frame. A long D or E frame comes in pieces."""
    while len(head := file.read(HEAD.size)) == HEAD.size:
        kind, size = HEAD.unpack(head)
        if (size > PAYLOAD_BYTES or kind == b"C") and (problem := _problem_of(kind, size)):
            raise _InvalidFrame(problem)
        while size > PIECE and kind in b"DE":
            piece = file.read(PIECE)
            if len(piece) < PIECE:
                return
            yield b"D", piece
            size -= PIECE
        payload = file.read(size)
        if len(payload) < size:
            return
        yield kind, payload


def _problem_of(kind: bytes, size: int) -> str | None:
    """Returns why a frame with this head is invalid."""
    limit = BODY_FRAME_BYTES if kind in b"DE" else PAYLOAD_BYTES
    if size > limit:
        return f"cannot read a frame of type {kind.decode('latin-1')!r}: it has {size} bytes, and the limit is {limit}"
    if kind == b"C" and size != 8:
        return f"cannot read a frame of type 'C': it has {size} bytes instead of 8"
    return None


def read_request(kind: bytes, piece: bytes, frames: Iterator[tuple[bytes, bytes]]) -> Iterator[bytes]:
    """Yields the pieces of the request that begins with this frame. An incomplete request must not run, so it ends with an exception."""
    while kind != b"E":
        if kind == b"D":
            yield piece
        kind, piece = next(frames, (b"", b""))
        if not kind:
            raise Disconnected("the client has disconnected before the end of its request")
    yield piece


def reply_frames(answer: Callable[[Iterator[bytes]], Reply], request: Iterator[bytes]) -> Iterator[bytes]:
    """Yields the frames of the reply, or of the error if the function raises an exception."""
    try:
        reply: Any = answer(request)
        _exit_if_child()
        _fail_if_cut()
        if isinstance(reply, str):
            reply = reply.encode()
        if isinstance(reply, bytes) and 0 < len(reply) <= PIECE:
            yield frame(b"D", reply)
        else:
            whole = bytes_of(reply)
            yield from _frames_of_pieces(reply) if whole is None else _data_frames(whole)
            _fail_if_cut()
        yield END
    except Disconnected:
        raise
    except (Exception, SystemExit) as error:  # noqa: BLE001 - it ends only this request
        _exit_if_child(error)
        yield _failure_frame(error)


def _fail_if_cut() -> None:
    if thread.connection and thread.connection.may_be_cut:
        raise Failed(CANCELLED, "cancelled")


def _frames_of_pieces(reply: Any) -> Iterator[bytes]:
    """Yields the frames of a reply in pieces, until its request is cancelled."""
    if not isinstance(reply, Iterable) and not hasattr(reply, "__getitem__"):
        name = "None" if reply is None else type(reply).__name__
        raise TypeError(f"the function returned {name}; return text, bytes or an iterable of bytes")
    connection = thread.connection
    try:
        for piece in reply:
            view = bytes_of(piece)
            if view is None:
                raise TypeError(f"cannot send {type(piece).__name__} as a piece of a reply: use bytes")
            yield from _data_frames(view)
            if connection and connection.should_stop():
                raise Failed(CANCELLED, "cancelled")
    finally:
        if isinstance(reply, GeneratorType):
            reply.close()


def _data_frames(view: memoryview) -> Iterator[bytes]:
    for start in range(0, len(view), PIECE):
        yield frame(b"D", view[start : start + PIECE])


def _failure_frame(error: BaseException) -> bytes:
    """Returns the frame that reports an exception to the page. The log gets the traceback, unless the exception is `Failed`."""
    names = {kind.__name__ for kind in type(error).__mro__}  # This file cannot import the classes of the client.
    if "Failed" not in names:
        _log(error)
    code = None if names & {"Busy", "Lost"} else getattr(error, "code", None)  # These two describe another Hit.
    if not isinstance(code, int) or not 0 < code < 1 << 32:
        code = BAD_REQUEST if isinstance(error, ValueError) else BAD_SERVER
    try:
        text = str(error)
    except Exception:  # noqa: BLE001 - the page must get an answer
        text = "(its text cannot be printed)"
    if code == BAD_SERVER and "Failed" not in names:
        text = f"{type(error).__name__}: {text}"
    return frame(b"F", code.to_bytes(4, "big") + _encode(text))


def _end_frame(code: int, answered: int, may_have_run: int, reason: str) -> bytes:
    return frame(b"X", struct.pack(">IQQ", code, answered, may_have_run) + _encode(reason))


def _encode(text: str) -> bytes:
    return text[:TEXT_MAX].encode(errors="replace")


def bytes_of(value: Any) -> memoryview | None:
    """Returns all bytes of a buffer, such as an array of numbers, in the order of its items. Returns None for other values."""
    if isinstance(value, bytes):
        return memoryview(value)
    try:
        view = memoryview(value)
    except TypeError:
        return None
    # An array of objects holds only their addresses, and an array of byte strings pads them with zeros.
    if "O" in re.sub(":.*?:", "", view.format) or view.format.endswith("s"):
        return None
    return view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())


def frame(kind: bytes, payload: bytes | memoryview) -> bytes:
    return HEAD.pack(kind, len(payload)) + payload


def program() -> str:
    """Returns the path of the program `zhit`. If the Python package has not installed it, searches the PATH."""
    folders = [sysconfig.get_path("scripts"), sysconfig.get_path("scripts", f"{os.name}_user"), os.environ.get("PATH", os.defpath)]
    path = shutil.which("zhit", path=os.pathsep.join(folders))
    if not path:
        raise FileNotFoundError("cannot find the program zhit: install it, or add its folder to the PATH")
    return path


def ask_all_servers(request: str | bytes) -> bytes:
    """Sends a broadcast to the servers of all hosts, and returns lines such as "alpha/w1: 5 Hits". Use this only in `call`."""
    if thread.is_broadcast:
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
        try:
            sums[me] += int(request)
        except ValueError:
            raise Failed(BAD_REQUEST, "cannot add this request: it is not a whole number") from None
        return f"{sums[me]}, says thread {me}"

    def end(me: int) -> None:
        """Ends a Hit, also if its client has crashed."""
        del sums[me]

    def answer_broadcast(request: bytes) -> Reply:
        """Answers `zhit broadcast`, if the worker has the flag --broadcast-to-server."""
        return f"{len(sums)} Hits"

    serve(begin, answer, end, answer_broadcast)
