# Preloading: the template forks a copy of itself for each server.

from __future__ import annotations

import contextlib
import functools
import gc
import io
import os
import re
import select
import signal
import socket
import struct
import sys
import threading
import traceback
from collections.abc import Callable, Iterator, Sequence
from operator import methodcaller

from .constants import NO_SIGPIPE, ORDER_BYTES, ORDER_FILES
from .context import _find_memory
from .copy_exit import _Copy, _writable_files
from .descriptors import _close_descriptor, _Descriptor, _Descriptors, _mappings, _refuse_escapes, _revoke_descriptors
from .logs import _log_handlers, _reschedule_rotations
from .memory import _shared
from .process import _status
from .state import _before_first_hit


@contextlib.contextmanager
def forked(control: int) -> Iterator[None]:
    """Turns this process into a template, which forks a copy of itself whenever the worker asks for one on the socket `control`.

    The `with` block runs in each copy, which then exits, so only the template reaches the callers' `finally` blocks. See
    src/worker/server/templates.md for the protocol."""
    gc.collect()  # Otherwise garbage could keep a descriptor open for ever.
    template = _Template(control, _writable_files())
    template.fork_copies()
    copy = _Copy(template)
    try:
        if numpy_random := sys.modules.get("numpy.random"):  # Python's `random` reseeds itself.
            numpy_random.seed()
        _before_first_hit.append(template.follow_logs)  # The copy being replaced may rotate a log while this one starts.
        _find_memory()
        yield
        copy.code = 0
    except SystemExit as error:
        if error.code is None or isinstance(error.code, int):
            copy.code = error.code or 0
        else:
            print(error.code, file=sys.stderr)
    except BaseException as error:  # noqa: BLE001 - it ends the process
        sys.excepthook(type(error), error, error.__traceback__)
    finally:
        copy.exit()


class _Template:
    """Forks a copy for each *order*, a message in which the worker lists the copy's environment variables, descriptors and sandbox.

    An order's first descriptor is the *link*, a socket on which the template and the new copy report to the worker."""

    _LANDLOCK_RESTRICT_SELF, _PR_SET_PDEATHSIG, _PR_SET_PTRACER = 446, 1, 0x5961_6D61

    def __init__(self, control: int, files: Sequence[io.IOBase]) -> None:
        """`files` are flushed before each fork."""
        import ctypes

        try:
            self._control = socket.socket(fileno=control)
        except OSError:
            sys.exit("cannot preload: the descriptor of $ZHIT_TEMPLATE is not a socket; make the wrapper pass it on")
        self._control.setblocking(True)
        self._control.set_inheritable(False)
        libc, self._errno = ctypes.CDLL(None, use_errno=True), ctypes.get_errno
        self._syscall, self._prctl, self._fflush, self._send = libc.syscall, libc.prctl, libc.fflush, libc.send
        self._send.argtypes = [ctypes.c_int, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_int]
        self._getenv = libc.getenv
        self._getenv.restype = ctypes.c_char_p
        self._syscall.argtypes, self._prctl.argtypes = [ctypes.c_long] * 3, [ctypes.c_ulong] * 5
        self._files = files
        _shared.load_atomics()
        self._hooks, self._descriptors = _ForkHooks(), _Descriptors()

    def flush(self) -> None:
        for file in (*_log_handlers(), sys.stdout, sys.stderr, *self._files):
            with contextlib.suppress(Exception):
                file.flush()
        self._fflush(None)

    def follow_logs(self) -> None:
        self._descriptors.follow_logs()
        _reschedule_rotations()

    def fork_copies(self) -> None:
        """Serves the worker's orders. Returns in each new copy; the template itself exits here."""
        _pause_openmp()
        self.flush()
        _name_threads()
        gc.freeze()  # Otherwise a collection in a copy would write to the shared pages and unshare them.
        if not self.follow_orders():
            self.follow_logs()  # An exit handler may log.
            gc.unfreeze()  # Otherwise the exit would skip the destructors of most globals.
            sys.exit()

    def follow_orders(self, is_outdated: Callable[[], bool] = bool) -> bool:
        """Returns True in each copy. Returns False in the template when the worker no longer needs it, or if it `is_outdated` at an order."""
        try:
            self._control.send(b"template", NO_SIGPIPE)
            return self._fork_for_each_order(is_outdated)
        except BaseException:  # noqa: BLE001 - from a signal handler; skip exit handlers, which could remove files that copies still use
            try:
                traceback.print_exc()
            finally:
                os._exit(1)

    def _fork_for_each_order(self, is_outdated: Callable[[], bool]) -> bool:
        room = socket.CMSG_SPACE(ORDER_FILES * struct.calcsize("i"))
        while True:
            try:
                order, rights, _, _ = self._control.recvmsg(ORDER_BYTES, room, socket.MSG_CMSG_CLOEXEC)
            except ConnectionError:
                order = b""
            if not order or is_outdated():
                return False
            files = [file for _, _, data in rights for (file,) in struct.iter_unpack("i", data)]
            self.flush()  # Another thread may have buffered more output, which the copy would duplicate.
            with contextlib.suppress(OSError):
                if not (child := self._hooks.fork(functools.partial(self._become_copy, order, files))):
                    with _starting_copy():
                        self._descriptors.replace_standard(is_final=True)  # A hook may have closed or redirected them.
                    return True
                os.waitpid(child, 0)
            if files:  # Send through libc: after `setdefaulttimeout`, a socket object would make the link non-blocking for the copy too.
                self._send(files[0], b"t", 1, NO_SIGPIPE)
            for file in files:
                _close_descriptor(file)

    def _become_copy(self, order: bytes, files: list[int]) -> None:
        """Runs in the template's child: applies the order, forks again and exits, so that the worker adopts the orphaned grandchild.
        Returns only in that grandchild, which is the copy.

        Landlock confines only the calling thread, so the second fork also drops any threads that native fork hooks started outside the
        sandbox. Those hooks then run again, inside it."""
        with _starting_copy():
            self._control.close()
            entries, granted = os.fsdecode(order).split("\0")[:-1], set(map(_Descriptor.of, files))
            link = files.pop(0)
            try:
                for entry in entries:
                    self._apply(entry, files)
            except FileNotFoundError:
                (events := select.poll()).register(link, select.POLLIN)
                if events.poll(0):  # The worker no longer needs this copy, and has removed its directory.
                    os._exit(1)
                raise
            self._descriptors.replace_standard()  # Last, because the worker still reads errors from the template's output.
            self.follow_logs()
            outside = set(_Descriptor.all().values()) if "sandbox" in entries else None
            if self._hooks.fork_without_hooks():
                os._exit(0)
            os.write(link, b"c")
            if not os.read(link, 1):
                os._exit(1)
            _close_descriptor(link)
            if outside is not None:
                _revoke_descriptors(outside, granted)
                self._unset_sqlite_directory()
            self._check(self._prctl(self._PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0))
            if os.getppid() != int(os.environ["ZHIT_PARENT"]):
                os._exit(1)
            self._prctl(self._PR_SET_PTRACER, os.getppid(), 0, 0, 0)
            os.environ["LISTEN_PID"] = str(os.getpid())

    def _unset_sqlite_directory(self) -> None:
        """Keeps the worker's `SQLITE_TMPDIR` from overriding a `TMPDIR` that this copy sets later. If the template has loaded SQLite, it
        still remembers that path."""
        path = self._getenv(b"SQLITE_TMPDIR") or b""  # A `Pool` hides the worker's value from `os.environ`.
        with contextlib.suppress(OSError):
            if path.startswith(b"/proc/self/fd/") and os.path.samefile(path, "."):
                os.unsetenv("SQLITE_TMPDIR")
                os.environ.pop("SQLITE_TMPDIR", None)

    def _apply(self, entry: str, files: list[int]) -> None:
        name, is_variable, value = entry.partition("=")
        if is_variable:
            if name == "TMPDIR" and (tempfile := sys.modules.get("tempfile")) and tempfile.tempdir == os.environ.get(name):
                vars(tempfile)["tempdir"] = None  # It has cached the template's directory.
            os.environ[name] = value
        elif name.isdecimal():
            self._descriptors.replace(int(name), files.pop(0))
        elif name == "sandbox":
            _refuse_escapes()
            self._check(self._syscall(self._LANDLOCK_RESTRICT_SELF, files[0], 0))
            _close_descriptor(files.pop(0))
            os.chdir(os.environ["HOME"])
        else:
            os.environ[name] = str(files.pop(0))

    def _check(self, result: int) -> None:
        if result:
            raise OSError(self._errno(), os.strerror(self._errno()))


@contextlib.contextmanager
def _starting_copy() -> Iterator[None]:
    """Exits on any exception, so that a half-started copy never unwinds into the template's loop."""
    try:
        yield
    except ConnectionError:  # The worker no longer needs this copy.
        os._exit(1)
    except BaseException as error:  # noqa: BLE001 - it ends the process
        try:
            reason = str(error) if type(error) is RuntimeError else repr(error)
            os.write(2, f"cannot start a copy of the template: {reason}\n".encode(errors="replace"))
        finally:
            os._exit(1)


class _ForkHooks:
    """Edits the hooks of `os.register_at_fork` so that they run once per copy, and the child hooks only inside its sandbox.

    Creating a copy takes two forks, and the sandbox is entered between them. With two plain calls of `os.fork`, every hook would run twice,
    the first time with the template's permissions, environment and descriptors. Two edits prevent that:

    1. `__init__` puts `_run_pending` first among the child hooks, so that `fork` can set up the copy before the program's hooks run.
    2. That setup includes the second fork, for which `fork_without_hooks` empties the hook lists and then restores them.

    The copy then returns from `_run_pending`, still inside the first `os.fork`, and Python goes on to run the remaining child hooks.

    Python has no API for reordering or removing hooks, but CPython keeps them in three ordinary lists. `__init__` finds these by
    registering a hook in each and asking `gc.get_referrers` which lists contain it. If an interpreter hides the lists, the hooks run after
    both forks. Native hooks (`pthread_atfork`) always do, and `_Template._become_copy` keeps that safe."""

    def __init__(self) -> None:
        import ctypes

        python, self._errno = ctypes.PyDLL(None, use_errno=True), ctypes.get_errno
        self._steps = [getattr(python, name, None) for name in ("PyOS_BeforeFork", "fork", "PyOS_AfterFork_Child")]
        self._pending: dict[int, Callable[[], None]] = {}  # By thread, because other threads of the template may fork, too.
        self._has_run = False
        marker, first = lambda: None, self._run_pending
        os.register_at_fork(before=marker, after_in_parent=marker, after_in_child=first)
        gc.unfreeze()  # `gc.get_referrers` would miss the lists if the program has called `gc.freeze()`.
        self._lists = [each for each in gc.get_referrers(marker, first) if type(each) is list]
        for hooks in self._lists:
            hooks.sort(key=lambda hook: hook is not first)

    def fork(self, first: Callable[[], None]) -> int:
        """Like `os.fork`, but the child calls `first` ahead of its hooks."""
        fork = os.fork
        if (gevent := sys.modules.get("gevent.os")) and fork is gevent.fork:
            fork = gevent.fork_gevent  # This starts no event loop, which could miss the child's exit.
        self._pending[threading.get_ident()] = first
        try:
            child = fork()
        finally:
            self._pending.clear()
        if not child and not self._has_run:  # `first` did not finish. Python swallows exceptions in hooks, even from a signal handler.
            os._exit(1)
        return child

    def fork_without_hooks(self) -> int:
        """Forks without running Python's fork hooks. The parent must exit at once, because `PyOS_AfterFork_Parent` is never called.

        This calls the C functions behind `os.fork` directly, because filelock's audit hook refuses a fork that begins within another.
        It falls back to `os.fork` if those functions are unavailable."""
        saved = [hooks.copy() for hooks in self._lists]
        for hooks in self._lists:
            hooks.clear()
        try:
            if not all(self._steps):
                return os.fork()
            _, child, _ = map(methodcaller("__call__"), self._steps)  # No bytecode may run between the steps.
            if child < 0:
                raise OSError(self._errno(), os.strerror(self._errno()))
            return int(child)
        finally:
            for hooks, old in zip(self._lists, saved):
                hooks[:0] = old

    def _run_pending(self) -> None:
        if first := self._pending.pop(threading.get_ident(), None):
            first()
            self._has_run = True


def _pause_openmp() -> None:
    """Stops the threads of every loaded libgomp. They do not survive a fork, so a copy would wait for them forever.

    Wheels bundle libgomp under names such as libgomp-a34b3233.so.1. LLVM's runtime needs no help, because it has its own fork hook."""
    import ctypes

    soft_pause, too_old, maps = 1, [], ""
    with contextlib.suppress(OSError):  # A chroot may lack /proc.
        maps = _mappings()
    for path in sorted(set(re.findall(r" (/.*libgomp[^/\n]*)$", maps, re.MULTILINE))):
        try:
            ctypes.CDLL(path, os.RTLD_NOLOAD).omp_pause_resource_all(soft_pause)
        except (OSError, AttributeError):
            too_old.append(path)
    for path in too_old if _status("Threads") != "1" else ():
        fix = "upgrade it, or set OMP_NUM_THREADS=1"
        print(f"cannot stop the template's OpenMP threads: {path} is too old, so a server may hang; {fix}", file=sys.stderr)


def _name_threads() -> None:
    """Passes Python's thread names to the kernel, where the worker reads them when it warns that the template has threads.

    Before Python 3.14, the kernel would list every thread as "python". It still does in a sandbox, which forbids the renaming."""
    for other in threading.enumerate():
        if other is not threading.main_thread():
            with contextlib.suppress(OSError), open(f"/proc/self/task/{other.native_id}/comm", "wb") as name:
                name.write(other.name.encode("ascii", "replace"))
