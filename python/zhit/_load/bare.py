"""The *bare template*, from which a pool's servers are forked unless it has `preload`. It has imported only zhit and the standard library.

Each copy loads the user's code itself, and must behave like a new interpreter in everything but its hash seed and addresses. So the
template leaves no object frozen, and a process that cannot keep this promise declines the worker's offer and becomes an ordinary server.

Every server needs parts of multiprocessing, for _serve/shared_memory.py. The template imports their dependencies, but not the parts
themselves: `multiprocessing.util` registers an exit handler, which must keep its place among those of the user's code."""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import runpy  # noqa: F401 - for multiprocessing
import stat
import subprocess  # noqa: F401 - likewise
import sys
import threading
import time
from types import ModuleType
from typing import TYPE_CHECKING, Any

from zhit import server
from zhit._keeper.peers import BARE_TEMPLATE
from zhit._keeper.sharing import identity_of, stamp
from zhit._load import recording
from zhit._wire.values import STANDARD_LIBRARY

if TYPE_CHECKING:
    from zhit._load.quick_exit import QuickExit

with contextlib.suppress(ImportError):  # A copy that loads native modules itself cannot exit quickly.
    import _multiprocessing  # type: ignore[import-not-found]  # noqa: F401
    import _posixshmem  # type: ignore[import-not-found]  # noqa: F401

# Virtual environments, editable installs and Ubuntu load these in every interpreter. They only install hooks.
_HOOKS = ("_distutils_hack", "_virtualenv", "__editable__", "apport_python_hook")
_SITECUSTOMIZE_OF_DEBIAN = b"try: import apport_python_hook except ImportError: pass else: apport_python_hook.install()"
_CUSTOMIZERS = ("sitecustomize", "usercustomize")
_SHOWN_IN_PROC = ("ZHIT_OWNER", "ZHIT_PROCESS")  # The worker finds a server's orphans by the first.


def fork_copies() -> QuickExit | None:
    """Becomes the bare template if the worker offers that. Returns each copy's exit, or None in a process that serves without a template."""
    offer = os.environ.pop(BARE_TEMPLATE, "")
    # Needed by: 0.18.0, which passes on the keeper's request instead of a descriptor.
    if not (offer.isdecimal() and _is_socket(int(offer))):
        return None
    if not _is_bare():
        with open(int(offer), "wb", buffering=0) as control, contextlib.suppress(ConnectionError):
            control.write(b"server")
        return None
    from zhit._load import quick_exit

    server._crashes.leave_pipe()
    if (memory := server._find_memory()) is not None:
        os.close(memory)
        del os.environ["ZHIT_LEND"]
    installation, shown = _Installation(), _ShownVariables()
    sys.path_importer_cache.clear()  # Each copy must list the directories itself.
    recording.first_report()
    template = server._Template(int(offer), [])
    quick_exit.age_objects()
    if not template.follow_orders(installation.has_changed):
        os._exit(0)
    own_exit = quick_exit.QuickExit()
    del os.environ["ZHIT_PARENT"]
    shown.update()
    _renew_modules()
    server._crashes.hold(server._find_memory())
    return own_exit


def _is_socket(descriptor: int) -> bool:
    """A wrapper may have closed it. The worker then notices that this process serves."""
    with contextlib.suppress(OSError):
        return stat.S_ISSOCK(os.fstat(descriptor).st_mode)
    return False


def _is_bare() -> bool:
    """Returns False if anything foreign has run here or is watching. It would expect to start again in each server."""
    is_watched = sys.gettrace() or sys.getprofile() or server._status("TracerPid") != "0" or os.environ.get("LD_PRELOAD")
    is_wrapped = os.environ.get("LISTEN_PID") != str(os.getpid())
    if is_watched or is_wrapped or server._status("Threads") != "1" or sys.implementation.name != "cpython":
        return False
    if any(_is_foreign(name, module) for name, module in list(sys.modules.items())):
        return False
    try:
        import ctypes  # noqa: F401 - forking a copy needs it
    except ImportError:
        return False
    return True


def _is_foreign(name: str, module: ModuleType) -> bool:
    file = getattr(module, "__file__", None)
    if not isinstance(file, str) or name.partition(".")[0] == "zhit" or name.startswith(_HOOKS):
        return False
    if name in _CUSTOMIZERS:
        with contextlib.suppress(OSError), open(file, "rb") as source:
            return b" ".join(word for line in source for word in line.partition(b"#")[0].split()) not in (b"", _SITECUSTOMIZE_OF_DEBIAN)
        return True
    return not file.startswith(STANDARD_LIBRARY) or "-packages" in file.removeprefix(STANDARD_LIBRARY)


class _Installation:
    """What a new interpreter reads before it loads the user's code. After pip or a deployment has changed that, the template ends, and the
    worker starts another one."""

    def __init__(self) -> None:
        self._directory = os.getcwd()
        self._folders = list(filter(os.path.isdir, sys.path))
        modules = [module for name, module in sys.modules.items() if name.startswith(("zhit", *_HOOKS))]
        files = {sys.executable, os.__file__, "/etc/localtime", *(getattr(module, "__file__", None) for module in modules)}
        self._files = [*filter(None, files), *(entry for entry in sys.path if entry not in self._folders)]
        self._state = self._read()

    def has_changed(self) -> bool:
        return self._read() != self._state

    def _read(self) -> tuple[object, ...]:
        files = self._files.copy()
        for folder in self._folders:
            with contextlib.suppress(OSError):
                files += [
                    os.path.join(folder, name) for name in os.listdir(folder) if name.endswith(".pth") or name.startswith(_CUSTOMIZERS)
                ]
        return identity_of(self._directory), {file: stamp(file) for file in files}


class _ShownVariables:
    """/proc shows the variables with which a process was started, so a copy overwrites those of its template."""

    def __init__(self) -> None:
        import ctypes

        getenv = ctypes.CDLL(None).getenv
        getenv.restype = ctypes.c_void_p
        names = [name for name in _SHOWN_IN_PROC if name in os.environ]
        self._values = {name: (ctypes.c_char * len(os.environ[name])).from_address(getenv(name.encode())) for name in names}

    def update(self) -> None:
        for name, shown in self._values.items():
            if len(value := os.environ[name].encode()) == len(shown):
                shown.raw = value


def _renew_modules() -> None:
    """Corrects what the standard library noted about the process at its import."""
    main: Any = threading.main_thread()
    main._set_native_id()  # Before Python 3.13, a fork leaves the parent's.
    multiprocessing.current_process().authkey = os.urandom(len(multiprocessing.current_process().authkey))
    if logging := getattr(sys.modules.get("logging"), "__dict__", None):
        logging["_startTime"] = time.time_ns() if isinstance(logging["_startTime"], int) else time.time()
