"""Decides whether a process may use servers that another process started. Each process describes itself with a `Plan`.

Identical processes share servers. A process that differs in a setting the servers have read gets its own. One that differs only in other
environment variables shares them, with a warning. For a named pool, variables and arguments are ignored."""

from __future__ import annotations

import contextlib
import os
import re
from typing import TYPE_CHECKING, Literal

from zhit import _warning

if TYPE_CHECKING:
    from zhit._keeper.protocol import Plan, Settings, Stamp

WATCHED_FILES = 10_000  # Roughly the maximum number of files checked per directory in `watch`.
NAMES_SHOWN = 20  # The maximum number of variables listed in a message.

INSTALLED, MODULES = ("site-packages", "dist-packages"), (".py", ".so")  # Folder names and file suffixes, respectively.

ALL_VARIABLES, ARGUMENTS, WORD = "=*", "=argv", "=word "  # Names for other things a server can read. Variable names never contain "=".

# These patterns stay uncompiled, because compiling them is slow and most processes never use them.
# Native code reads these variables without zhit noticing.
_NATIVE = (
    r"(LD|CUDA|NVIDIA|NCCL|HIP|ROCR|HSA|OMP|KMP|GOMP|MKL|OPENBLAS|BLIS|NUMEXPR|RAYON|POLARS|TF|XLA|ORT|GDAL|PROJ|TESSDATA|MAGICK|FONTCONFIG"
    r"|MESA|LIBGL|EGL|VK|QT|MALLOC|GLIBC|OPENSSL|SSL_CERT|ODBC|TNS|NLS)_.*|TZ|TZDIR|DISPLAY|JAVA_HOME|JAVA_TOOL_OPTIONS|CLASSPATH|R_HOME"
    r"|PG(HOST|PORT|DATABASE|USER|PASSWORD|SERVICE)|PYTHON(HASHSEED|HOME|MALLOC|PATH|UTF8)"
)
# systemd sets these for the caller, not for its pool.
OF_SYSTEMD = r"NOTIFY_SOCKET|LISTEN_(FDS|PID|PIDFDID|FDNAMES)|WATCHDOG_(USEC|PID)|JOURNAL_STREAM"
# Always ignored. List full names unless no application would use the prefix: SSH_HOST and TERMINAL_ID are real settings.
_IGNORED = (
    # Shells and logins
    r"_|PWD|OLDPWD|SHLVL|SHELL|PS[1-4]|PROMPT_COMMAND|MAIL|LOGNAME|HIST(FILE|SIZE|FILESIZE|CONTROL|IGNORE|TIMEFORMAT)|PAGER|EDITOR"
    r"|LESS(OPEN|CLOSE)?|LS_?COLORS|GPG_TTY|MOTD_SHOWN|SSH_(AGENT_PID|AGENT_LAUNCHER|ASKPASS|AUTH_SOCK|CLIENT|CONNECTION|TTY)"
    r"|SUDO_(COMMAND|GID|HOME|TTY|UID|USER)|XDG_SESSION_(CLASS|DESKTOP|ID|PATH|TYPE)"
    # Terminals
    r"|TERM(CAP|INFO|INFO_DIRS|INAL_EMULATOR|_PROGRAM|_PROGRAM_VERSION|_SESSION_ID)?|COLUMNS|LINES|STY|WINDOW(ID)?|TMUX(_PANE|_TMPDIR)?"
    r"|(NO|FORCE)_COLOR|CLICOLOR(_FORCE)?|COLOR(TERM|FGBG)|VTE_VERSION|WT_(SESSION|PROFILE_ID)|TERMINATOR_(UUID|DBUS_NAME|DBUS_PATH)"
    r"|KITTY_(INSTALLATION_DIR|LISTEN_ON|PID|PUBLIC_KEY|WINDOW_ID)|(VSCODE|KONSOLE|ITERM|WEZTERM|ALACRITTY|GNOME_TERMINAL)_.*"
    # Process managers
    f"|{OF_SYSTEMD}|INVOCATION_ID|MAINPID|MANAGERPID(FDID)?|SYSTEMD_EXEC_PID|MEMORY_PRESSURE_(WATCH|WRITE)|PYTHONUNBUFFERED"
    r"|SUPERVISOR_(ENABLED|GROUP_NAME|PROCESS_NAME|SERVER_URL)|CIRCUS_WID|PM2_.*|NODE_APP_INSTANCE"
    r"|pm_(id|cwd|uptime|exec_path|pid_path|(out_|err_)?log_path)"
    # Web servers, task queues, notebooks and test runners
    r"|SERVER_SOFTWARE|RUN_MAIN|GUNICORN_(CMD_ARGS|FD|PID)|UWSGI_(ORIGINAL_PROC_NAME|RELOADS|EMPEROR_FD(_CONFIG)?)"
    r"|WERKZEUG_(RUN_MAIN|SERVER_FD)|FLASK_RUN_FROM_CLI|CELERY_LOG_(FILE|LEVEL|REDIRECT|REDIRECT_LEVEL)|_MP_FORK_.*"
    r"|FORKED_BY_MULTIPROCESSING|RQ_(JOB|WORKER)_ID|JPY_(PARENT_PID|SESSION_NAME)|PYTEST_CURRENT_TEST"
    # Each user applies its own warning rules, and the servers apply those of the user that started them
    f"|{_warning.VARIABLE}"
    # Set by importing scikit-learn
    r"|KMP_(DUPLICATE_LIB_OK|INIT_AT_FORK)"
)
_OF_OPENCV = ("LD_LIBRARY_PATH", "QT_QPA_PLATFORM_PLUGIN_PATH", "QT_QPA_FONTDIR")  # Importing OpenCV adds its folders to these.

_IN_SANDBOX = {"PATH", "LANG", "LC_ALL", "LC_CTYPE"}  # A sandbox passes these through by default.

_TO_SHARE = 'to share one pool, give it a name with pool="NAME"'
_TO_CHOOSE = 'pass isolated=True for separate servers, or pool="NAME" to share them without this warning'


class Basis:
    """What a pool's servers depend on: the plan that started them, and the settings they have read since."""

    def __init__(self, plan: Plan) -> None:
        self.plan = plan
        self._reads = set(plan["sandbox"]["env"] if "sandbox" in plan else ())
        self._sources: set[tuple[str, str]] = set()  # Pairs of a path and its stamp as a string.
        self._watched = {path: _stamp_of_tree(path) for path in plan["watch"]}
        self._code = {path: _stamp_of_code(path) for path in (plan["sandbox"]["code"] if "sandbox" in plan else ())}

    def add_read(self, name: str) -> bool:
        """Records the read, and returns whether it is the first for this name."""
        is_new = name not in self._reads
        self._reads.add(name)
        return is_new

    def add_source(self, path: str, its_stamp: Stamp) -> None:
        self._sources.add((path, str(its_stamp)))

    def change(self) -> str | None:
        """Returns why the servers are outdated, or None. Deleted modules are ignored, because a library may have generated them."""
        if identity_of(self.plan["directory"]) != self.plan["directory_id"]:
            return "its directory was recreated"
        edited = [path for path, old in self._sources if (new := stamp(path)) and str(new) != old]
        edited += [path for path, old in self._watched.items() if _stamp_of_tree(path) != old]
        edited += [path for path, old in self._code.items() if _stamp_of_code(path) != old]
        return f"{min(edited)} has changed" if edited else None

    def difference(self, other: Plan) -> str | None:
        """Returns why a process with this plan needs separate servers. The text omits values and arguments, which may be secret."""
        ours = self.plan
        if text := next((text for key, text in _ALWAYS.items() if ours[key] != other[key]), None):
            return text
        if ours.get("shared_as"):
            return _ALWAYS["django"] if _has_other_databases(ours, other) else None
        if ours["directory_id"] != other["directory_id"]:
            return "its directory was recreated"
        if ours["is_isolated"] and (text := _difference(ours["at_first"], other["at_first"], {ARGUMENTS, ALL_VARIABLES})):
            return f"it is isolated, and {text}"
        if ours["is_isolated"] and ours.get("warnings", "") != other.get("warnings", ""):
            return f"it is isolated, and the environments differ in {_warning.VARIABLE}"
        native = {name for name, _ in ours["environment"].items() ^ other["environment"].items() if re.fullmatch(_NATIVE, name)}
        text = _difference(ours, other, self._reads | native | ({ARGUMENTS} if ours["recipe"]["is_script"] else set()))
        return text if not text or ours["is_isolated"] else f"{text}; {_TO_SHARE}"

    def warning(self, other: Plan) -> str | None:
        """Returns the warning for a process that shares the servers but differs in variables they or a subprocess may yet read."""
        passed = _IN_SANDBOX if "sandbox" in self.plan else {ALL_VARIABLES}
        if self.plan.get("shared_as") or self.plan["is_isolated"] or not (names := _other_variables(self.plan, other, passed)):
            return None
        name = self.plan["recipe"]["name"]
        return f"this process shares the servers of {name}, whose environment differs in {names}; {_TO_CHOOSE}"

    def late_warning(self, other: Plan, read: str) -> str | None:
        """Returns the warning for a differing setting that the servers first read after the other process joined."""
        if self.plan.get("shared_as") or not (text := _difference(self.plan, other, {read})):
            return None
        return f"processes share the servers of {self.plan['recipe']['name']}, which only now found that {text}; {_TO_CHOOSE}"


_ALWAYS: dict[Literal["flags", "watch", "is_isolated", "origin", "django"], str] = {
    "flags": "the Pool's arguments differ",
    "watch": "the watch argument differs",
    "is_isolated": "only one of them is isolated",
    "origin": "its class differs",
    "django": "the Django databases differ",
}


def _has_other_databases(ours: Plan, other: Plan) -> bool:
    """If either process has not loaded Django's settings yet, compares the names of the settings modules instead."""
    first, second = ours.get("databases"), other.get("databases")
    if not (first and second):
        first, second = (plan["environment"].get("DJANGO_SETTINGS_MODULE") for plan in (ours, other))
    return bool(first and second and first != second)


def _difference(ours: Settings, other: Settings, reads: set[str]) -> str | None:
    first, second = ours["argv"][1:], other["argv"][1:]
    words = [name.removeprefix(WORD) for name in reads if name.startswith(WORD)]
    if (ARGUMENTS in reads and first != second) or any((word in first) != (word in second) for word in words):
        return "the command lines differ"
    names = _other_variables(ours, other, reads)
    return f"the environments differ in {names}" if names else None


def _other_variables(ours: Settings, other: Settings, reads: set[str]) -> str:
    here, there = ours["environment"], other["environment"]
    read = {*here, *there} if ALL_VARIABLES in reads else reads
    names = sorted(name for name in read if _value(here, name) != _value(there, name) and not re.fullmatch(_IGNORED, name))
    return ", ".join(names[:NAMES_SHOWN]) + (f" and {len(names) - NAMES_SHOWN} more" if len(names) > NAMES_SHOWN else "")


def _value(environment: dict[str, str], name: str) -> str | None:
    if name in _OF_OPENCV:
        return ":".join(folder for folder in environment.get(name, "").split(":") if folder and "/cv2/" not in folder)
    return environment.get(name)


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


def _stamp_of_code(path: str) -> object:
    """A sandbox cannot be trusted to report the modules it loaded, so this covers every module it could load, but no data files."""
    if os.path.basename(path) in INSTALLED:
        with contextlib.suppress(OSError):  # Servers import this module, so using `glob` would shadow an application's glob.py.
            return {name: stamp(os.path.join(path, name)) for name in os.listdir(path) if name.endswith("-info")}
        return {}
    stamps = _stamp_of_tree(path)
    return {file: each for file, each in stamps.items() if file.endswith(MODULES)} if isinstance(stamps, dict) else stamps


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
