"""A whole request as one function, for pools that keep no state between calls."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


def job(document: type, request: Callable[[Any], object], source: object) -> object:
    return request(document(source))
