"""Sends a log record's arguments as JSON, so that the caller's filters can find secrets in them.

Lists and JSON scalars represent themselves. Any other value becomes an object of *forms*, with its content under the name of its built-in
type. Unless it is exactly of that type, the object also holds the results of `str`, `repr`, `int` and `float` that the message may need.

Frozen (python/README.md): add no further cases. The exact way is to add the filter in `setup`."""

from __future__ import annotations

import contextlib
import enum
from collections.abc import Callable, Collection, Mapping
from typing import Any

from zhit._wire import hidden_items
from zhit._wire.keys import Fields

RECORD_CHARACTERS = 1 << 16  # The maximum length of a message, of each argument, and of all extra fields together.
SHAPE_DEPTH = 40  # Arguments are truncated beyond this depth.
SEARCHED_CHARACTERS = 4 * RECORD_CHARACTERS  # How much of a container's own text is searched. That text is longer than its items.
CUT = hidden_items.CUT

_LONGEST_INTEGER = 1 << 1024  # Python refuses to print integers that are much longer.


def is_scalar(value: Any) -> bool:
    return value is None or type(value) in (bool, float) or (type(value) is int and abs(value) < _LONGEST_INTEGER)


class Printer:
    """Converts values to text, and truncates them once `room` characters are used up."""

    def __init__(self, room: int = RECORD_CHARACTERS) -> None:
        self.room = room

    def text(self, value: object, show: Callable[[Any], str] = str) -> str:
        try:
            text = show(value)
        except Exception:  # noqa: BLE001 - the rest of the record must still arrive
            text = f"<{type(value).__name__} that cannot be printed>"
        room, self.room = max(self.room, 100), self.room - len(text)  # Never truncate a short key.
        return text if len(text) <= room else text[:room] + CUT


class _Forms(dict[str, Any]):
    """Computes forms only when the message asks for them. Unneeded ones could be slow or emit warnings."""

    def __init__(self, value: Any, content: Fields, named: Collection[object]) -> None:
        super().__init__()
        self._value, self._content, self._named = value, content, named

    def __missing__(self, form: str) -> Any:
        if form == "repr":
            self.set_content(repr)
            self[form] = Printer().text(self._value, repr)
        elif form == "int":
            self[form] = hex(int(self._value))
        else:
            self[form] = float(self._value)
        return self[form]

    def set_content(self, *shows: Callable[[Any], str]) -> None:
        """Sets the content, minus the values that any of these texts hides. Enums are exempt: showing the name instead hides no secret."""
        content = self._content
        if isinstance(self._value, enum.Enum):
            self.update(content)
        elif content:
            for show in shows:
                content = hidden_items.hide(content, Printer(SEARCHED_CHARACTERS).text(self._value, show), self._named)
            self.update(content)


class Shaper(Printer):
    """Builds the shape of one argument."""

    def __call__(self, value: Any, named: Collection[object] = (), outer: tuple[int, ...] = ()) -> Any:
        """`named` lists the keys that the message formats as separate arguments. `outer` holds the `id` of each enclosing container."""
        self.room -= 2
        if is_scalar(value):
            self.room -= len(repr(value))
            return value
        if type(value) is str:
            return self.text(value)
        if id(value) in outer or len(outer) == SHAPE_DEPTH:
            text = CUT.strip() if id(value) not in outer else "[...]" if isinstance(value, list) else "{...}"
            return {"str": text, "repr": text}
        room = self.room
        try:
            content = self._content(value, named, (*outer, id(value)))
        except Exception:  # noqa: BLE001 - a container that cannot be read is sent as text only
            content = {}
        if content and type(value) in _TYPES.values():
            return content.get("list", content)
        forms = _Forms(value, content, named)
        printer = Printer() if content else self
        text = printer.text(value)
        # Drop the text, which could reveal items that were cut.
        if content and self.room <= 0 and len(text) >= min(room - self.room, RECORD_CHARACTERS):
            forms.set_content(str, repr)
            return forms.get("list", forms)
        forms.set_content(repr if outer else str)
        forms["str"] = text
        if outer:
            forms["repr"] = Printer().text(value, repr)
            printer.room -= len(forms["repr"]) - len(forms["str"])
        return forms

    def _content(self, value: Any, named: Collection[object], outer: tuple[int, ...]) -> Fields:
        # Reading such a mapping may be slow, or may modify it.
        if isinstance(value, Mapping) and not isinstance(value, dict) and "{" not in str(value):
            return {"dict": [[key, Shaper()(value[key])] for key in named]} if named else {}
        if isinstance(value, Mapping):
            pairs = [
                [key, Shaper()(value[key])] if key in named else [self(key, (), outer), self(value[key], (), outer)]
                for key in list(value)
                if self.room > 0 or key in named
            ]
            return {"dict": pairs if len(pairs) == len(value) else [*pairs, [CUT.strip(), True]]}
        if isinstance(value, (list, tuple)):
            items = [self(item, (), outer) for item in value if self.room > 0]
            return {"list" if isinstance(value, list) else "tuple": items if len(items) == len(value) else [*items, CUT.strip()]}
        if isinstance(value, bytes):
            return {"bytes": self.text(value[: RECORD_CHARACTERS + 1].decode("latin-1"))}
        return {"text": self.text(value, str.__str__)} if issubclass(type(value), str) else {}


class Printed:
    """Stands in for a value in the server, and prints the same way."""

    _forms: Fields

    def __str__(self) -> str:
        return str(self._forms["str"])

    def __repr__(self) -> str:
        with contextlib.suppress(KeyError):
            return str(self._forms["repr"])
        return str(self._forms["str"])


class Other(Printed):
    def __index__(self) -> int:
        return int(self._number("int"), 16)

    def __float__(self) -> float:
        return float(self._number("float"))

    def _number(self, form: str) -> Any:
        with contextlib.suppress(KeyError):
            return self._forms[form]
        raise TypeError(f"cannot convert {self} to {form}: only its text came from the server")


class Argument(Other):
    """Compares by text, for filters that drop repeated records. Dict keys must not use this class, or they could merge."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Argument) and str(self) == str(other)

    def __hash__(self) -> int:
        return hash(str(self))


class _Subclass(Printed):
    """Prints like the original until a filter modifies it, and like its built-in type after that."""

    _at_first: str | None = None

    def _content(self) -> str:
        return super(Printed, self).__repr__()

    def __str__(self) -> str:
        return super().__str__() if self._content() == self._at_first else super(Printed, self).__str__()

    def __repr__(self) -> str:
        return super().__repr__() if self._content() == self._at_first else self._content()


_TYPES = {"dict": dict, "list": list, "tuple": tuple, "bytes": bytes, "text": str}
_SUBCLASSES = {name: type(name.title(), (_Subclass, base), {}) for name, base in _TYPES.items()}
globals().update({cls.__name__: cls for cls in _SUBCLASSES.values()})  # So that pickle can find these classes.


def rebuild(shape: Any, other: type[Other] = Other) -> Any:
    if not isinstance(shape, dict):
        return list(map(rebuild, shape)) if type(shape) is list else shape
    value: Any = other()
    if (name := next(iter(shape))) in _TYPES:
        content = shape[name].encode("latin-1") if name == "bytes" else rebuild(shape[name])
        if "str" not in shape:
            return _TYPES[name](content)
        value = _SUBCLASSES[name](content)
        value._at_first = value._content()
    value._forms = shape
    return value
