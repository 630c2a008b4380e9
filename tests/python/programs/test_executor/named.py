"""Checks whether a second process shares the servers of a named executor."""

import os
import subprocess
import sys

import zhit
from support import equal

has_children = "ZHIT_CHILD_SERVERS" in os.environ


def load():
    global LOADER
    LOADER = os.getpid()


def named():
    return zhit.Executor(1, initializer=load, pool="shared")


if sys.argv[1:]:
    with named() as executor:
        print(executor.submit(lambda: LOADER).result())
    sys.exit()

with named() as executor:
    pid = executor.submit(os.getpid).result()
    equal(int(subprocess.check_output([sys.executable, __file__, "other"])) == pid, not has_children)
