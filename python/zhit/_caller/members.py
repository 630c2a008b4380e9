"""The objects that a proxy returns for methods, and for attributes whose values it has not fetched."""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Generator
from typing import Any, NoReturn

from zhit._wire.classes import find_class, is_method
from zhit._wire.operations import OPERATIONS


class Method(functools.partial):  # type: ignore[type-arg]
    """A proxy's method; `args` is (proxy, name). It is a partial because frameworks unwrap those to decide whether to await the result."""

    __slots__ = ()
    _ADVICE = "a caller can only call it; to use other members, add its type to `handles`"

    def __repr__(self) -> str:
        return f"<method {self.args[1]} of {self.args[0]!r}>"

    def __getattr__(self, name: str) -> NoReturn:
        raise AttributeError(f"cannot use {name} of {self!r}: {Method._ADVICE}")

    def __setattr__(self, name: str, value: object) -> None:
        if not name.startswith("_"):  # Decorators mark functions with private names.
            raise AttributeError(f"cannot assign {self.args[1]}.{name}: it is in the server; add a method that assigns it")
        super().__setattr__(name, value)

    def __eq__(self, other: object) -> bool:
        return self._key() == other._key() if type(other) is Method else NotImplemented

    def __hash__(self) -> int:
        return hash(self._key())

    def _key(self) -> tuple[object, ...]:
        proxy, name = self.args
        return proxy._caller, proxy._object_id, name

    if sys.version_info >= (3, 13):

        def __get__(self, instance: object, owner: type | None = None) -> Method:
            """Prevents binding: as a class attribute, a partial would receive the instance as an extra argument."""
            return self


class Unknown(Method):
    """A member that may be a method or an attribute. The caller hasn't asked which, so using it as a value could give a wrong answer."""

    __slots__ = ()
    _ADVICE = "without pickle, you can only call methods; add a method that returns it, or pass pickle=True"

    def _refuse(self, *_: object) -> NoReturn:
        raise TypeError(f"cannot use the value of {self.args[1]}: {self._ADVICE}")

    def __repr__(self) -> str:
        return f"<method or attribute {self.args[1]} of {self.args[0]!r}; {self._ADVICE}>"

    def __bool__(self) -> bool:
        return self._is_method() or self._refuse()

    def __str__(self) -> str:
        return Method.__repr__(self) if self._is_method() else self._refuse()

    def __format__(self, spec: str) -> str:
        return format(str(self), spec)

    def _is_method(self) -> bool:
        """Checks the class if the caller has imported it. Otherwise asks the server, unless that would block the event loop."""
        proxy, name = self.args
        served = proxy._caller.served
        if (not served.guard or proxy._class_name == served.name) and (cls := find_class(proxy._class_name)):
            return is_method(cls, name)
        with contextlib.suppress(AttributeError, ValueError):
            if not proxy._caller.is_async:
                return proxy._caller.ask(proxy._message({"do": "get", "name": name})).get("callable") == "method"  # type: ignore[no-any-return]
        return False

    __hash__ = object.__hash__


for _name in OPERATIONS.keys() - {"__bool__", "__str__", "__format__", "__call__", "__array__"}:
    setattr(Unknown, _name, Unknown._refuse)


class CallableAttribute(Unknown):
    """An attribute that stays in the server because it is callable."""

    __slots__ = ()
    _ADVICE = "it can be called, so it stays in the server; call it, or add its type to `handles`"

    def __bool__(self) -> bool:
        proxy, name = self.args
        if not proxy._caller.can_ask():
            raise TypeError(f"cannot test {name} of {proxy!r}: its server cannot be asked now; test it inside the block, between calls")
        return bool(proxy._caller.ask(proxy._message({"do": "get", "name": name, "truth": True}))["value"])

    def __eq__(self, other: object) -> bool:
        return False if other is None else self._refuse()

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = object.__hash__


class AwaitableMember(Unknown):
    __slots__ = ()
    _ADVICE = "it is in the server; write await before it"

    def __await__(self) -> Generator[Any, None, Any]:
        proxy, name = self.args
        reply = yield from proxy._caller.ask(proxy._message({"do": "get", "name": name})).__await__()
        if "callable" in reply:
            raise TypeError(f"cannot await {name}: it is a method; write await {name}()")
        return reply["value"]
