"""Pickles and exceptions refer to zhit's functions and classes by name and pass between releases, so those names must never change."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


def travels_in(module: str) -> Callable[[T], T]:
    """Makes messages refer to the function or class under `module` rather than where it is defined, and lets the receiver find it there."""

    def rename(item: T) -> T:
        sys.modules.setdefault(module, sys.modules[item.__module__])
        item.__module__ = module
        return item

    return rename
