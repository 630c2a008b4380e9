"""Explains errors that the sandbox may have caused by adding a note with the fix, usually a `zhit.Sandbox` argument."""

from __future__ import annotations

import contextlib
import errno
import os
import socket
import subprocess
import time
import traceback
from collections.abc import Iterable, Mapping
from typing import Any

from zhit._wire.exception_parts import dict_of
from zhit._wire.failures import notes_of

CAUSES = 20  # How far to follow an exception's chain of causes.

_START = "zhit: this server runs in a sandbox"
_RESOLVER = "/etc/resolv.conf"
_SHARED_MEMORY = "/dev/shm"
_OF_SHARED_MEMORY = ("multiprocessing.synchronize", "multiprocessing.shared_memory", "multiprocessing.heap", "loky.backend.synchronize")
_NETWORK = "To allow IPv4 and IPv6, pass zhit.Sandbox(network=True)"
_GROUPS = "It refuses new process groups and sessions, as with os.setpgrp or start_new_session; no argument allows them"
_CHMOD = "Modes, owners and times cannot change. To let such calls report success, pass zhit.Sandbox(ignore_chmod=True)"
_TEMPLATE = (
    "This path is in the template's private directory, which its copies can only read, so it was remembered during preload. "
    "Look up the temporary, home or working directory in setup or in the method instead"
)


class Process:
    is_sandboxed = False
    allowed: Mapping[str, Any] = {"read": [], "write": [], "network": False, "ignore_chmod": False, "user_home": ""}
    files: dict[str, tuple[int, int] | None] = {}  # noqa: RUF012  # The file that the kernel's rule is bound to, per allowed path.
    home = ""
    template_home: str | None = None  # Set in a copy of a template.
    started = 0.0


def remember(allowed: Mapping[str, Any]) -> None:
    """Call this when a sandboxed server starts."""
    Process.allowed, Process.home, Process.started = allowed, os.getcwd(), time.time()
    Process.files = {path: _identity(path) for path in (*Process.allowed["read"], *Process.allowed["write"])}


def on_copy() -> None:
    """Call this in a new copy of a template, once it has entered its own private directory."""
    Process.template_home = Process.home
    Process.home = os.getcwd()


def explain(error: BaseException, loaded: str | None = None) -> None:
    """Adds advice to `error` as notes. If the top level of a script or module raised the error, `loaded` is its name."""
    if not Process.is_sandboxed or any(str(note).startswith(_START) for note in notes_of(error)):
        return
    advice, cause = None, error
    for _ in range(CAUSES):  # Libraries often wrap the original error.
        with contextlib.suppress(OSError, ValueError):  # The path may be invalid.
            advice = _advice(cause) or advice
        if (deeper := cause.__cause__ or cause.__context__) is None:
            break
        cause = deeper
    notes = [f"{_START}. {advice}"] if advice else []
    if loaded:
        notes.append(
            f"{_START}, and runs the top level of {loaded} without your files, variables, arguments and network. Move the class into a "
            "separate module, or allow what it needs with zhit.Sandbox(read=[...], write=[...], env=[...], network=True)"
        )
    if notes:
        dict_of(error)["__notes__"] = [*notes_of(error), *notes]


def _advice(error: BaseException) -> str | None:
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    module = str(frames[-1].f_globals.get("__name__")) if frames else ""
    path = os.fsdecode(error.filename) if isinstance(error, OSError) and isinstance(error.filename, (str, bytes, os.PathLike)) else None
    if isinstance(error, socket.gaierror):
        return _for_resolver()
    if isinstance(error, PermissionError) and module == "socket":
        return _for_socket(frames[-1].f_locals.get("family"))
    if isinstance(error, PermissionError):
        return _for_refusal(error, path, module)
    if type(error) is subprocess.SubprocessError and frames and frames[-1].f_locals.get("preexec_fn"):
        return _GROUPS
    if isinstance(error, FileNotFoundError) and path:
        # subprocess looks up a name without a slash in PATH, not in the working directory.
        return None if module == "subprocess" and os.sep not in path else _for_missing(path)
    if type(error) is OSError and error.errno is None:  # This is how Pillow reports a font that it cannot open.
        return "If the library needs a file of yours, such as a font, add it to zhit.Sandbox(read=[...])"
    if isinstance(error, ImportError):
        return "If the module or a library that it needs is outside Python's installed packages, add it to zhit.Sandbox(read=[...])"
    if isinstance(error, KeyError) and module == "os" and isinstance(name := next(iter(error.args), None), (str, bytes)):
        return f"To pass this variable on, use zhit.Sandbox(env=[{os.fsdecode(name)!r}])"
    return None


def _for_resolver() -> str | None:
    if not Process.allowed["network"]:
        return _NETWORK
    return _replaced(_RESOLVER) if os.access(_RESOLVER, os.R_OK) and not _can_read(_RESOLVER) else None


def _for_socket(family: object) -> str | None:
    if family in (socket.AF_INET, socket.AF_INET6):
        return None if Process.allowed["network"] else _NETWORK
    if family == socket.AF_UNIX:
        return "No argument allows a Unix socket. With multiprocessing, use the start method 'spawn' instead of 'forkserver'"
    return "No argument allows this family of sockets"


def _for_refusal(error: PermissionError, path: str | None, module: str) -> str | None:
    """Landlock denies access with EACCES, whereas the system call filter uses EPERM."""
    if error.errno == errno.EPERM:
        if module == "subprocess":
            return _GROUPS
        chmod = [] if Process.allowed["ignore_chmod"] else [_CHMOD]
        return ". ".join(chmod if path else [_GROUPS, "It also refuses Unix sockets and some other system calls", *chmod]) or None
    if module.endswith(_OF_SHARED_MEMORY) and not _is_below(_SHARED_MEMORY, Process.allowed["write"]):
        return (
            f"multiprocessing needs zhit.Sandbox(write=[{_SHARED_MEMORY!r}]), which also opens the shared memory of your other "
            "processes. concurrent.futures.ThreadPoolExecutor needs nothing"
        )
    if path is None:
        return "zhit.Sandbox allows files with read= and write="
    real = os.path.realpath(path)
    paths = [real, *([os.fsdecode(error.filename2)] if isinstance(error.filename2, (str, bytes, os.PathLike)) else [])]
    if module != "subprocess" and any(_belongs_to_template(each) for each in paths):
        return _TEMPLATE
    if replaced := next((each for each, was in Process.files.items() if _is_below(real, [each]) and _identity(each) != was), None):
        return _replaced(replaced)
    if os.path.exists(real) and not _can_read(real):
        return _for_unreadable(real)
    if module == "subprocess":
        return "It may read this program. To run, it needs the mode x, a file system without noexec, and a readable interpreter"
    if all(_is_below(each, [Process.home, *Process.allowed["write"]]) for each in paths):
        return "It may write to this path. Check the owner and the mode. To rename or remove a file, it must also have its folder in write="
    return "It may not write there. Use the working directory, or add a folder that holds only such files to zhit.Sandbox(write=[...])"


def _for_unreadable(path: str) -> str:
    if not os.access(path, os.R_OK):  # Landlock does not affect this call.
        return "The owner and the mode of this file forbid it. In a sandbox, they apply even to root"
    # Only the zhit program knows which system files are allowed.
    if path.startswith("/etc/") and os.stat(path).st_ctime >= Process.started:
        return "This file has changed since the server started. Restart the pool; if the error persists, add the file to read="
    return f"To allow this path, pass zhit.Sandbox(read=[{path!r}]). To change a file, it needs write= instead"


def _for_missing(path: str) -> str | None:
    if not os.path.isdir(Process.home) and os.path.join(Process.home, path).startswith(Process.home + os.sep):
        return "Its private directory was removed, perhaps by a cleaner. Restart the pool, and let the cleaner skip zhit-sandbox-*"
    if _is_below(path, Process.files):
        return None
    if not os.path.isabs(path):
        return f"Its working directory is private. To get your file there, pass zhit.Sandbox(read=[{path!r}])"
    if path.startswith(Process.home + os.sep) and os.path.exists(Process.allowed["user_home"] + path.removeprefix(Process.home)):
        name = "~" + path.removeprefix(Process.home)
        return f"Its HOME and TMPDIR are private. If the library looks for your {name}, pass zhit.Sandbox(home=[{name!r}])"
    return None


def _replaced(path: str) -> str:
    remedy = ", or allow a folder that holds only this file" if os.path.isfile(path) and not path.startswith("/etc/") else ""
    cause = f"{path} was replaced after this server started, and the sandbox allows only the old one"
    return f"{cause}. If the next Hit fails too, restart the pool{remedy}"


def _belongs_to_template(path: str) -> bool:
    return Process.template_home is not None and _is_below(path, [Process.template_home])


def _is_below(path: str, folders: Iterable[str]) -> bool:
    """A path also counts as below itself."""
    real = os.path.join(os.path.realpath(path), "")
    return any(real.startswith(os.path.join(os.path.realpath(folder), "")) for folder in folders)


def _identity(path: str) -> tuple[int, int] | None:
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_dev, found.st_ino


def _can_read(path: str) -> bool:
    """Pipes and devices count as unreadable, because opening them can have side effects."""
    if not (os.path.isfile(path) or os.path.isdir(path)):
        return False
    try:
        os.close(os.open(path, os.O_RDONLY))
    except OSError:
        return False
    return True
