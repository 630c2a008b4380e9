"""Talks to one server, and enforces the deadlines of its calls."""

from __future__ import annotations

import contextlib
import math
import queue
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator

from zhit._children.flows import Flow
from zhit._children.frames import BEGIN, END, QUIT, READY
from zhit._children.leases import WAKE_SECONDS, Call, Lease
from zhit._children.processes import Process
from zhit.client import _NUMBERS, _PART, _TIMED_OUT, LONG_PIECE, Failed, Lost, Timeout, _frame, _Parser, _without_sigpipe
from zhit.server import CANCELLED

TICK_SECONDS = 0.05  # During a call, the thread looks this often for a deadline, a cancellation and the server's exit.
EXIT_SECONDS = 5  # A server that has closed its socket gets this time to exit. One without a page also gets it to answer.
KILL_SECONDS = 0.5  # A call may go on for so long after its deadline or a stop, as with `zhit serve`.
INTERRUPT_SECONDS = 2  # The same after Ctrl-C.
ASK_SECONDS = 5  # After this time, `ask_all` counts a server as hung.

_BODY = (_PART, b"D", b"E")


class Gone(Exception):
    """The server cannot be used anymore. The text continues the words "the server"."""


class _Channel:
    def __init__(self, process: Process, own: socket.socket) -> None:
        self._process, self._socket, self._parser = process, own, _Parser()
        own.settimeout(TICK_SECONDS)

    def exchange(self, data: bytes, flow: Flow | None = None) -> Iterator[tuple[bytes, bytes]]:
        """Sends the data, and then yields frames. In each pause, it yields an empty type."""
        unsent, events = memoryview(data), self._parser.events
        while True:
            while events:
                kind, payload = events.popleft()
                yield kind, bytes(payload)
            while flow and not flow.has_room(TICK_SECONDS):
                yield b"", b""
            has_exited = self._process.popen.returncode is not None
            try:
                if unsent:
                    unsent = unsent[_without_sigpipe(self._socket.send, unsent[:LONG_PIECE]) :]
                elif received := self._socket.recv(LONG_PIECE):
                    self._parser.feed(received)
                else:
                    break
            except socket.timeout:
                if has_exited:  # Another process has a copy of the server's socket.
                    break
                self._process.popen.poll()
                yield b"", b""
            except OSError:
                break
        raise Gone(self._process.describe_end(EXIT_SECONDS))

    def ask(self, data: bytes, is_late: Callable[[], bool]) -> tuple[bytes, bytes]:
        """Returns the type of the last frame of the answer, and the body."""
        body = bytearray()
        for kind, payload in self.exchange(data):
            body += payload if kind in _BODY else b""
            if kind not in (b"", _PART, b"D", b"P"):
                return kind, bytes(body)
            if is_late():
                break
        raise Gone("does not answer")

    def send_all(self, frames: Iterator[bytes]) -> None:
        """Runs beside `exchange`, which reports the errors."""
        with contextlib.suppress(OSError):
            for frame in frames:
                unsent = memoryview(frame)
                while unsent:
                    with contextlib.suppress(socket.timeout):
                        unsent = unsent[_without_sigpipe(self._socket.send, unsent) :]

    def cancel(self, number: int) -> None:
        with contextlib.suppress(OSError):
            _without_sigpipe(self._socket.sendall, _frame(b"C", number.to_bytes(8, "big")))


class Child:
    """Only the thread of this server calls the methods, except for `broadcast`, `interrupt` and the two questions."""

    def __init__(self, process: Process, grace: float) -> None:
        self.process, self.pid, self._grace = process, process.popen.pid, grace
        self._hits, self._broadcasts = (_Channel(process, each) for each in process.sockets)
        self._broadcasting = threading.Lock()
        self.requests = 0
        self.method = ""  # Of the running call.
        self.lease: Lease | None = None
        self.is_ready = self._must_interrupt = False

    def load(self, plan: bytes, is_needless: Callable[[], bool]) -> bytes:
        """Waits for the import and `setup`. Returns their packed exception, if any."""
        return self._hits.ask(_frame(b"E", plan), is_needless)[1]

    def accepts(self, lease: Lease) -> bool:
        """A server that has died or retired since its last page must not cost the next one."""
        try:
            return self._stays(_frame(BEGIN, lease.label.encode()), max(self._grace, EXIT_SECONDS))
        except Gone:
            self.process.kill()
            return False

    def _stays(self, frame: bytes, seconds: float) -> bool:
        end = time.monotonic() + seconds
        return self._hits.ask(frame, lambda: time.monotonic() > end)[0] == READY

    def serve(self, lease: Lease, idle: float) -> bool:
        """Runs the calls of a page. Returns whether the server takes another page."""
        call = None
        lease.is_granted = True
        lease.wake()
        try:
            while call := self._next_call(lease, idle):
                if call.flow:
                    self._run_flow(lease, call, call.flow)
                else:
                    self._run(lease, call)
                call = None  # It may have a large reply.
            return self._stays(_frame(END, b""), lease.timeout + self._grace)
        except Gone as gone:
            lease.end(f"the server (pid {self.pid}) {gone}{self._during()}")
            if call:
                call.wake()
            self.process.kill()
            return False

    def _during(self) -> str:
        return f" in {self.method}" if self.method else ""

    def _next_call(self, lease: Lease, idle: float) -> Call | None:
        end = time.monotonic() + idle
        while (left := end - time.monotonic()) > 0:
            with contextlib.suppress(queue.Empty):
                call = lease.calls.get(timeout=min(left, WAKE_SECONDS))
                if call:
                    lease.begun += 1  # Before the check, so that a page that ends now counts this call.
                return None if lease.end_reason else call
            if self.process.popen.poll() is not None:
                raise Gone(self.process.describe_end(0))
        lease.end(f"the caller made no call for {idle:g} s (idle)")
        return None

    def _run_flow(self, lease: Lease, call: Call, flow: Flow) -> None:
        sender = threading.Thread(target=self._hits.send_all, args=(flow.frames(),), name="zhit stream", daemon=True)
        sender.start()
        try:
            self._run(lease, call, sender.is_alive)
        finally:
            flow.end()
        sender.join(EXIT_SECONDS)
        if sender.is_alive():
            raise Gone("does not read the rest of a stream")

    def _run(self, lease: Lease, call: Call, is_sending: Callable[[], bool] = lambda: False) -> None:
        self.requests += 1
        deadline, ended_at, kill_at = time.monotonic() + lease.timeout, math.inf, math.inf
        has_arrived = has_cancelled = False
        for kind, payload in self._hits.exchange(call.frames, call.flow):
            has_arrived |= bool(kind)
            if kind in _BODY and not call.is_done:
                (call.flow or call.reply).feed(payload)
            if kind in (b"E", b"F"):
                lease.answered, self.method = lease.begun, ""
                if call.flow and lease.end_reason:  # The flow may have dropped pieces.
                    call.finish(Lost(lease.end_reason, lease.begun - 1, lease.begun))
                call.finish(Failed(int.from_bytes(payload[:4], "big"), payload[4:].decode()) if kind == b"F" else None)
                return
            if kind == b"M":
                self.method = payload.decode(errors="replace")
            elif kind == b"P":
                done, total = _NUMBERS[kind].unpack_from(payload)
                call.reports.append((done, total, payload[_NUMBERS[kind].size :].decode()))
                call.wake()
            if self._must_interrupt and self.method:
                self._must_interrupt, self._grace = False, min(self._grace, INTERRUPT_SECONDS)
                self.process.interrupt()
            now = time.monotonic()
            if lease.is_stopped:
                call.is_cancelled, deadline, kill_at = True, math.inf, min(kill_at, now + KILL_SECONDS)
            if now > kill_at:
                self.process.kill()
                call.finish(Failed(CANCELLED, f"the server (pid {self.pid}) was killed, because its job was stopped{self._during()}"))
                raise Gone("was killed, because its job was stopped")
            if now > deadline and not call.is_done:
                lease.answered = lease.begun
                call.finish(Timeout(_TIMED_OUT, f"the call took longer than {lease.timeout:g} s (timeout){self._during()}"))
            if call.is_done or lease.end_reason:
                call.is_cancelled, ended_at = True, min(ended_at, now)
                if call.flow:
                    call.flow.end()
            if now > min(ended_at + self._grace, deadline + KILL_SECONDS):
                raise Gone("was killed, because it hung")
            if call.is_cancelled and has_arrived and not has_cancelled and not is_sending():  # It must not land inside of the request.
                has_cancelled = True
                self._hits.cancel(self.requests)

    def has_open_hit(self) -> bool:
        return bool((lease := self.lease) and not lease.end_reason)

    def is_ending_hit(self) -> bool:
        return bool((lease := self.lease) and lease.end_reason) and self.is_ready and not self.method

    def interrupt(self) -> None:
        """The server ignores a signal before its call, and this process may not know yet that the call has begun. So `_run` sends it."""
        self._must_interrupt = True

    def broadcast(self, request: bytes) -> bytes | None:
        """Returns None if the server still works on an earlier broadcast."""
        if not self._broadcasting.acquire(timeout=ASK_SECONDS):
            return None
        try:
            return self._broadcasts.ask(_frame(b"E", request), lambda: False)[1].partition(b" ")[2]
        except Gone as gone:
            raise Lost(f"the server (pid {self.pid}) {gone}") from None
        finally:
            self._broadcasting.release()

    def quit(self) -> None:
        """Waits for `teardown` and the exit, at most for the time of `grace`."""
        with contextlib.suppress(OSError):
            _without_sigpipe(self.process.sockets[0].sendall, _frame(QUIT, b""))
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.popen.wait(self._grace if self._grace < threading.TIMEOUT_MAX else None)
