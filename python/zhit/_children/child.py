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
from zhit._children.frames import BEGIN, END, OWN_SIGINT, QUIT, READY
from zhit._children.leases import WAKE_SECONDS, Call, Lease
from zhit._children.processes import Process
from zhit._load import greenlets
from zhit.client import _NUMBERS, _PART, _TIMED_OUT, LONG_PIECE, Failed, Lost, Timeout, _frame, _Parser, _without_sigpipe
from zhit.server import CANCELLED

TICK_SECONDS = 0.05  # How often to check for a deadline, a cancellation or the server's exit during a call.
EXIT_SECONDS = 5  # How long a server gets to exit after closing its socket, and an idle server gets to answer.
INTERRUPT_SECONDS = 2  # How long a call may keep running after Ctrl-C.
ASK_SECONDS = 5  # How long `ask_all` waits before it considers a server hung.

_BODY = (_PART, b"D", b"E")


class Gone(Exception):
    """The server is no longer usable. The message completes a sentence that starts with "the server"."""


class _Channel:
    def __init__(self, process: Process, own: socket.socket) -> None:
        self._process, self._socket, self._parser = process, own, _Parser()
        own.settimeout(TICK_SECONDS)

    def exchange(self, data: bytes, flow: Flow | None = None) -> Iterator[tuple[bytes, bytes]]:
        """Sends the data, then yields frames. While waiting, yields an empty frame type on every tick."""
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
                if has_exited:  # No EOF will come, because another process holds a copy of the server's socket.
                    break
                self._process.popen.poll()
                yield b"", b""
            except OSError:
                break
        raise Gone(self._process.describe_end(EXIT_SECONDS))

    def ask(self, data: bytes, is_late: Callable[[], bool]) -> tuple[bytes, bytes]:
        """Returns the type of the answer's last frame, and the answer's body."""
        body = bytearray()
        for kind, payload in self.exchange(data):
            body += payload if kind in _BODY else b""
            if kind not in (b"", _PART, b"D", b"P"):
                return kind, bytes(body)
            if is_late():
                break
        raise Gone("does not answer")

    def send_all(self, frames: Iterator[bytes]) -> None:
        """Runs concurrently with `exchange`, which reports any errors."""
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
    """Only this server's thread may call these methods, except for `broadcast`, `interrupt`, `has_open_hit` and `is_ending_hit`."""

    def __init__(self, process: Process, grace: float, kill_after: float) -> None:
        self.process, self.pid, self._grace, self._kill_after = process, process.popen.pid, grace, kill_after
        self._hits, self._broadcasts = (_Channel(process, each) for each in process.sockets)
        self._broadcasting = threading.Lock()
        self.requests = 0
        self.method = ""  # The method name of the running call.
        self.lease: Lease | None = None
        self.is_ready = self.has_own_sigint = self._must_interrupt = False

    def load(self, plan: bytes, is_needless: Callable[[], bool]) -> bytes:
        """Waits for the import and `setup`. Returns their packed exception, if any."""
        kind, error = self._hits.ask(_frame(b"E", plan), is_needless)
        self.has_own_sigint = kind == OWN_SIGINT
        return error

    def accepts(self, lease: Lease) -> bool:
        """Checks that the server has not died or retired since its last Hit, which would otherwise fail the next one."""
        try:
            return self._stays(_frame(BEGIN, f"{lease.timeout} {lease.label}".encode()), max(self._grace, EXIT_SECONDS))
        except Gone:
            self.process.kill()
            return False

    def _stays(self, frame: bytes, seconds: float) -> bool:
        end = time.monotonic() + seconds
        return self._hits.ask(frame, lambda: time.monotonic() > end)[0] == READY

    def serve(self, lease: Lease, idle: float) -> bool:
        """Runs one Hit's calls. Returns whether the server can take another Hit."""
        call = None
        lease.is_granted = True
        lease.wake()
        try:
            while call := self._next_call(lease, idle):
                if call.flow:
                    self._run_flow(lease, call, call.flow)
                else:
                    self._run(lease, call)
                call = None  # Release the call, which may hold a large reply.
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
                    lease.begun += 1  # Increment before the check, so that a Hit that ends right now counts this call.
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
        greenlets.join(sender, EXIT_SECONDS)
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
                self._must_interrupt = False
                self._grace, self._kill_after = min(self._grace, INTERRUPT_SECONDS), min(self._kill_after, INTERRUPT_SECONDS)
                self.process.interrupt()
            now = time.monotonic()
            if lease.is_stopped:
                call.is_cancelled, deadline, kill_at = True, math.inf, min(kill_at, now + self._kill_after)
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
            # `grace` limits only a call that its caller abandoned before the deadline.
            if now > deadline + self._kill_after or (ended_at < deadline and now > ended_at + self._grace):
                raise Gone("was killed, because it hung")
            # The cancel frame must not land in the middle of the request.
            if call.is_cancelled and has_arrived and not has_cancelled and not is_sending():
                has_cancelled = True
                self._hits.cancel(self.requests)

    def has_open_hit(self) -> bool:
        return bool((lease := self.lease) and not lease.end_reason)

    def is_ending_hit(self) -> bool:
        return bool((lease := self.lease) and lease.end_reason) and self.is_ready and not self.method

    def interrupt(self) -> None:
        """Leaves the signal to `_run`: the server ignores one that precedes its call, and we may not know yet that the call began."""
        self._must_interrupt = True

    def broadcast(self, request: bytes) -> bytes | None:
        """Returns None if the server is still busy with an earlier broadcast."""
        if not self._broadcasting.acquire(timeout=ASK_SECONDS):
            return None
        try:
            return self._broadcasts.ask(_frame(b"E", request), lambda: False)[1].partition(b" ")[2]
        except Gone as gone:
            raise Lost(f"the server (pid {self.pid}) {gone}") from None
        finally:
            self._broadcasting.release()

    def quit(self) -> None:
        """Asks the server to quit, and waits up to `grace` for it to run `teardown` and exit."""
        with contextlib.suppress(OSError):
            _without_sigpipe(self.process.sockets[0].sendall, _frame(QUIT, b""))
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.popen.wait(self._grace if self._grace < threading.TIMEOUT_MAX else None)
