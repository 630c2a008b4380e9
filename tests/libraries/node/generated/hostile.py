"""A class whose names could break generated code. hostile.test.mts repeats TEXTS."""

from __future__ import annotations

import enum
import re
from pathlib import Path
from typing import Any, TypedDict

TEXTS = ["class", "new", "get", "delete", "a b", "0", "größe", '"', "'", "*/", "//", "\\", "\\u0022", "`${x}`", "$readText", "\n", "\u2028"]
SPECIAL = ["then", "then_", "constructor", "toString"]
# The name of each class that generated code mentions, in two spellings that give the same identifier.
RUNTIME = Path(__file__).parents[4] / "codegen/src/typescript/runtime.ts"
WORDS = sorted({*re.findall(r"\b[A-Z]\w+", RUNTIME.read_text()), "Promise", "Partial", "ReadonlyMap", "Float64Array", "Hostile"})
KEYWORDS = ["zhit", "handleOf", "await", "typeof", "undefined", "never", "value", "fields", "instance"]
CLASSES = [*WORDS, *map(str.lower, WORDS), "LaterHostile", "ChainedHostile", *KEYWORDS, *map(str.upper, KEYWORDS), *TEXTS]
# If this text became a directive, the compiler would report that no error follows.
DOC = "Costs $readText. */ throw 1; /*\n\n/ \u2028 \\u002a/\n@internal\n@ts-expect-error"

Fields = TypedDict("Fields", dict.fromkeys([*TEXTS, *SPECIAL, "__proto__"], float))  # type: ignore[misc]
Member = enum.Enum("Member", [*TEXTS, *SPECIAL])  # type: ignore[misc]
Bits = enum.Flag("Bits", [*TEXTS, *SPECIAL])  # type: ignore[misc]
Fields.__doc__ = Member.__doc__ = Bits.__doc__ = DOC


class Hostile:
    __doc__ = DOC
    handles = tuple(type(name, (), {"__doc__": DOC}) for name in CLASSES)

    def fields(self, value: Fields) -> Fields:
        assert set(value) == set(Fields.__annotations__), value
        return value

    def member(self, value: Member) -> Member:
        return value

    def bits(self, value: Bits) -> Bits:
        return value

    def parameters(self, args: int, options: int, function: int, constructor: int = 0, __proto__: int = 0) -> list[int]:
        return [args, options, function, constructor, __proto__]


class Empty:
    pass


def returning(name: str) -> Any:
    def method(_: object) -> str:
        return name

    method.__doc__ = DOC
    return method


for each in TEXTS + SPECIAL:
    setattr(Hostile, each, returning(each))
