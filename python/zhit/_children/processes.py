"""Starts a server, connects to it, and ensures that it dies with this process. All three steps are platform-specific."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import struct
import subprocess
import sys
import threading
import weakref

from zhit._launch.plan import FIND_ZHIT, interpreter
from zhit._load import greenlets

_ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
_SERVER = FIND_ZHIT.format("sys.argv[1]") + "; from zhit._children import serving; serving.main()"

# The guard is a separate process, because a call that holds the GIL would block a thread in the server. Its stdin closes when the caller
# exits or execs, unless a fork holds a copy.
_GUARD = """import os, select, sys
while os.getppid() == int(sys.argv[1]) and not select.select([0], [], [], 0.5)[0]: pass
os.killpg(int(sys.argv[2]), 9)"""

_processes: weakref.WeakSet[Process] = weakref.WeakSet()


def _disconnect_greenlets() -> None:
    """Unlike threads, greenlets keep running in a forked child, where they would steal the parent's replies."""
    if greenlets.replace_threads():
        for process in list(_processes):
            for each in process.sockets:
                with contextlib.suppress(OSError):
                    each.close()


# A fork during a start would inherit the pipe that `Popen` waits on for EOF.
_starting = threading.RLock()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_starting.acquire, after_in_parent=_starting.release, after_in_child=_starting.release)
    os.register_at_fork(after_in_child=_disconnect_greenlets)


class Process:
    """`sockets` holds one socket for Hits and one for `ask_all`. Nothing listens, so no other process can connect."""

    def __init__(self, name: str, directory: str, environment: dict[str, str]) -> None:
        options: list[str] = getattr(subprocess, "_args_from_interpreter_flags", list)()
        command = [interpreter(), "-X", f"zhit={name}", *options, "-c", _SERVER, _ROOT]
        self.sockets: list[socket.socket] = []
        with _starting, contextlib.ExitStack() as cleanup, contextlib.ExitStack() as passed:
            theirs = []
            for _ in range(2):
                one, other = socket.socketpair()
                self.sockets.append(cleanup.enter_context(one))
                theirs.append(passed.enter_context(other))
                _prepare(one, other)
            self.popen = _start(command, directory, environment, theirs, cleanup)
            self._cleanup, self._parent = cleanup.pop_all(), os.getpid()
            _processes.add(self)

    def kill(self) -> None:
        """Kills the server and any programs that it started."""
        if self._parent == os.getpid():
            self._cleanup.close()

    def interrupt(self) -> None:
        self.popen.send_signal(signal.SIGTERM if sys.platform == "win32" else signal.SIGINT)

    def describe_end(self, seconds: float) -> str:
        """Waits up to `seconds` for the server to exit, and describes how it ended."""
        try:
            code = self.popen.wait(seconds)
        except subprocess.TimeoutExpired:
            return "has closed its connection"
        if code < 0:
            return f"was killed by {next((each.name for each in signal.Signals if each == -code), f'signal {-code}')}"
        return f"has exited with {code if code < 256 else hex(code)}"


def _reap(popen: subprocess.Popen[bytes]) -> None:
    with popen:
        popen.kill()


if sys.platform == "win32":
    import ctypes

    _kernel = ctypes.WinDLL("kernel32", use_last_error=True)
    _kernel.CreateJobObjectW.restype = ctypes.c_void_p
    _EXTENDED_LIMITS, _KILL_ON_CLOSE, _NO_CRASH_DIALOG = 9, 0x2000, 0x400
    _LIMITS = struct.pack("16xI", _KILL_ON_CLOSE | _NO_CRASH_DIALOG).ljust(144 if sys.maxsize > 1 << 32 else 112, b"\0")

    def _prepare(one: socket.socket, other: socket.socket) -> None:
        """Python builds the pair over TCP, and before 3.12.5 does not check who connected."""
        for near, far in (one, other), (other, one):
            if near.getpeername() != far.getsockname():
                raise ConnectionError("another program connected to the socket that was meant for the server")
            near.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def _checked(result: int | None) -> int:
        if not result:
            raise ctypes.WinError(ctypes.get_last_error())
        return result

    def _start(
        command: list[str], directory: str, environment: dict[str, str], sockets: list[socket.socket], cleanup: contextlib.ExitStack
    ) -> subprocess.Popen[bytes]:
        if (real := getattr(sys, "_base_executable", command[0])) != command[0]:  # A venv's python.exe only launches the real one.
            command, environment = [real, *command[1:]], {**environment, "__PYVENV_LAUNCHER__": command[0]}
        job = ctypes.c_void_p(_checked(_kernel.CreateJobObjectW(None, None)))
        cleanup.callback(_kernel.CloseHandle, job)
        _checked(_kernel.SetInformationJobObject(job, _EXTENDED_LIMITS, _LIMITS, len(_LIMITS)))
        flags = subprocess.CREATE_NEW_PROCESS_GROUP  # Ctrl-C should reach only the caller.
        popen = subprocess.Popen(command, bufsize=0, stdin=subprocess.PIPE, cwd=directory, env=environment, creationflags=flags)
        cleanup.callback(_reap, popen)
        _checked(_kernel.AssignProcessToJobObject(job, ctypes.c_void_p(int(vars(popen)["_handle"]))))
        assert popen.stdin
        with popen.stdin:
            # Windows needs the originals until the server has opened its copies.
            popen.stdin.write(" ".join(cleanup.enter_context(each.dup()).share(popen.pid).hex() for each in sockets).encode())
        return popen

else:

    def _prepare(one: socket.socket, other: socket.socket) -> None:
        """Enlarges the socket buffers, which default to only 8 KiB on macOS."""
        for each in one, other:
            for option in socket.SO_SNDBUF, socket.SO_RCVBUF:
                with contextlib.suppress(OSError):
                    each.setsockopt(socket.SOL_SOCKET, option, 1 << 18)

    def _kill_group(pid: int) -> None:
        with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS raises PermissionError for a zombie.
            os.killpg(pid, signal.SIGKILL)

    def _start(
        command: list[str], directory: str, environment: dict[str, str], sockets: list[socket.socket], cleanup: contextlib.ExitStack
    ) -> subprocess.Popen[bytes]:
        files, null = [each.fileno() for each in sockets], subprocess.DEVNULL
        popen = greenlets.popen(
            [*command, *map(str, files)], stdin=null, cwd=directory, env=environment, pass_fds=files, start_new_session=True
        )
        cleanup.callback(_reap, popen)
        guard = [command[0], "-S" if "PYTHONHOME" in os.environ else "-IS", "-c", _GUARD, str(os.getpid()), str(popen.pid)]
        cleanup.callback(_reap, greenlets.popen(guard, stdin=subprocess.PIPE, stdout=null, stderr=null, cwd="/", start_new_session=True))
        cleanup.callback(_kill_group, popen.pid)
        return popen
