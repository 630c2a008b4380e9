"""What a pool takes from its caller: the class, the interpreter and the arguments. They also decide which processes share a pool."""

from __future__ import annotations

import hashlib
import importlib.util
import json
import os
import re
import stat
import subprocess
import sys
from typing import Any

from zhit import script
from zhit.server import program

KEY_CHARS = 16  # Hexadecimal digits of the hash that names a pool's files.
SECRET_BYTES = 16  # Of the key that a page needs for pickle.
NAME_CHARS = 27  # So many characters of the class's name are in the name of the socket.
FOLDER_BYTES = 48  # With a longer folder, the path of a socket could exceed its 107 bytes.
HOST_VARIABLES = ("ZHIT_RUNTIME_DIR", "ZHIT_CLUSTER", "ZHIT_HOST", "ZHIT_LAYOUT")  # They choose the broker.
SERVICE_VARIABLES = ("NOTIFY_SOCKET", "LISTEN_", "WATCHDOG_", "JOURNAL_STREAM")  # systemd means the caller, and not its pool.


def make(target: str, flags: list[str]) -> tuple[str, dict[str, Any]]:
    """Returns the path at which all processes find this pool, and the plan for its keeper and its servers."""
    module, _, name = target.rpartition(":")
    if "<locals>" in name:
        raise TypeError(
            f"cannot start servers for {name}: they cannot import a class that a function defines; "
            "move it to the top level of a module, or pass in_process=True"
        )
    main = script.describe(name) if module == "__main__" else None
    python = interpreter()
    options: list[str] = getattr(subprocess, "_args_from_interpreter_flags", list)()  # Such as -O.
    plan = {
        "target": target,
        "script": main,
        "key": os.urandom(SECRET_BYTES).hex(),
        "path": [os.path.abspath(entry) for entry in sys.path if isinstance(entry, str)],
        "argv": getattr(sys, "argv", [""]),
        "socket": re.sub(r"[^A-Za-z0-9]", "_", name.rpartition(".")[2])[:NAME_CHARS] + ".sock",
        "serve": [os.path.abspath(program()), "serve", "--broadcast-to-server", *flags],
        "server": [python, *options, os.path.join(os.path.dirname(os.path.abspath(__file__)), "boot.py")],
    }
    origin = main["path"] if main else _origin(module)
    host = [os.environ.get(variable) for variable in HOST_VARIABLES]
    identity = [os.path.realpath(python), sys.prefix, os.getcwd(), target, origin, flags, host, os.environ.get("DJANGO_SETTINGS_MODULE")]
    return os.path.join(private_folder(), hashlib.sha256(json.dumps(identity).encode()).hexdigest()[:KEY_CHARS]), plan


def environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith(SERVICE_VARIABLES)}


def interpreter() -> str:
    """Returns the path of Python. In uWSGI and other programs that embed it, `sys.executable` is that program."""
    own = sys.executable or ""
    if any(os.path.basename(path).startswith(("python", "pypy")) for path in (own, os.path.realpath(own))):
        return own
    path = os.path.join(sys.exec_prefix, "bin", "python{}.{}".format(*sys.version_info))
    if not os.access(path, os.X_OK):
        raise FileNotFoundError(
            f"cannot find Python for the servers: sys.executable is {sys.executable!r}, and {path} does not exist; "
            "set sys.executable to the path of Python (in uWSGI: --py-sys-executable)"
        )
    return path


def _origin(module: str) -> str | None:
    """Returns the file of the module's top package, without importing it. Two applications may have modules of the same name."""
    try:
        spec = importlib.util.find_spec(module.partition(".")[0])
    except (ImportError, ValueError):
        return None
    place = spec and (spec.origin or next(iter(spec.submodule_search_locations or ()), None))
    return os.path.realpath(place) if place else None


def private_folder() -> str:
    """Returns the folder for all pools of this user. Like the runtime directory of zhit, it does not depend on $TMPDIR or on a login."""
    user = os.geteuid()
    if runtime := os.environ.get("ZHIT_RUNTIME_DIR"):
        folder = os.path.join(os.path.realpath(runtime), ".python")
        if len(os.fsencode(folder)) <= FOLDER_BYTES and _may_own(os.path.dirname(folder), user):
            return _claim(folder, user)
    return _claim(os.path.join(os.path.realpath("/tmp"), f"zhit-{user}-python"), user)


def _may_own(folder: str, user: int) -> bool:
    """Returns whether only this user can write to the folder. Creates it if necessary."""
    try:
        os.makedirs(folder, 0o700, exist_ok=True)
        status = os.stat(folder)
    except OSError:
        return False
    return status.st_uid == user and not status.st_mode & 0o022


def _claim(folder: str, user: int) -> str:
    """Creates the folder, or checks that no other user has prepared it or can replace it."""
    fix = "or set ZHIT_RUNTIME_DIR to a short path of your own"
    parent = folder
    while parent != (parent := os.path.dirname(parent)):
        status = os.lstat(parent)
        if status.st_mode & stat.S_IWOTH and not status.st_mode & stat.S_ISVTX:
            raise PermissionError(f"cannot keep a pool in {folder}: other users can write to {parent}; change its mode, {fix}")
    try:
        os.mkdir(folder, 0o700)
    except FileExistsError:
        pass
    status = os.lstat(folder)
    if not stat.S_ISDIR(status.st_mode):
        problem = "it is a symbolic link or a file"
    elif status.st_uid != user:
        problem = f"it belongs to user {status.st_uid}"
    elif status.st_mode & 0o077:
        problem = f"its mode {stat.S_IMODE(status.st_mode):o} lets other users in"
    else:
        return folder
    raise PermissionError(f"cannot keep a pool in {folder}: {problem}; remove it, {fix}")
