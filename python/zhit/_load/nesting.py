"""Prevents runaway nesting: a server cannot start a pool, and its subprocesses can start only pools of other classes."""

from __future__ import annotations

import os
import threading

from zhit import server
from zhit._serve import functions

_CLASSES = "ZHIT_SERVED_CLASSES"  # The classes served by this process's ancestors, one per line.
_TEMPLATE = "ZHIT_TEMPLATE"  # Set in a template instead of ZHIT_PROCESS.

# zhit sets LISTEN_PID to the server's PID, unless a wrapper sits in between. Forks inherit this flag, but newly executed programs do not.
_is_server = ("ZHIT_PROCESS" in os.environ or _TEMPLATE in os.environ) and os.environ.get("LISTEN_PID") == str(os.getpid())
loader: int | None = None  # The ID of the thread that is loading the user's script.


class Stop(BaseException):
    """Raised to interrupt a loading script once it starts doing its actual work."""


def stop_loading() -> None:
    """Interrupts the script if this thread is loading it."""
    if loader == threading.get_ident():
        raise Stop


def note_server(name: str) -> None:
    global _is_server
    _is_server = True
    os.environ[_CLASSES] = "\n".join([*os.environ.get(_CLASSES, "").splitlines(), name])


def take_template() -> int | None:
    """In a template, returns the socket for the worker's commands. Subprocesses inherit neither the socket nor the variable."""
    global _is_server
    if _TEMPLATE not in os.environ:
        return None
    _is_server = True
    os.set_inheritable(control := int(os.environ.pop(_TEMPLATE)), False)
    return control


def forbids(name: str) -> bool:
    """Returns whether this process must not start a pool of this class."""
    if _is_server:
        return True
    if _CLASSES in os.environ:
        return name in os.environ[_CLASSES].splitlines()
    # A server started by `zhit serve` removes ZHIT_SERVER_SOCKET once it starts serving.
    return "ZHIT_PROCESS" in os.environ and "ZHIT_POOL" in os.environ and (bool(server._servers) or "ZHIT_SERVER_SOCKET" in os.environ)


def refuse_in_server(target: str) -> None:
    if forbids(target):
        stop_loading()
        if target == functions.NAME:
            raise RuntimeError(
                "cannot start an executor inside a server: each server would start more servers; use threads in a job, "
                "and submit no jobs during an import"
            )
        raise RuntimeError(
            f"cannot start the pool of {target} inside a server, or in a child program of its own servers: each server would "
            "start more servers; use the pool only in functions or below `if __name__ == '__main__':`, and not during an import. "
            "A server can use other pools with address= or in_process=True"
        )
