"""Computes a fingerprint that is the same for equal values in every process. A pickle would not be, since set order varies by process.

Each object except short rows and scalars is visited once, however many others refer to it. Different values never share a fingerprint. Equal values may get different
ones if a set inside a cycle has members that differ only in deeply nested parts. The only consequence is that the processes do not share
servers."""

from __future__ import annotations

import copyreg
import os
import sys
import types
from collections.abc import Iterable, Iterator
from typing import Any

from zhit.client import _importing

try:  # Like `random`, prefer Python's own implementation, because hashlib is slow to load OpenSSL.
    _own_sha256 = __import__("_sha2" if sys.version_info >= (3, 12) else "_sha256").sha256
except ImportError:  # Some distributions build Python without it.
    from hashlib import sha256 as _own_sha256

DEPTH = 100_000  # Anything nested deeper gets a random fingerprint, which makes the pool private to one process.
ROUNDS = 8  # How many references deep to look when ordering the members of a set inside a cycle. One attribute access takes three.
SHORT_TEXT, SHORT_ROW = 100, 16  # Up to these lengths, hashing a repeated value again is cheaper than remembering every value.
LONG_BYTES = 64 << 10  # From this length, OpenSSL's speed is worth its import.


def sha256(data: bytes | bytearray) -> str:
    if len(data) < LONG_BYTES:
        return str(_own_sha256(data).hexdigest())
    with _importing:
        import hashlib
    return hashlib.sha256(data).hexdigest()


def of(value: Any) -> str:
    root, linked = _explore(value)
    if not root.parts:
        return root.text
    if any(node.is_set for node in linked):
        for _ in range(ROUNDS):
            for node, text in [(node, node.digest()) for node in linked]:
                node.text = text
    return _hash(_outline(root))


class _Node:
    """One object in the graph. Unless it leads to a cycle, its `parts` end up empty and `text` summarizes all of its content."""

    __slots__ = ("is_done", "is_set", "kind", "parts", "text", "value")

    def __init__(self, value: Any) -> None:
        self.value = value  # Keeps the object alive, so that its id cannot be reused.
        self.text = self.kind = type(value).__qualname__
        self.is_set = type(value) in (set, frozenset)
        self.parts: list[_Node] = []
        self.is_done = False

    def digest(self) -> str:
        texts = [part.text for part in self.parts]
        return _hash([self.kind, *(sorted(texts) if self.is_set else texts)])

    def finish(self, text: str) -> None:
        self.text, self.parts, self.is_done = text, [], True


def _explore(value: Any) -> tuple[_Node, list[_Node]]:
    """Returns the value's node, and all nodes that lead to a cycle."""
    nodes: dict[int, _Node] = {}
    path: list[tuple[_Node, Iterator[Any]]] = []
    linked = []

    def visit(item: Any) -> _Node:
        if not (node := nodes.get(id(item))):
            node = nodes[id(item)] = _Node(item)
            if len(path) < DEPTH and (text := _text_of_table(item)):
                node.finish(text)
            elif (words := _words_of(item) if len(path) < DEPTH else [os.urandom(8).hex()]) is None:
                path.append((node, iter(_parts_of(item))))
            else:
                node.finish(_hash([node.kind, *words]))
        return node

    root = visit(value)
    while path:
        node, rest = path[-1]
        for item in rest:
            node.parts.append(visit(item))
            if path[-1][0] is not node:
                break
        else:
            path.pop()
            if all(part.is_done for part in node.parts):
                node.finish(node.digest())
            else:
                linked.append(node)
    return root, linked


def _outline(root: _Node) -> Iterator[str]:
    """Lists every node that leads to a cycle exactly once. References to such a node are written as its number."""
    queue, numbers = [root], {root: 0}
    for node in queue:
        yield f"{node.kind}/{len(node.parts)}"
        for part in sorted(node.parts, key=lambda part: (part.text, numbers.get(part, -1))) if node.is_set else node.parts:
            if not part.is_done and part not in numbers:
                numbers[part] = len(queue)
                queue.append(part)
            yield part.text if part.is_done else str(numbers[part])


def _text_of_table(value: Any) -> str | None:
    """A shortcut that needs no nodes, for the usual large values: containers of scalars or of short rows. The result is the same."""
    if (kind := type(value)) not in (list, tuple, set, frozenset, dict):
        return None
    texts = []
    for item in value.items() if kind is dict else value:
        if not (text := _text_of_row(item, 2)):
            return None
        texts.append(text)
    return _hash([kind.__qualname__, *(sorted(texts) if kind in (set, frozenset) else texts)])


def _text_of_row(value: Any, levels: int) -> str | None:
    kind = type(value)
    if kind is int:
        words = f"int {value:#x}"
    elif kind is float or (kind is str and len(value) <= SHORT_TEXT) or kind is bool or value is None:
        words = f"{kind.__qualname__} {value!a}"
    elif levels and (kind is tuple or kind is list) and len(value) <= SHORT_ROW:
        words = kind.__qualname__
        for item in value:
            if not (text := _text_of_row(item, levels - 1)):
                return None
            words += " " + text
    else:
        return None
    return sha256(words.encode())


def _words_of(value: Any) -> list[str] | None:
    """Returns the strings that identify a leaf value, or None if the value has parts."""
    kind = type(value)
    if value is None or kind in (bool, float, complex, str):
        return [ascii(value)]
    if kind in (int, bytes, bytearray):
        return [hex(value) if kind is int else sha256(value)]
    if isinstance(value, (type, types.FunctionType, types.BuiltinFunctionType)):
        return [str(value.__module__).replace("__mp_main__", "__main__"), value.__qualname__]
    return None


def _parts_of(value: Any) -> Iterable[Any]:
    kind = type(value)
    if kind in (list, tuple, set, frozenset, dict):
        return list(value.items() if kind is dict else value)
    reduced = copyreg.dispatch_table[kind](value) if kind in copyreg.dispatch_table else value.__reduce_ex__(4)
    return [reduced] if isinstance(reduced, str) else [list(part) if isinstance(part, Iterator) else part for part in reduced]


def _hash(words: Iterable[str]) -> str:
    return sha256(" ".join(words).encode())
