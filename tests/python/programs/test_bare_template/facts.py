"""Notes what a server's code can see of its process while it is imported."""

import faulthandler
import gc
import logging
import os
import resource
import signal
import sys
import threading
import time
from pathlib import Path

DIFFERENT = ("ZHIT_OWNER", "ZHIT_POOL", "ZHIT_OWN_POOL", "ZHIT_PROGRAM", "ZHIT_SERVER_SOCKET", "ZHIT_LEND", "LISTEN_PID")
FOR_TEMPLATES = ("ctypes", "_ctypes", "zhit._load.quick_exit")  # Other servers import ctypes too, unless they run with -u.


def kind_of(descriptor):
    try:
        return os.readlink(f"/proc/self/fd/{descriptor}").partition(":")[0], descriptor if descriptor < 4 else -1
    except FileNotFoundError:
        return "listing", -1


STATUS = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
SHOWN = dict(entry.split("=", 1) for entry in Path("/proc/self/environ").read_text().split("\0")[:-1])
FACTS = {
    "environment": {name: name in DIFFERENT or value for name, value in os.environ.items()},
    "shown": [SHOWN[name] == os.environ[name] for name in ("ZHIT_OWNER", "ZHIT_PROCESS")],
    "process": [os.environ["LISTEN_PID"] == str(os.getpid()), os.getpgid(0) == os.getpid(), os.getcwd()],
    "sys": [sys.argv, sys.path, str(sys.flags), sys.getrecursionlimit(), len(sys.meta_path)],
    "modules": sorted(name for name in sys.modules if not name.startswith(FOR_TEMPLATES)),
    "signals": [str(signal.getsignal(number)) for number in signal.valid_signals()],
    "status": [STATUS[name] for name in ("SigBlk", "SigIgn", "SigCgt", "Threads", "Umask")],
    "limits": [resource.getrlimit(number) for number in (resource.RLIMIT_CORE, resource.RLIMIT_NOFILE)],
    "descriptors": sorted(kind_of(int(name)) for name in os.listdir("/proc/self/fd")),
    "stdio": [(file.line_buffering, file.encoding, os.get_blocking(file.fileno())) for file in (sys.stdin, sys.stdout, sys.stderr)],
    "faulthandler": faulthandler.is_enabled(),
    "gc": [gc.isenabled(), gc.get_threshold(), gc.get_freeze_count() > 1000, any(one is sys.modules for one in gc.get_objects())],
    "threads": [(thread.name, thread.native_id == os.getpid()) for thread in threading.enumerate()],
}
LOGGING_BEGAN_AT = time.time() - logging.makeLogRecord({}).relativeCreated / 1000


class Facts:
    def run(self, code):
        return eval(code)
