"""The keys of requests and replies. docs/calls.md and python/README.md give their meanings."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal, TypedDict

Fields = dict[str, Any]  # An object of JSON inside of a message, such as an exception.


class Request(TypedDict, total=False):
    do: Literal["open", "call", "each", "get", "next", "list", "close"]
    method: str
    name: str
    object: int
    args: Sequence[Any]
    kwargs: dict[str, Any]
    pickled: Fields
    files: list[Any]
    last: bool
    more: bool
    key: str
    accept: Sequence[str]
    annotations: bool
    batch: int
    truth: bool
    handles: list[str]
    methods: bool
    release: list[int]
    raised: Fields
    levels: list[tuple[str, int]]
    attached: str
    probe: bool
    traceparent: str
    tracestate: str


# The reply to `open` also has the keys of a handle's marker.
class Reply(TypedDict, total=False):
    value: Any
    error: Fields
    more: bool
    ran: bool
    done: bool
    callable: Literal["method", "attribute"]
    ordinary: bool
    hides: bool
    files: list[Fields]
    late: list[str]
    strays: list[str]
    types: Fields
    close: bool
    exit: bool
    pickle: bool
    methods: list[str]
