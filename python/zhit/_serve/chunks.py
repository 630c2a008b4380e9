"""The reply to a chunk of `map`, and the marks in the replies to jobs."""

from __future__ import annotations

import gc
from typing import Any

from zhit._wire.messages import Packed

PLAIN = frozenset((type(None), bool, int, float, str, bytes))  # Later items of a chunk and `close` cannot change such a result.


class Outcomes:
    """Plain results travel as they are. Each other result, and each exception, travels as the bytes of a reply of its own."""

    __slots__ = ("replies", "values")

    def __init__(self) -> None:
        self.values: list[Any] = []
        self.replies: list[int] = []  # The positions of these bytes in `values`.

    def add_reply(self, reply: Packed) -> None:
        self.replies.append(len(self.values))
        self.values.append(joined(reply))


def may_have_cycle(instance: object, kind: type) -> bool:
    for part in gc.get_referents(instance):
        if part is not kind and gc.is_tracked(part):
            return True
    return False


def joined(reply: Packed) -> bytes:
    return reply if isinstance(reply, bytes) else b"".join(reply)


def marked(reply: Packed, key: bytes) -> Packed:
    """Adds a key with the value true."""
    start = b'{"%b":true,' % key
    return start + reply[1:] if isinstance(reply, bytes) else [start + reply[0][1:], *reply[1:]]
