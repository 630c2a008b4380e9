"""The process that runs `zhit serve` for as long as a pool has users: `python keeper.py DOOR FD`.

Each user holds a connection to the socket DOOR, and passes its stderr over it. The first one has the connection FD, and sends the plan on
stdin. The keeper answers each user with one line of JSON when the pool is ready or has failed. If it closes the connection instead, the user
tries again. One thread makes all decisions, so no user can join a pool that is ending.

The lock DOOR.lock says which keeper owns the door. A keeper with outdated servers gives up both, and stays for the users that it has."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import selectors
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from zhit import sources
else:  # As a script, it does not import the package, which would delay each start.
    sys.path.append(os.path.dirname(__file__))
    import sources

CHECK_SECONDS = 0.5  # How often the keeper looks whether `zhit serve` has exited, if no event tells it.
ORPHAN_SECONDS = 3  # After the last user has exited without `close`, running calls have this time. No page waits for them.
OUTPUT_SECONDS = 1  # How long the keeper waits for the last output.
GREETING_SECONDS = 5  # A user passes its stderr within this time.
LINE_BYTES = 1 << 16  # Longer lines of output are passed on in pieces.
LAST_LINES = 20  # So many lines of output explain a failed start.
_PR_SET_PDEATHSIG = 1


class Output:
    """Copies the output of the pool to the stderr of one user."""

    def __init__(self) -> None:
        self.last_lines: deque[bytes] = deque(maxlen=LAST_LINES)
        self._target = os.open(os.devnull, os.O_WRONLY)
        reader, self.writer = os.pipe()
        self.thread = threading.Thread(target=self._copy, args=(reader,), daemon=True)

    def send_to(self, file: int) -> None:
        os.dup2(file, self._target, inheritable=False)

    def _copy(self, reader: int) -> None:
        with open(reader, "rb") as lines:
            is_ready = False
            while line := lines.readline(LINE_BYTES):
                if not is_ready and b" INFO ready on " in line:
                    is_ready = True
                    continue
                self.last_lines.append(line)
                with contextlib.suppress(OSError):  # Nobody reads this stderr any more.
                    while line:
                        line = line[os.write(self._target, line) :]


class User:
    """A process that uses the pool."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection = connection
        connection.settimeout(GREETING_SECONDS)
        greeting, self.files, _, _ = socket.recv_fds(connection, 1, 1)  # Its stderr, if it has one.
        if not greeting:
            raise ConnectionError("the user has disconnected")
        self.watched = [connection.fileno()]  # A child can keep the connection open, so the keeper also watches the process.
        pid = struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i")))[0]
        with contextlib.suppress(OSError, AttributeError):  # Linux before 5.3.
            self.watched.append(os.pidfd_open(pid))

    def tell(self, answer: dict[str, Any]) -> None:
        with contextlib.suppress(OSError):
            self.connection.sendall(json.dumps(answer).encode() + b"\n")

    def has_said_goodbye(self) -> bool:
        self.connection.setblocking(False)
        try:
            return bool(self.connection.recv(1))
        except OSError:
            return False

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self.connection.shutdown(socket.SHUT_RDWR)
        self.connection.close()
        for file in self.files + self.watched[1:]:
            os.close(file)


class Keeper:
    """One run of `zhit serve`, and its users."""

    def __init__(self, door: str, lock: int, folder: str, plan: dict[str, Any]) -> None:
        self._door, self._lock, self._folder, self._plan = door, lock, folder, plan
        self._address = os.path.join(folder, plan["socket"])
        self._events, self._output = selectors.DefaultSelector(), Output()
        self._users: list[User] = []  # The oldest one gets the output.
        self._answer: dict[str, Any] | None = None
        self._is_awaited = False  # Whether the last user has called `close`. Its other threads may still have pages.
        self._listener = socket.socket(socket.AF_UNIX)

    def run(self, first: User) -> None:
        try:
            self._add(first)
            self._open_door()
            self._serve = self._start()
        except OSError as error:
            self._close_door()
            first.tell({"output": str(error)})
            return
        while self._users and self._serve.poll() is None:
            for key, _ in self._events.select(CHECK_SECONDS):
                if self._users and self._events.get_map().get(key.fd) is key:
                    key.data()
        self._close_door()
        self._stop()
        if not self._answer:
            self._report_failure()

    def _start(self) -> subprocess.Popen[bytes]:
        with open(self._file("plan"), "w", encoding="ascii") as file:
            json.dump(self._plan, file)
        self._notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._notices.bind(self._file("notify"))
        self._events.register(self._notices, selectors.EVENT_READ, self._on_notice)
        serve = subprocess.Popen(
            [*self._plan["serve"], "--listen", self._address, "--", *self._plan["server"], self._folder],
            env={**os.environ, "NOTIFY_SOCKET": self._file("notify")},
            stdout=self._output.writer,
            stderr=self._output.writer,
            preexec_fn=_end_with_parent(),  # noqa: PLW1509 - no other thread runs yet
        )
        os.close(self._output.writer)
        self._output.thread.start()
        with contextlib.suppress(OSError, AttributeError):
            self._events.register(os.pidfd_open(serve.pid), selectors.EVENT_READ, serve.poll)
        signal.signal(signal.SIGTERM, lambda *_: serve.terminate())
        return serve

    def _stop(self) -> None:
        self._serve.terminate()
        try:
            self._serve.wait(None if self._is_awaited else ORPHAN_SECONDS)
        except subprocess.TimeoutExpired:
            self._serve.terminate()
            self._serve.wait()
        self._output.thread.join(OUTPUT_SECONDS)

    def _on_notice(self) -> None:
        if b"READY=1" in self._notices.recv(LINE_BYTES) and not self._answer:
            with open(self._file("name"), encoding="ascii") as file:
                self._answer = {"address": self._address, "pool": file.readline().strip(), "key": self._plan["key"]}
            for user in self._users:
                user.tell(self._answer)

    def _report_failure(self) -> None:
        """Tells the users why the pool has not started, and keeps the file with the exception until they have read it."""
        output = b"".join(self._output.last_lines).decode(errors="replace").strip()
        for user in self._users:
            user.tell({"failure": self._file("failure"), "output": output or f"zhit serve has exited with {self._serve.returncode}"})
        for user in self._users:
            with contextlib.suppress(OSError):
                user.connection.recv(1)

    def _open_door(self) -> None:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self._door)
        self._listener.bind(self._door)
        self._listener.listen(socket.SOMAXCONN)
        self._events.register(self._listener, selectors.EVENT_READ, self._on_knock)

    def _close_door(self) -> None:
        """Lets the next keeper begin."""
        if self._listener.fileno() >= 0:
            for path in (self._door, self._door + ".lock"):
                with contextlib.suppress(FileNotFoundError):
                    os.unlink(path)
            os.close(self._lock)
            with contextlib.suppress(KeyError):
                self._events.unregister(self._listener)
            self._listener.close()

    def _on_knock(self) -> None:
        try:
            user = User(self._listener.accept()[0])
        except OSError:
            return
        if sources.has_changed(self._file("sources")) or (self._answer and not is_listening(self._address)):
            self._close_door()
            user.close()
        else:
            self._add(user)

    def _add(self, user: User) -> None:
        self._users.append(user)
        for file in user.watched:
            self._events.register(file, selectors.EVENT_READ, lambda: self._remove(user))
        self._direct_output()
        if self._answer:
            user.tell(self._answer)

    def _remove(self, user: User) -> None:
        self._users.remove(user)
        for file in user.watched:
            self._events.unregister(file)
        self._is_awaited = user.has_said_goodbye()
        if self._users:
            self._direct_output()
            user.close()
        else:
            user.connection.detach()  # It ends with this process, so `close` can wait for that.

    def _direct_output(self) -> None:
        if files := [file for user in self._users for file in user.files]:
            self._output.send_to(files[0])

    def _file(self, name: str) -> str:
        return os.path.join(self._folder, name)


def is_listening(address: str) -> bool:
    """Returns whether a process listens on this socket. A connection without a request needs no slot."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        try:
            probe.connect(address)
        except OSError as error:
            return isinstance(error, BlockingIOError)
    return True


def _end_with_parent() -> Callable[[], object] | None:
    """Returns a function after which a child gets SIGTERM if the keeper is killed."""
    try:
        import ctypes

        prctl = ctypes.CDLL(None).prctl
    except (ImportError, OSError, AttributeError):
        return None
    return lambda: prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGTERM))


def _try_lock(path: str, flags: int) -> int | None:
    """Returns a descriptor with the lock, or None if another process has it."""
    try:
        file = os.open(path, flags | os.O_NOFOLLOW, 0o600)
    except FileNotFoundError:
        return None
    with contextlib.suppress(BlockingIOError, FileNotFoundError):
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if os.path.samestat(os.fstat(file), os.stat(path)):  # Otherwise its last owner has removed it.
            return file
    os.close(file)
    return None


def _make_folder(door: str) -> str:
    """Returns a new folder, and removes those of killed keepers. A lock on it also keeps systemd-tmpfiles away."""
    base, key = os.path.split(door)
    for entry in os.scandir(base):
        if entry.name.startswith(key + "-") and (unused := _try_lock(entry.path, os.O_RDONLY)) is not None:
            shutil.rmtree(entry.path, ignore_errors=True)
            os.close(unused)
    folder = tempfile.mkdtemp(prefix=key + "-", dir=base)
    _try_lock(folder, os.O_RDONLY)
    return folder


def main(door: str, first: int) -> None:
    plan = json.loads(sys.stdin.buffer.readline())
    if os.fork():  # The caller neither has to reap the keeper, nor finds it among its children.
        os._exit(0)
    with open(os.devnull, "r+b") as null:
        for file in range(3):
            os.dup2(null.fileno(), file)
    for number in (signal.SIGCHLD, signal.SIGTERM, signal.SIGINT, signal.SIGHUP):  # The caller may have ignored or blocked them.
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    user = User(socket.socket(fileno=first))
    try:
        lock = _try_lock(door + ".lock", os.O_RDWR | os.O_CREAT)
        if lock is None:
            return
        folder = _make_folder(door)
    except OSError as error:
        user.tell({"output": str(error)})
        return
    try:
        Keeper(door, lock, folder, plan).run(user)
    finally:
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
