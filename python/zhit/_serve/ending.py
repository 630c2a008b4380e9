"""Shutdown of a server that belongs to a keeper: signal handling, and telling the keeper when `teardown` begins and ends."""

from __future__ import annotations

import signal
from collections.abc import Callable
from typing import Literal, TypeVar

from zhit import server

A = TypeVar("A")
B = TypeVar("B")
R = TypeVar("R")

INTERRUPTED = 130  # The status code of a call interrupted by Ctrl-C, following the shell convention.


class _Sigterm(server._Sigterm):
    """Ignores a repeated SIGTERM. A service manager and `zhit serve` both send one, and the second must not interrupt `teardown`."""

    def __call__(self, *arguments: object) -> None:
        if self._first_at is None:
            super().__call__(*arguments)


class Sigint:
    """Distinguishes Ctrl-C from a `KeyboardInterrupt` that a job raises itself."""

    has_come = False

    @classmethod
    def interrupt(cls) -> None:
        cls.has_come = True
        raise KeyboardInterrupt

    @classmethod
    def may_have_come(cls) -> bool:
        return cls.has_come or signal.getsignal(signal.SIGINT) is signal.default_int_handler

    @staticmethod
    def is_taken_over(before: object) -> bool:
        """Returns whether `setup` has replaced the handler `before` with its own, or ignores SIGINT.

        A handler from the top level of a script doesn't count: it is meant for the caller, and servers get it only by importing the script.
        """
        return signal.getsignal(signal.SIGINT) not in (before, signal.default_int_handler, signal.SIG_DFL, None)


class Ending:
    """The keeper sends SIGINT when Ctrl-C stops its last user. Only a running call is interrupted, so `close` and `teardown` still run."""

    def __init__(self, report: Callable[[Literal["begins", "ends"]], None], report_own_sigint: Callable[[], None]) -> None:
        self._report, self._report_own_sigint = report, report_own_sigint

    def on_set_up(self, sigint_before: object) -> None:
        if Sigint.is_taken_over(sigint_before):
            self._report_own_sigint()

    def handle_signals(self) -> None:
        """Installs the SIGTERM and SIGINT handlers, unless the class has installed its own."""
        _Sigterm.install()
        if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
            signal.signal(signal.SIGINT, self._on_sigint)

    def _on_sigint(self, *_: object) -> None:
        connection = server.thread.connection
        if not server._servers or (connection and connection.is_answering):  # A forked child has no servers.
            Sigint.interrupt()

    def interruptible(self, answer: Callable[[A, B], R]) -> Callable[[A, B], R]:
        def answer_or_fail(session: A, request: B) -> R:
            try:
                return answer(session, request)
            except KeyboardInterrupt:
                if not Sigint.has_come:
                    raise
                raise server.Failed(INTERRUPTED, "the call was interrupted by SIGINT") from None

        return answer_or_fail

    def reported(self, teardown: Callable[[], object]) -> Callable[[], object]:
        def run() -> None:
            self._report("begins")
            try:
                teardown()
            finally:
                self._report("ends")

        return run
