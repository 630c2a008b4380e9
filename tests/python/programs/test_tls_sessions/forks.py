"""Forks with TLS objects in every state. The child prints a line for each one that it frees, even at its exit."""

import ctypes
import gc
import os
import sys
import threading
import warnings
from typing import Any

import zhit

address, fork = sys.argv[1:]
warnings.simplefilter("ignore", DeprecationWarning)
parent = os.getpid()


class Witness:
    """Belongs to a TLS object, and is freed with it."""

    def __init__(self, name: str) -> None:
        self.line = f"freed {name}\n".encode()

    def __del__(self, write: Any = os.write, getpid: Any = os.getpid, parent: int = parent) -> None:
        if getpid() != parent:
            write(1, self.line)


def connect(name: str) -> zhit.Hit:
    """A connection keeps its context alive, so each gets its own. Any change to `ca` loads a new one."""
    with open("ca.pem") as source, open(ca := f"{fork}-{name}.pem", "w") as copy:
        copy.write(source.read())
    hit = zhit.Hit(address, certificate="own.pem", ca=ca, keep_connection=True)
    hit.ask(b"x")
    hit.socket.context.witness = Witness(name)
    return hit


def hold_on_thread() -> None:
    local.hit = connect("of another thread")
    is_held.set()
    has_forked.wait()
    local.hit.close()


local, is_held, has_forked = threading.local(), threading.Event(), threading.Event()
if fork == "python":
    threading.Thread(target=hold_on_thread).start()
    is_held.wait()
kept, opened = connect("kept"), connect("open")
descriptors = [hit.socket.fileno() for hit in (kept, opened)]
kept.close()
del kept

if not (os.fork() if fork == "python" else ctypes.PyDLL(None).fork()):
    opened.close()
    del opened
    if fork == "c":  # No hook has run, so the kept connection is closed only by the next Hit, or at exit.
        sys.modules[zhit.Hit.__init__.__module__]._Kept.close_idle()
    gc.collect()
    print("open" if any(os.path.exists(f"/proc/self/fd/{each}") for each in descriptors) else "closed", flush=True)
    sys.exit()
os.wait()
has_forked.set()
with opened:
    print(opened.ask(b"the parent continues").decode())
