"""Hands the worker the list of methods, with which it refuses a release that would break callers (docs/sockets.md)."""

from __future__ import annotations

import functools
import json
import os
import sys

from zhit import server
from zhit._serve import annotated
from zhit._wire import classes
from zhit._wire.factories import Target

VARIABLE = "ZHIT_INTERFACE"


def offer(target: Target) -> Target:
    """Call this before `setup`, which may still add methods. Those of a factory are unknown until it has created an instance."""
    if isinstance(target, type):
        if VARIABLE in os.environ:
            import inspect  # noqa: F401 - the list needs it, and `setup` may drop the right to read it
        server._greetings.append(functools.partial(_frame_of, target))
    return target


def _frame_of(cls: type) -> bytes:
    """The list has no types, because evaluating annotations can import modules, and Python doesn't enforce them."""
    if VARIABLE not in os.environ:
        return b""
    try:
        listed = annotated.describe(cls, has_types=False)
        hooks = [name for name in ("preload", "teardown") if classes.hook_of(cls, name)]  # Callers don't need these.
        listed["methods"] = [each for each in listed["methods"] if "class" in each or each["name"] not in hooks]
        return server.frame(b"I", json.dumps(listed).encode())
    except Exception as error:  # noqa: BLE001 - a descriptor can raise anything, and the class may still serve
        print(f"cannot list the methods of {cls.__name__}: {error!r}; reloads will not compare them", file=sys.stderr)
        return b""
