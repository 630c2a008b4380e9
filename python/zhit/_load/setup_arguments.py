"""The arguments of `setup`: their copy for the servers, and their part in the identity of a pool."""

from __future__ import annotations

import base64
import copyreg
import hashlib
import os
import types
from collections.abc import Iterator
from typing import Any

from zhit._serve.session import to_base64
from zhit._wire import pickles
from zhit._wire.messages import unpack

DEPTH = 50  # Parts that are nested deeper make the pool belong to one process.


def checked(setup_args: object) -> tuple[Any, ...]:
    if not isinstance(setup_args, (tuple, list)):
        raise TypeError(f"cannot use setup_args of the type {type(setup_args).__name__}: write a tuple, such as ('model.onnx',)")
    return tuple(setup_args)


def pack(arguments: tuple[Any, ...]) -> str:
    return to_base64(pickles.pack_result({}, arguments, lambda _: None, may_pickle=True)).decode()


def load(packed: str) -> tuple[Any, ...]:
    arguments: tuple[Any, ...] = unpack(base64.b64decode(packed), load=pickles.load)["value"]
    return arguments


def fingerprint(value: Any, path: tuple[int, ...] = ()) -> str:
    """Returns the same text for equal values in all processes. A pickle would not: each process orders a set in its own way."""
    kind = type(value)
    if id(value) in path:
        return f"cycle {path.index(id(value))}"
    inner = (*path, id(value))
    if len(path) > DEPTH:
        parts = [os.urandom(8).hex()]
    elif value is None or kind in (bool, float, complex, str):
        parts = [ascii(value)]
    elif kind in (int, bytes, bytearray):
        parts = [hex(value) if kind is int else hashlib.sha256(value).hexdigest()]
    elif kind in (list, tuple, dict):
        parts = [fingerprint(item, inner) for item in (value.items() if kind is dict else value)]
    elif kind in (set, frozenset):
        parts = sorted(fingerprint(item, inner) for item in value)
    elif isinstance(value, (type, types.FunctionType, types.BuiltinFunctionType)):
        parts = [str(value.__module__).replace("__mp_main__", "__main__"), value.__qualname__]
    else:
        reduced = copyreg.dispatch_table[kind](value) if kind in copyreg.dispatch_table else value.__reduce_ex__(4)
        items = [reduced] if isinstance(reduced, str) else [list(part) if isinstance(part, Iterator) else part for part in reduced]
        parts = [fingerprint(item, inner) for item in items]
    return hashlib.sha256(" ".join([kind.__qualname__, *parts]).encode()).hexdigest()
