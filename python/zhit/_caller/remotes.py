"""A page's reference to an object in the server."""

from __future__ import annotations

import functools
from typing import Any, NoReturn

from zhit._wire.keys import Request

set_slot = object.__setattr__  # Ordinary assignments to a proxy go to the server.


class _Release(functools.partial):  # type: ignore[type-arg]
    """Makes its call when it is dropped. No code in Python runs then, so Ctrl-C can neither get lost nor print a traceback."""

    __slots__ = ()
    __del__ = functools.partial.__call__


class Remote:
    """An object in the server. The instance of the page has no number."""

    __slots__ = ("_caller", "_class_name", "_number", "_object_id", "_release")

    _caller: Any
    _class_name: str
    _number: int | None
    _object_id: int  # Two handles of one object have the same.
    _release: _Release | None

    def __init__(self, caller: Any, number: int | None, name: str, identity: int | None = None) -> None:
        set_slot(self, "_release", None if number is None else _Release(caller.released.append, number))
        set_slot(self, "_caller", caller)
        set_slot(self, "_number", number)
        set_slot(self, "_class_name", name)
        set_slot(self, "_object_id", identity or id(self))

    def __repr__(self) -> str:
        return f"<{self._class_name} in a server>"

    def __reduce__(self) -> NoReturn:
        raise TypeError(f"cannot copy or pickle {self!r}: it works only in its own Hit")

    def __eq__(self, other: object) -> bool:
        """Another object may define the comparison, so Python must ask it."""
        is_same = isinstance(other, Remote) and other._caller is self._caller and other._object_id == self._object_id
        return True if is_same else NotImplemented

    def __hash__(self) -> int:
        return self._object_id

    def _message(self, message: Request) -> Request:
        if self._number is not None:
            message["object"] = self._number
        return message
