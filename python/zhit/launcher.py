"""The caller's side of a pool that runs by itself: it joins the pool, or starts it. keeper.py has the other side."""

from __future__ import annotations

import contextlib
import json
import os
import re
import socket
import sys
import threading
import time
import weakref
from typing import Any

from zhit.classes import name_of
from zhit.client import Busy, Duration, _milliseconds

START_SECONDS = 600  # The servers must import the class and run `setup` within this time.
JOIN_SECONDS = 60  # How long a process tries to reach or become the keeper of its pool.
END_SECONDS = 15  # How long `close` waits for the end of the pool. Open pages have ten seconds to finish.
RETRY_SECONDS = 0.01  # The pause while another process starts or ends the keeper.
ANSWER_BYTES = 1 << 24  # The longest answer of a keeper.


class Launcher:
    """Makes this process a user of the pool with these arguments, from the first `address()` until `close()` or its exit."""

    def __init__(
        self,
        target: type | str,
        processes: int | None = None,
        slots: int | None = None,
        wait: Duration | None = None,
        timeout: Duration | None = None,
        max_hits: int | None = None,
        max_memory: int | str | None = None,
    ) -> None:
        self._reset()
        self._target = target if isinstance(target, str) else name_of(target)
        self._flags = _flags(1 if processes is None else processes, slots, wait, timeout, max_hits, max_memory)
        _launchers.add(self)

    def __del__(self) -> None:
        """A view may create a `Pool` for each page. One of their connections keeps the pool, and the others must not pile up."""
        if self._keeper and self._pid == os.getpid() and _abandoned.setdefault(self._address, self._keeper) is not self._keeper:
            self._leave()

    def _reset(self) -> None:
        self._lock, self._pid = threading.RLock(), os.getpid()
        self._keeper: socket.socket | None = None
        self._address = self._pool = self.key = ""
        self._is_checked = False

    def running_address(self) -> str | None:
        """Returns the path of the pool's socket at once, or None if `address` has work to do."""
        return self._address if self._is_checked and self._pid == os.getpid() else None

    def address(self) -> str:
        """Returns the path of the pool's socket. If necessary, starts the pool and waits until it works, or raises the reason."""
        if address := self.running_address():
            return address
        _refuse_in_server(self._target)
        self._notice_fork()
        with self._lock:
            from zhit.keeper import is_listening

            if not (self._address and is_listening(self._address)):
                self._leave()
                try:
                    self._join()
                except BaseException:
                    self._leave()
                    raise
            self._is_checked = True
            return self._address

    def start(self) -> None:
        """Like `address`, but does nothing in a server, which imports the module that starts the pool."""
        if not _is_in_server():
            self.on_unreachable()
            self.address()

    def pool_name(self) -> str:
        """Returns the name of the pool for `zhit broadcast`. Starts the pool if necessary."""
        self.on_unreachable()
        self.address()
        return self._pool

    def on_unreachable(self) -> None:
        """Makes the next `address()` check the pool, and start it again if it has died."""
        self._is_checked = False

    def close(self) -> None:
        """Gives up the pool. If it has no other user, waits until it has ended, except after Ctrl-C."""
        self._notice_fork()
        with self._lock:
            try:
                if self._keeper and not isinstance(sys.exc_info()[1], KeyboardInterrupt):
                    self._is_checked = False
                    with contextlib.suppress(OSError):
                        self._keeper.settimeout(END_SECONDS)
                        self._keeper.send(b".", socket.MSG_NOSIGNAL)
                        self._keeper.recv(1)
            finally:
                self._leave()

    def _leave(self) -> None:
        keeper, self._keeper, self._address, self._is_checked = self._keeper, None, "", False
        if keeper:
            _held.discard(keeper)
            with contextlib.suppress(OSError):
                keeper.shutdown(socket.SHUT_RDWR)  # A child may have a copy.
            with contextlib.suppress(OSError):
                keeper.close()

    def _notice_fork(self) -> None:
        """Makes a child forget the connection of its parent. It becomes a user when it needs the pool."""
        if self._pid != os.getpid():
            if self._keeper:
                _held.discard(self._keeper)
                with contextlib.suppress(OSError):
                    self._keeper.close()
            self._reset()

    def _join(self) -> None:
        from zhit import plan

        door, details = plan.make(self._target, self._flags)
        end = time.monotonic() + JOIN_SECONDS
        while not (answer := self._knock(door) or self._start_keeper(door, details)):
            if time.monotonic() > end:
                raise Busy(f"cannot join the pool of {self._target}: {door} does not answer within {JOIN_SECONDS} s (JOIN_SECONDS)")
            time.sleep(RETRY_SECONDS)
        if "address" not in answer:
            from zhit import pickles
            from zhit.errors import read_failure

            error = read_failure(answer["failure"], lambda parts: pickles.load(parts, self._target)) if "failure" in answer else None
            raise error or RuntimeError(f"cannot start the pool of {self._target}:\n{answer['output']}")
        self._address, self._pool, self.key = answer["address"], answer["pool"], answer["key"]

    def _knock(self, door: str) -> dict[str, str] | None:
        """Returns the answer of the keeper that runs, or None if there is none that takes users."""
        keeper = self._hold(socket.socket(socket.AF_UNIX))
        try:
            keeper.connect(door)
            _greet(keeper)
        except (FileNotFoundError, ConnectionError):
            return None
        return self._read_answer(keeper)

    def _start_keeper(self, door: str, details: dict[str, Any]) -> dict[str, str] | None:
        """Returns the answer of a new keeper, or None if another one was faster."""
        import subprocess

        from zhit import keeper, plan

        ours, theirs = _socket_pair()
        with theirs:
            _greet(self._hold(ours))
            isolation = ["-S"] if "PYTHONHOME" in os.environ else ["-I", "-S"]
            done = subprocess.run(
                [plan.interpreter(), *isolation, "-B", keeper.__file__, door, str(theirs.fileno())],
                input=json.dumps(details).encode() + b"\n",
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                env=plan.environment(),
                pass_fds=[theirs.fileno()],
                start_new_session=True,  # Ctrl-C is for the caller, which may catch it.
                check=False,
            )
            if done.returncode:
                return {"output": done.stderr.decode(errors="replace") or f"{done.args[0]} has exited with {done.returncode}"}
        return self._read_answer(ours)

    def _hold(self, keeper: socket.socket) -> socket.socket:
        self._leave()
        self._keeper = keeper
        _held.add(keeper)
        keeper.settimeout(START_SECONDS)
        return keeper

    def _read_answer(self, keeper: socket.socket) -> dict[str, str] | None:
        try:
            with keeper.makefile("rb") as file:
                line = file.readline(ANSWER_BYTES)
        except ConnectionError:
            return None
        except socket.timeout:
            raise Busy(f"cannot start the pool of {self._target}: its import or setup exceeds {START_SECONDS} s (START_SECONDS)") from None
        return dict(json.loads(line)) if line.endswith(b"\n") else None


def _greet(keeper: socket.socket) -> None:
    """Passes the stderr of this process to the keeper."""
    import array

    files = array.array("i", [2] if _has_stderr() else [])
    keeper.sendmsg([b"."], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, files)], socket.MSG_NOSIGNAL)


def _has_stderr() -> bool:
    """Returns false if a daemon has closed it. Then the descriptor 2 may be any other file."""
    try:
        return os.get_inheritable(2)
    except OSError:
        return False


def _socket_pair() -> tuple[socket.socket, socket.socket]:
    """The second socket is for the keeper, so its descriptor must not be 0, 1 or 2."""
    import fcntl

    ours, theirs = socket.socketpair()
    with theirs:
        return ours, socket.socket(fileno=fcntl.fcntl(theirs, fcntl.F_DUPFD_CLOEXEC, 3))


def _is_in_server() -> bool:
    return "ZHIT_PROCESS" in os.environ and "ZHIT_POOL" in os.environ


def _refuse_in_server(target: str) -> None:
    if _is_in_server():
        from zhit.script import stop_loading

        stop_loading()
        raise RuntimeError(
            f"cannot start the pool of {target} inside a server: each server would start more servers; use the pool only in functions or "
            "below `if __name__ == '__main__':`, and not during an import. A server can use other pools with address= or in_process=True"
        )
    if sys.platform != "linux":
        raise OSError(f"cannot start the pool of {target}: zhit runs only on Linux; pass address= or in_process=True")


def _flags(
    processes: int, slots: int | None, wait: Duration | None, timeout: Duration | None, max_hits: int | None, max_memory: int | str | None
) -> list[str]:
    """Returns the flags of `zhit serve`."""
    flags = []
    for name, count in (("processes", processes), ("slots", slots), ("max_hits", max_hits)):
        if count is not None:
            flags.append(f"--{name.replace('_', '-')}={_count(name, count, 'a whole number')}")
    if slots is not None and slots < processes:
        raise ValueError(f"cannot use slots={slots} with processes={processes}: each process needs a slot; leave out slots")
    for name, duration in (("wait", wait), ("timeout", timeout)):
        if isinstance(duration, str) and not re.fullmatch(r"0|(\d[\d.]* ?[a-zA-Zµ]+ ?)+", duration):
            raise ValueError(f"cannot use {name}={duration!r}: write a number of seconds, a timedelta, or text like '250ms'")
        if duration is not None:
            flags.append(f"--{name}={duration}" if isinstance(duration, str) else f"--{name}={_milliseconds(name, duration)}ms")
    if isinstance(max_memory, str):
        if not re.fullmatch(r"\d[\d.]* ?[a-zA-Z]{0,3}", max_memory):
            raise ValueError(f"cannot use max_memory={max_memory!r}: write a number of bytes, or text like '500MiB'")
        flags.append(f"--max-memory={max_memory}")
    elif max_memory is not None:
        flags.append(f"--max-memory={_count('max_memory', max_memory, 'a whole number of bytes')}")
    return flags


def _count(name: str, value: object, kind: str) -> int:
    problem = f"cannot use {name}={value!r}: write {kind} that is at least 1"
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(problem)
    if value < 1:
        raise ValueError(problem)
    return value


_launchers: weakref.WeakSet[Launcher] = weakref.WeakSet()
_held: set[socket.socket] = set()  # All connections of this process to keepers.
_abandoned: dict[str, socket.socket] = {}  # For each address, the connection of a Launcher that was deleted without `close`.


def _after_fork() -> None:
    for launcher in list(_launchers):
        launcher._notice_fork()
    _abandoned.clear()
    while _held:
        with contextlib.suppress(OSError):
            _held.pop().close()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=_after_fork)
