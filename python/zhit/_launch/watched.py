"""Hit connections to a keeper-run pool, which detect when its `zhit serve` process is suspended."""

from __future__ import annotations

import contextlib
import os
import socket
import sys
import threading
import time
import weakref
from typing import TYPE_CHECKING, Any

from zhit._caller import serve_flags
from zhit._caller.links import AsyncHitLink, HitLink
from zhit._caller.places import Options
from zhit._launch import exits
from zhit._launch.membership import Membership
from zhit.client import Lost, _Connection, _frame, _without_sigpipe

STOP_OPTION = b"stop="
STOP_SECONDS = 10  # How long to wait for the listener to answer a stop request.

if TYPE_CHECKING:
    from zhit._keeper.protocol import Serves

OpenHits = dict[int, tuple[int, "weakref.ref[_Watched]"]]  # Maps a link's id to its Hit's thread and the link.


class _Watched(_Connection):
    """zhit enforces a Hit's time limits and extends them for a debugger, so the caller only gives up on its own if zhit is suspended."""

    _silence = (0, 0.0)  # A request's number, and when it started waiting.

    def __init__(self, serves: Serves, options: Options) -> None:
        self._serves, self._options, self.pool_key = serves, options, serves["key"]
        super().__init__(serves["address"], options.text)

    def begin(self, hits: OpenHits, membership: Membership | None) -> None:
        self._hits, self._membership = hits, membership
        hits[id(self)] = (threading.get_ident(), weakref.ref(self))
        if membership:
            membership.has_interrupted_hit = False

    def _end_hit(self) -> None:
        """Records a Ctrl-C now. A program may catch it and exit normally, as click does, hiding why the call was abandoned."""
        self._hits.pop(id(self), None)
        if self._membership and sys.exc_info()[1] is not None and exits.is_interrupted():
            self._membership.has_interrupted_hit = True

    def abandon(self) -> None:
        """Ends the Hit as if this process had exited. A daemon thread that is still using it blocks instead of printing an error."""
        with contextlib.suppress(OSError):
            if (file := self.socket.fileno()) >= 0:
                silent, other = socket.socketpair()
                other.detach()
                with silent:
                    silent.setblocking(True)  # This overrides `setdefaulttimeout`.
                    os.dup2(silent.fileno(), file, inheritable=False)

    def _on_silence(self) -> None:
        if self._silence[0] != self.asked:
            self._silence = (self.asked, time.monotonic())
        names = ("wait", "timeout") if self.asked == 1 else ("timeout",)
        limits: dict[str, Any] = {**self._serves, **self._options.named}
        limit = sum(serve_flags.seconds(name, limits[name]) for name in names)
        if time.monotonic() > self._silence[1] + limit and _is_stopped(pid := self._serves["pid"]):
            self.over = Lost(f"zhit serve (pid {pid}) is stopped, and has not answered for {limit:g} s", self.asked - 1, self.asked)
            raise self.over


class WatchedLink(_Watched, HitLink):
    def expect_end(self) -> None:
        self._is_ending = True

    def stop(self) -> bool:
        """Uses a second connection, because this one accepts no more frames after `expect_end`. See src/sockets/stops.rs."""
        try:
            with self._lock:
                if not self._is_open:
                    return True
                if not self.socket.getsockname():
                    self.socket.bind(b"\0zhit-stop-" + os.urandom(16).hex().encode())
            with socket.socket(socket.AF_UNIX) as other:
                other.settimeout(STOP_SECONDS)
                other.connect(self._serves["address"])
                _without_sigpipe(other.sendall, _frame(b"H", STOP_OPTION))
                is_refused = other.recv(1)
        except OSError as error:
            raise RuntimeError(f"cannot stop the job: cannot tell zhit serve (pid {self._serves['pid']}): {error}") from error
        if is_refused:
            raise RuntimeError(f"cannot stop the job: zhit serve (pid {self._serves['pid']}) refused the request; call stop_job again")
        return True

    def close(self) -> None:
        self._end_hit()
        super().close()


class AsyncWatchedLink(_Watched, AsyncHitLink):
    async def close(self) -> None:
        self._end_hit()
        await super().close()


def _is_stopped(pid: int) -> bool:
    try:
        with open(os.path.join("/proc", str(pid), "stat"), "rb") as file:
            return file.read().rpartition(b")")[2].split()[0] in (b"T", b"t")
    except OSError:
        return False
