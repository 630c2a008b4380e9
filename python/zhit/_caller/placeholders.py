"""The placeholders for the instance and results of a `later` block. Using one as a value raises, since any answer could be wrong."""

from __future__ import annotations

from typing import Any, NoReturn, Protocol, TypeVar

from zhit._wire.operations import OPERATIONS

T = TypeVar("T")

READ_IT = "pass it to zhit.result after the with block"


class Block(Protocol):
    is_open: bool

    def add(self, of: int, name: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Placeholder: ...
    def result(self, index: int, method: str) -> Any: ...


class Pending:
    """`_pending` holds the block, the index of a call, and the name of a method. It is one tuple because each assignment is slow here."""

    __slots__ = ("_pending",)
    _pending: tuple[Block, int, str]

    def _advice(self) -> str:
        raise NotImplementedError

    def _refuse(self, *_: object, **__: object) -> NoReturn:
        raise TypeError(f"cannot use {self!r} as a value: {self._advice()}")

    def __await__(self) -> NoReturn:
        raise TypeError(f"cannot await {self!r}: the calls of later run when its block ends; leave out await, and {READ_IT}")

    def __setattr__(self, name: str, *_: object) -> NoReturn:
        raise AttributeError(f"cannot change {name} of {self!r}: later can only call methods; add a method that does it, or use open")

    __delattr__ = __setattr__


for _name in (OPERATIONS.keys() - {"__call__"}) | {"__hash__", "__reduce__", "__reduce_ex__", "__aiter__"}:
    setattr(Pending, _name, Pending._refuse)

_new, _fill = object.__new__, vars(Pending)["_pending"].__set__


class Placeholder(Pending):
    """The result of a call. The instance counts as the result of call 0, which is `open`."""

    __slots__ = ()

    def __repr__(self) -> str:
        _, index, method = self._pending
        return f"<placeholder for the result of {method}>" if index else f"<placeholder for {method}>"

    def _advice(self) -> str:
        return READ_IT if self._pending[1] else "it stays in the server; call its methods inside the with block"

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(f"cannot use {name}: it is private; callers can use only names without a leading underscore")
        block, index, _ = self._pending
        if not block.is_open:
            raise TypeError(f"cannot use {name} of {self!r}: {self._advice()}")
        _fill(member := _new(Member), (block, index, name))
        return member

    def __call__(self, /, *args: Any, **kwargs: Any) -> Placeholder:
        block, index, _ = self._pending
        return block.add(index, "__call__", args, kwargs)


class Member(Pending):
    """A name that was read from a placeholder. Only the server knows whether it is a method."""

    __slots__ = ()

    def __repr__(self) -> str:
        return f"<placeholder for the member {self._pending[2]}>"

    def _advice(self) -> str:
        return "later can only call methods; call it, add a method that returns it, or use open"

    def __getattr__(self, name: str) -> NoReturn:
        raise (AttributeError if name.startswith("_") else TypeError)(f"cannot use {name} of {self!r}: {self._advice()}")

    def __call__(self, /, *args: Any, **kwargs: Any) -> Placeholder:
        block, index, method = self._pending
        return block.add(index, method, args, kwargs)


def make(block: Block, index: int, method: str) -> Placeholder:
    _fill(placeholder := _new(Placeholder), (block, index, method))
    return placeholder


def result(placeholder: T) -> T:
    """Returns the result of a call that was made in a `with pool.later()` block. Use it after that block.

    Raises `RuntimeError` if the call failed, did not run, or may have run without a reply."""
    given: Any = placeholder
    if type(given) is Placeholder and given._pending[1]:
        block, index, method = given._pending
        value: T = block.result(index, method)
        return value
    if issubclass(type(given), Pending):
        given._refuse()
    raise TypeError(f"cannot read the result of a {type(given).__name__}: pass what a call returned inside `with pool.later()`")
