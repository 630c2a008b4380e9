"""Decides whether a process may use the servers that another process has started. Each process describes itself with a `Plan`."""

from __future__ import annotations

import os
import re
from typing import Literal

from zhit._keeper.protocol import Plan, Settings, Stamp

WATCHED_FILES = 10_000  # So many files of a directory in `watch` count.
NAMES_SHOWN = 5  # So many variables does the log name.

ALL_VARIABLES, ARGUMENTS, WORD = "=*", "=argv", "=word "  # What a server can read besides a variable, whose name has no "=".

# Native code reads these, and zhit cannot see that.
_NATIVE = re.compile(
    r"(LD|CUDA|NVIDIA|NCCL|HIP|ROCR|HSA|OMP|KMP|GOMP|MKL|OPENBLAS|BLIS|NUMEXPR|RAYON|POLARS|TF|XLA|ORT|GDAL|PROJ|TESSDATA|MAGICK|FONTCONFIG"
    r"|MESA|LIBGL|EGL|VK|QT|MALLOC|GLIBC|OPENSSL|SSL_CERT|ODBC|TNS|NLS)_.*|TZ|TZDIR|DISPLAY|JAVA_HOME|JAVA_TOOL_OPTIONS|CLASSPATH|R_HOME"
    r"|PG(HOST|PORT|DATABASE|USER|PASSWORD|SERVICE)|PYTHON(HASHSEED|HOME|MALLOC|UTF8)"
)
# systemd means the caller with these, and not its pool.
OF_SYSTEMD = re.compile(r"NOTIFY_SOCKET|LISTEN_(FDS|PID|PIDFDID|FDNAMES)|WATCHDOG_(USEC|PID)|JOURNAL_STREAM")
# Terminals, shells, process managers and test runners set these.
_IGNORED = re.compile(
    r"_|PWD|OLDPWD|SHLVL|SHELL|PS[1-4]|PROMPT_COMMAND|MAIL|LOGNAME|HIST[A-Z]+|L?(ESS|S_COLORS)|PAGER|EDITOR|COLUMNS|LINES|STY|WINDOW(ID)?"
    r"|(NO_|FORCE_|CLI)COLOR.*|COLOR(TERM|FGBG)|TERM.*|TMUX.*|GPG_TTY|MOTD_SHOWN|INVOCATION_ID|MAINPID|MANAGERPID.*|SERVER_SOFTWARE|RUN_MAIN"
    r"|(SSH|SUDO|VSCODE|VTE|KITTY|KONSOLE|ITERM|WEZTERM|ALACRITTY|GNOME_TERMINAL|WT|XDG_SESSION|SYSTEMD|MEMORY_PRESSURE|SUPERVISOR|CIRCUS"
    r"|PM2|pm|GUNICORN|UWSGI|WERKZEUG|CELERY_LOG|_MP_FORK|JPY)_.*|NODE_APP_INSTANCE|FORKED_BY_MULTIPROCESSING|PYTEST_CURRENT_TEST"
    f"|PYTHONUNBUFFERED|{OF_SYSTEMD.pattern}"
)


class Basis:
    """The servers of one pool depend on the plan of their starter, and on the settings that they have read since."""

    def __init__(self, plan: Plan) -> None:
        self.plan = plan
        self._reads: set[str] = set()
        self._sources: set[tuple[str, str]] = set()  # Paths, each with the text of a stamp.
        self._watched = {path: _stamp_of_tree(path) for path in plan["watch"]}

    def add_read(self, name: str) -> bool:
        """Returns whether no server has read this before."""
        is_new = name not in self._reads
        self._reads.add(name)
        return is_new

    def add_source(self, path: str, its_stamp: Stamp) -> None:
        self._sources.add((path, str(its_stamp)))

    def change(self) -> str | None:
        """Returns why the servers are outdated. A module that no longer exists is no edit: a library may have generated it."""
        if identity_of(self.plan["directory"]) != self.plan["directory_id"]:
            return "its directory was created again"
        edited = [path for path, old in self._sources if (new := stamp(path)) and str(new) != old]
        edited += [path for path, old in self._watched.items() if _stamp_of_tree(path) != old]
        return f"{min(edited)} has changed" if edited else None

    def difference(self, other: Plan, reads: set[str] | None = None) -> str | None:
        """Returns why the process with this plan needs other servers. The text has no values and no arguments: they may be secret."""
        ours = self.plan
        if reads is None:
            if text := next((text for key, text in _ALWAYS.items() if ours[key] != other[key]), None):
                return text
            if ours["is_isolated"] and (text := _difference(ours["at_first"], other["at_first"], {ARGUMENTS, ALL_VARIABLES})):
                return f"it is isolated, and {text}"
            native = {name for name in {*ours["environment"], *other["environment"]} if _NATIVE.fullmatch(name)}
            reads = self._reads | native | ({ARGUMENTS} if ours["recipe"]["is_script"] else set())
        return _difference(ours, other, reads)


_ALWAYS: dict[Literal["directory_id", "flags", "watch", "is_isolated", "origin", "django"], str] = {
    "directory_id": "its directory was created again",
    "flags": "the arguments of the Pool differ",
    "watch": "the argument watch differs",
    "is_isolated": "only one of them is isolated",
    "origin": "its class differs",
    "django": "the databases of Django differ",
}


def _difference(ours: Settings, other: Settings, reads: set[str]) -> str | None:
    first, second = ours["argv"][1:], other["argv"][1:]
    words = [name.removeprefix(WORD) for name in reads if name.startswith(WORD)]
    if (ARGUMENTS in reads and first != second) or any((word in first) != (word in second) for word in words):
        return "the command lines differ"
    here, there = ours["environment"], other["environment"]
    read = {*here, *there} if ALL_VARIABLES in reads else reads
    names = sorted(name for name in read if here.get(name) != there.get(name) and not _IGNORED.fullmatch(name))
    more = f" and {len(names) - NAMES_SHOWN} more" if len(names) > NAMES_SHOWN else ""
    return f"the environments differ in {', '.join(names[:NAMES_SHOWN])}{more}" if names else None


def stamp(path: str) -> Stamp:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return [status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns]


def identity_of(directory: str) -> list[int] | None:
    try:
        status = os.stat(directory)
    except OSError:
        return None
    return [status.st_dev, status.st_ino]


def _stamp_of_tree(path: str) -> Stamp | dict[str, Stamp]:
    if not os.path.isdir(path):
        return stamp(path)
    stamps: dict[str, Stamp] = {}
    for folder, folders, files in os.walk(path):
        folders[:] = sorted(name for name in folders if name != "__pycache__" and not name.startswith("."))
        stamps.update((file := os.path.join(folder, name), stamp(file)) for name in files if not name.startswith("."))
        if len(stamps) > WATCHED_FILES:
            break
    return stamps
