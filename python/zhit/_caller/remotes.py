"""A caller's reference to an object in the server."""

from __future__ import annotations

import functools
from typing import Any, NoReturn

from zhit._wire.keys import Request

set_slot = object.__setattr__  # Bypasses the proxy's `__setattr__`, which assigns in the server.


class _Release(functools.partial):  # type: ignore[type-arg]
    """A partial that calls itself when collected. No Python code runs, so Ctrl-C can't be swallowed there or print a traceback."""

    __slots__ = ()
    __del__ = functools.partial.__call__


class Remote:
    """An object in the server. `_number` is None for the Hit's own instance."""

    __slots__ = ("_caller", "_class_name", "_number", "_object_id", "_release")

    _caller: Any
    _class_name: str
    _number: int | None
    _object_id: int  # The same for all handles to one object.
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
        """Returns NotImplemented instead of False, so that Python tries the other object's `__eq__`."""
        is_same = isinstance(other, Remote) and other._caller is self._caller and other._object_id == self._object_id
        return True if is_same else NotImplemented

    def __hash__(self) -> int:
        return self._object_id

    def _message(self, message: Request) -> Request:
        if self._number is not None:
            message["object"] = self._number
        return message
