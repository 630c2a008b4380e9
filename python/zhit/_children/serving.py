"""The entry point of a server that runs as a child of the caller's process."""

from __future__ import annotations

import contextlib
import faulthandler
import functools
import io
import itertools
import json
import os
import signal
import socket
import sys
import threading
from collections.abc import Iterator
from typing import Any, NoReturn

from zhit import server
from zhit._children.frames import BEGIN, CUT, END, OWN_SIGINT, QUIT, READY, RETIRED
from zhit._load import loading, nesting, setup_arguments
from zhit._serve import hosting
from zhit._serve.ending import Sigint
from zhit._wire import failures, messages
from zhit._wire.messages import ANY_KEY
from zhit.client import _READ, _Poller

Frames = Iterator[tuple[bytes, bytes]]


class _Connection(server._Connection):
    def __init__(self, own: socket.socket) -> None:
        super().__init__(own)
        own.setblocking(True)
        own.set_inheritable(False)
        server._sockets.add(own)

    def _receive_arrived(self, most: int) -> None:
        while not self._has_ended and len(self._input) < most and _Poller(self.socket).wait(_READ, 0):
            self._receive()

    def is_cancelled(self, most: int = 2 * server.PIECE) -> bool:
        return super().is_cancelled(most) or self._has_ended

    def _recv(self, flags: int = 0) -> bytes:
        return super()._recv()  # Not all Windows sockets support MSG_WAITALL.

    def send(self, kind: bytes, payload: bytes = b"") -> None:
        self.write(server.frame(kind, payload))
        self.flush()


def main() -> None:
    if sys.platform == "win32":
        sockets = [socket.fromshare(bytes.fromhex(word)) for word in sys.stdin.read().split()]
    else:
        sockets = [socket.socket(socket.AF_UNIX, socket.SOCK_STREAM, 0, int(word)) for word in sys.argv[2:]]
    hits, broadcasts = map(_Connection, sockets)
    frames = server.read_frames(hits)
    plan = json.loads(b"".join(server.read_request(b"D", b"", frames)))
    sys.path[:], sys.argv[:] = plan["path"], plan["argv"]
    nesting.note_server(plan["recipe"]["name"])
    _prepare_output(plan["lends_stdout"])
    server._retirement = threading.Event()
    server._large_states.has_one_slot = True

    def report(error: BaseException) -> None:
        hits.send(b"E", messages.joined(failures.pack_error(error, may_pickle=True)))
        sys.exit(1)

    hosting.serve_class(
        lambda: loading.load(plan["recipe"], plan["django"], lambda *_: None),
        lambda: setup_arguments.load(plan["setup_args"]),
        ANY_KEY,
        report,
        serve=functools.partial(_serve, hits, frames, broadcasts),
        preloads="preload" in plan["recipe"],
        before_setup=functools.partial(nesting.allow_private_pools, plan["recipe"]["name"]),
    )


def _prepare_output(lends_stdout: bool) -> None:
    with contextlib.suppress(OSError, ValueError, RuntimeError):  # A GUI program may have no stderr.
        if not lends_stdout:
            os.dup2(2, 1)
            sys.stdout = sys.stderr
        elif isinstance(sys.stdout, io.TextIOWrapper):
            sys.stdout.reconfigure(line_buffering=True)
        faulthandler.enable()


def _serve(hits: _Connection, frames: Frames, broadcasts: _Connection, *functions: Any, **named: Any) -> NoReturn:
    """`functions` and `named` are the same as the arguments of `zhit.serve`."""
    library = server._Library(*functions, **named)

    def interrupt_call(*_: object) -> None:
        if hits.is_answering:
            Sigint.interrupt()

    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, interrupt_call)
    server.thread.owner = os.getpid()
    sigint_before = signal.getsignal(signal.SIGINT)
    if library.setup:
        library.setup()
    server._frost.begin()
    broadcaster = server._Hit(library, library.open)
    threading.Thread(target=_answer_broadcasts, args=(broadcasts, broadcaster), name="broadcast", daemon=True).start()
    hits.send(OWN_SIGINT if Sigint.is_taken_over(sigint_before) else READY)
    try:
        with contextlib.suppress(KeyboardInterrupt, ConnectionError):
            _serve_hits(hits, frames, server._Hit(library, library.open))
    finally:
        server._frost.end()
    if library.teardown:
        server._call_and_log(library.teardown)
    del broadcaster.library, broadcaster.open  # Otherwise its thread keeps the program's globals alive, and their files are not flushed.
    sys.exit()


def _answer_broadcasts(connection: _Connection, hit: server._Hit) -> None:
    server.thread.is_broadcast, server.thread.owner = True, os.getpid()
    hit.serve(connection)


def _answer(connection: _Connection, hit: server._Hit, kind: bytes, payload: bytes, frames: Frames) -> None:
    request = server.read_request(kind, payload, itertools.takewhile(lambda frame: frame[0] != CUT, frames))
    try:
        reply = server.reply_to(hit.answer, iter((payload,)) if kind == b"E" else connection.in_turn(request))
        for frame in [reply] if isinstance(reply, bytes) else reply:
            connection.write(frame)
    except server.Disconnected:
        connection.send(b"F", server.CANCELLED.to_bytes(4, "big") + b"the stream was cut")
    with contextlib.suppress(server.Disconnected):
        for _ in connection.in_turn(request):  # Discard the rest of an invalid request or a stream.
            pass


def _serve_hits(connection: _Connection, frames: Frames, hit: server._Hit) -> None:
    server.thread.connection = connection
    run, timeout = server._contexts.new_runner(), ""
    try:
        for kind, payload in frames:
            if kind == QUIT:
                return
            if kind in (BEGIN, END):
                run(hit.end)
                run = server._contexts.new_runner()
                timeout, _, connection.label = payload.decode().partition(" ")
                # Retire only after a request, because `setup` may retire every server.
                connection.send(RETIRED if connection.request and hosting.has_retired() else READY)
            elif kind in b"DE":
                if not hit.states:
                    server._frost.begin_hit(float(timeout or "inf"))
                connection.begin_request()
                run(_answer, connection, hit, kind, payload, frames)
                connection.is_answering = False
                connection.flush()
    finally:
        connection.is_answering = False
        server._exit_if_child(sys.exc_info()[1])
        run(hit.end)
