"""A class whose names are awkward for Java."""

import enum
from collections.abc import Callable
from typing import Any, NamedTuple, TypedDict

TEXTS = ['a"b', "c\\", "*/ d /*", "// e", "\\u000a f", "\\u0022", "g\nh", "größe", "名", "😀", "3d", "int", "word_count", "wordCount"]
TYPES = [
    "String",
    "Object",
    "Override",
    "List",
    "Zhit",
    "Impl",
    "Awkward",
    "LaterAwkward",
    "Ab",
    "AB",
    "a_b",
    "record",
    "Record",
    "T",
    "名",
    "Größe",
    "x" * 300,
]
METHODS = ["class", "null", "wait", "notify", "to_string", "hashCode", "get_class", "of", "later", "close", "to_zhit", "save_handle"]

Odd = enum.Enum("Odd", [*TEXTS, "values", "ODD", "Impl"])
A = enum.Enum("A", "A")
Size = enum.Enum("Size", ["Mb", "MB", "impl", "Impl"])
Huge = enum.Enum("Huge", [f"L{number}" for number in range(5000)])
Fields = TypedDict("Fields", dict.fromkeys([*TEXTS, *METHODS, "$", "field_values", "layout"], str))
Wide = NamedTuple("Wide", [(f"f{number}", float) for number in range(128)])


def says(name: str) -> Callable[..., str]:
    def method(_self: object) -> str:
        return name

    return method


class Awkward:
    r"""Ends */ a comment, **/ twice \u002a/ and \uZZZZ, in C:\users.

    @deprecated {@link Missing} <script> & </pre>
    """

    handles = tuple(type(name, (), {text: says(text) for text in METHODS}) for name in TYPES)

    def members(self) -> list[Odd]:
        return list(Odd)

    def size(self, size: Size) -> str:
        """Is \u202ereversed\r\0."""
        return size.name

    def huge(self, huge: Huge) -> Huge:
        return huge

    def names(self, members: list[Odd]) -> list[str]:
        return [member.name for member in members]

    def fields(self) -> Fields:
        return {name: name for name in Fields.__annotations__}

    def is_intact(self, fields: Fields) -> bool:
        return fields == self.fields()

    def all(self) -> list[Any]:
        return [kind() for kind in self.handles]

    def wide(self, a: A) -> Wide:
        return Wide(*[float(a.value)] * len(Wide._fields))

    def parameters(self, int: str, control: str, options: str, this: str, a_b: str, aB: str, *, equals: str = "", more: str = "") -> str:
        return int + control + options + this + a_b + aB + equals + more


for text in TEXTS + METHODS:
    if text != "close":
        setattr(Awkward, text, says(text))
