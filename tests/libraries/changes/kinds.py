"""Random types, their spelling and extreme values in C++ and Python, and the ways in which a release may change one."""

from __future__ import annotations

import dataclasses
import datetime
import enum
import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

INTEGERS = {
    "uint8_t": (0, 2**8 - 1),
    "int16_t": (-(2**15), 2**15 - 1),
    "uint16_t": (0, 2**16 - 1),
    "int": (-(2**31), 2**31 - 1),
    "unsigned": (0, 2**32 - 1),
    "int64_t": (1 - 2**63, 2**63 - 1),
}
NUMBERS = [*INTEGERS, "float", "double"]
# The type in C++ and its values, and the same in Python.
PLAIN = {
    "bool": ("bool", ["true"], "bool", ["True"]),
    "float": ("float", ["0.1F", "3e38F"], "float", ["0.1", "1e300"]),
    "double": ("double", ["0.1", "1e300"], "float", ["0.1", "1e300"]),
    "text": ("std::string", ['std::string("tea")'], "str", ['"tea"']),
    "pointer": ("const char *", ['"tea"'], "str", ['"tea"']),
    "bytes": ("std::vector<char>", ["std::vector<char>(1, -1)"], "bytes", ['b"\\xff"']),
    "duration": ("std::chrono::milliseconds", ["std::chrono::milliseconds(1500)"], "timedelta", ["timedelta(seconds=1.5)"]),
}
LEAVES = [*NUMBERS, "bool", "text", "bytes", "duration"]
CONTAINERS = {
    "optional": ("std::optional<{}>", "Optional[{}]"),
    "list": ("std::vector<{}>", "list[{}]"),
    "array": ("std::array<{}, 2>", "list[{}]"),
    "set": ("std::set<{}>", "set[{}]"),
    "map": ("std::map<std::string, {}>", "dict[str, {}]"),
    "tuple": ("std::tuple<{}>", "tuple[{}]"),
}
RECORDS = ["dataclass", "NamedTuple", "TypedDict"]  # C++ has one kind for all three.
ENUMS = ["Enum", "Flag"]
DEFAULT = 7


@dataclass(frozen=True)
class Kind:
    """A type. `keys` are the fields of a record, which match its `parts`, or the members of an enum, which match its `numbers`."""

    form: str
    parts: tuple[Kind, ...] = ()
    name: str = ""
    keys: tuple[str, ...] = ()
    numbers: tuple[int, ...] = ()
    has_default: bool = False  # As a field.

    def walk(self) -> Iterator[Kind]:
        for part in self.parts:
            yield from part.walk()
        yield self

    def spell(self, is_cpp: bool) -> str:
        if self.form in INTEGERS:
            return self.form if is_cpp else "int"
        if self.form in CONTAINERS:
            return CONTAINERS[self.form][not is_cpp].format(", ".join(part.spell(is_cpp) for part in self.parts))
        return self.name or str(PLAIN[self.form][0 if is_cpp else 2])

    def range(self, is_cpp: bool) -> tuple[int, int]:
        return INTEGERS[self.form if is_cpp else "int64_t"]

    def samples(self, is_cpp: bool) -> list[str]:
        """Returns expressions that include the extremes of each part."""
        own = self.spell(is_cpp)
        if self.form in INTEGERS:
            return [f"{own}({number})" for number in self.range(is_cpp)]
        if self.form in PLAIN:
            return list(PLAIN[self.form][1 if is_cpp else 3])
        if self.form in ENUMS:
            members = [f"{own}{'::' if is_cpp else '.'}{key}" for key in self.keys]
            return members + ([f"{own}({sum(self.numbers)})"] if self.form == "Flag" else [])
        columns = [part.samples(is_cpp) for part in self.parts] * (2 if self.form == "array" else 1)
        rows = [[column[row % len(column)] for column in columns] for row in range(max(map(len, columns)))]
        empty = {"optional": ["None"], "list": ["[]"], "array": [] if is_cpp else ["[]"]}.get(self.form, [])
        if is_cpp:
            braces = {"map": '{{{{"key", {}}}}}', "array": "{{{{{}}}}}"}.get(self.form, "{{{}}}")
            return [own + braces.format(", ".join(row)) for row in rows] + [f"{own}()" for _ in empty]
        if self.form in RECORDS:
            return [f"{own}({', '.join(map('{}={}'.format, self.keys, row))})" for row in rows]
        brackets = {"optional": "{}", "set": "{{{}}}", "map": '{{"key": {}}}', "tuple": "({},)"}.get(self.form, "[{}]")
        return [brackets.format(", ".join(row)) for row in rows] + empty

    def declaration(self, is_cpp: bool) -> str:
        if self.form in ENUMS:
            members = list(map("{} = {}".format, self.keys, self.numbers))
            return (
                f"enum class {self.name} {{ {', '.join(members)} }};" if is_cpp else f"class {self.name}({self.form}): {'; '.join(members)}"
            )
        if is_cpp:
            return f"struct {self.name} {{ {' '.join(f'{part.spell(True)} {key};' for key, part in zip(self.keys, self.parts))} }};"
        default = "" if self.form == "TypedDict" else f" = {DEFAULT}"
        fields = "; ".join(f"{key}: {part.spell(False)}{default * part.has_default}" for key, part in zip(self.keys, self.parts))
        return f"@dataclass\nclass {self.name}: {fields}" if self.form == "dataclass" else f"class {self.name}({self.form}): {fields}"

    def binding(self) -> str:
        if self.form in ENUMS:
            members = "".join(f'.value("{key}", {self.name}::{key})' for key in self.keys)
            return f'server.enumeration<{self.name}>("{self.name}"){members}{".flags()" * (self.form == "Flag")};'
        default = f" = {DEFAULT}"
        fields = "".join(f'.field("{key}{default * part.has_default}", &{self.name}::{key})' for key, part in zip(self.keys, self.parts))
        return f'server.record<{self.name}>("{self.name}"){fields};'

    def holds(self, value: Any, is_cpp: bool) -> bool:
        """Returns whether Python code that was written for this type can use the value. Further fields do no harm."""
        if self.form in INTEGERS:
            return isinstance(value, int) and self.range(is_cpp)[0] <= value <= self.range(is_cpp)[1]
        if self.form in PLAIN:
            classes = {"bool": bool, "float": (float, int), "str": str, "bytes": bytes, "timedelta": datetime.timedelta}
            return isinstance(value, classes[str(PLAIN[self.form][2])])  # type: ignore[arg-type]
        if self.form in ENUMS:
            if not is_cpp:
                return isinstance(value, enum.Enum) and type(value).__name__ == self.name
            return value in self.keys if self.form == "Enum" else isinstance(value, int) and not value & ~sum(self.numbers)
        if self.form == "optional":
            return value is None or self.parts[0].holds(value, is_cpp)
        items = self._items_of(value, is_cpp)
        if items is None:
            return False
        parts = self.parts if self.name or self.form == "tuple" else self.parts * (2 if self.form == "array" and is_cpp else len(items))
        return len(parts) == len(items) and all(part.holds(item, is_cpp) for part, item in zip(parts, items))

    def _items_of(self, value: Any, is_cpp: bool) -> list[Any] | None:
        if self.form in RECORDS:
            if not is_cpp and self.form != "TypedDict":
                is_own = type(value).__name__ == self.name and dataclasses.is_dataclass(value) == (self.form == "dataclass")
                value = {key: getattr(value, key) for key in self.keys if hasattr(value, key)} if is_own else None
            return [value[key] for key in self.keys if key in value] if isinstance(value, dict) else None
        if self.form == "map":
            return list(value.values()) if isinstance(value, dict) else None
        wanted = tuple if self.form == "tuple" else set if self.form == "set" and not is_cpp else list
        value = value.tolist() if hasattr(value, "tolist") else value
        return list(value) if isinstance(value, wanted) else None


class Dice(random.Random):
    """Creates and changes the types of one pair, whose number is part of each name."""

    def __init__(self, seed: int, number: int) -> None:
        super().__init__(f"{seed} {number}")
        self._names = (f"T{number}x{count}" for count in range(1000))

    def kind(self, depth: int, may_be_null: bool = True) -> Kind:
        forms = [*CONTAINERS, *RECORDS, *ENUMS][not may_be_null :]
        form = self.choice(forms if depth > 0 else [*LEAVES, *ENUMS])
        if form in ENUMS:
            return Kind(form, name=next(self._names), keys=("RED", "BLUE"), numbers=(1, 2))
        if form == "set":
            return Kind(form, (Kind(self.choice(["int16_t", "int", "text"])),))
        count = 0 if form in LEAVES else 2 if form in ("tuple", *RECORDS) else 1
        parts = tuple(self.kind(self.randrange(depth), form != "optional") for _ in range(count))
        return Kind(form, parts, next(self._names), ("first", "second")) if form in RECORDS else Kind(form, parts)

    def change(self, kind: Kind, may_be_null: bool = True) -> Kind:
        if kind.parts and kind.form != "set" and self.random() < (0.3 if kind.name else 0.6):
            index = self.randrange(len(kind.parts))
            changed = self.change(kind.parts[index], kind.form != "optional")
            return replace(kind, parts=(*kind.parts[:index], changed, *kind.parts[index + 1 :]))
        options = list(self._changes(kind))
        if may_be_null and kind.form != "optional":
            options.append(Kind("optional", (kind,)))
        return self.choice(options)

    def _changes(self, kind: Kind) -> Iterator[Kind]:
        yield self.kind(self.randrange(2), False)
        if kind.name:
            yield replace(kind, name=next(self._names))
            yield replace(kind, keys=(self.choice([kind.keys[0].title(), "OTHER"]), *kind.keys[1:]))
            yield replace(kind, keys=kind.keys[::-1], parts=kind.parts[::-1])
            yield replace(kind, form=self.choice(ENUMS if kind.form in ENUMS else RECORDS))
        if kind.form in ENUMS:
            yield from [replace(kind, keys=(*kind.keys, "GREEN"), numbers=(*kind.numbers, 4))] * 2
            yield Kind("text")
        elif kind.form in RECORDS:
            for added in *[Kind("int", has_default=True)] * 3, Kind("int"), Kind("pointer"), Kind("optional", (Kind("text"),)):
                yield replace(kind, keys=(*kind.keys, "third"), parts=(*kind.parts, added))
            yield Kind("map", kind.parts[:1])
        elif kind.form in NUMBERS:
            yield from map(Kind, self.sample(NUMBERS, 6))
        elif kind.form in LEAVES:
            yield from (Kind(self.choice(LEAVES)), Kind("list", (Kind("uint8_t"),)))
        elif kind.form == "optional":
            yield kind.parts[0]
        else:
            item = kind.parts[0]
            yield from (Kind("list", (item,)), Kind("array", (item,)), Kind("tuple", (item, item)))
            if kind.form == "set":
                yield Kind("set", (Kind("int64_t"),))
