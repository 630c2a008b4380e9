#!/usr/bin/env python3
# In zhit's repository, edit the files in libraries/python/source/. libraries/join writes server.py from them.
"""The zhit server library for Python. `serve` runs your functions behind `zhit serve` and keeps each Hit on one thread.

Install the zhit package and call `zhit.serve`, or copy this file into your project: it needs only the standard library. Running it as a
script starts the example at the end: zhit serve --listen sum.sock -- ./server.py"""

from __future__ import annotations

import _socket
import _weakref
import atexit
import contextlib
import contextvars
import faulthandler
import functools
import gc
import io
import mmap
import operator
import os
import re
import select
import signal
import socket
import stat
import struct
import sys
import sysconfig
import threading
import time
import traceback
from bisect import bisect_left
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from enum import Enum
from itertools import chain, compress, islice, repeat, starmap
from operator import itemgetter, le, lt, methodcaller, sub
from types import FunctionType, GeneratorType, ModuleType
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, NoReturn, TypeVar, Union, cast, overload

if sys.platform != "win32":  # The package imports this file on Windows, too.
    from fcntl import F_DUPFD_CLOEXEC, F_GETFL, F_SETFL, fcntl
    from resource import RLIM_INFINITY, RLIMIT_STACK, getrlimit

if TYPE_CHECKING:
    from typing_extensions import Buffer

# #include "constants.py"
# #include "state.py"
# #include "serve.py"
# #include "build.py"
# #include "context.py"
# #include "threaded_server.py"
# #include "lasting_server.py"
# #include "hit.py"
# #include "connection.py"
# #include "memory.py"
# #include "loan.py"
# #include "process.py"
# #include "template.py"
# #include "descriptors.py"
# #include "copy_exit.py"
# #include "logs.py"
# #include "crashes.py"
# #include "cycles.py"
# #include "watch.py"
# #include "frost.py"
# #include "listener.py"
# #include "requests.py"
# #include "replies.py"
# #include "broadcast.py"
# #include "startup.py"
# #include "example.py"
