"""The client in Python. clients.py describes the commands."""

from __future__ import annotations

import array
import json
import sys
from collections.abc import Callable
from functools import partial

import numpy
import zhit

DTYPES = {"i8": "int8", "i16": "int16", "u16": "uint16", "i32": "int32", "u32": "uint32", "i64": "int64", "u64": "uint64"}
DTYPES |= {"f32": "float32", "f64": "float64"}
CONTAINERS: dict[str, tuple[str, Callable[[int], object]]] = {
    "bytes": ("bytes", lambda count: b"x" * count),
    "bytearray": ("bytes", lambda count: bytearray(b"x") * count),
    **{f"numpy {dtype}": (item, partial(numpy.ones, dtype=dtype)) for item, dtype in DTYPES.items()},
    "array.array of doubles": ("f64", lambda count: array.array("d", [0.37]) * count),
    "list of int": ("i32", lambda count: [number % 100 for number in range(count)]),
    "list of float": ("f64", lambda count: [number * 0.37 for number in range(count)]),
    "str": ("text", lambda count: "0123456789" * (count // 10)),
}


def call(method: Callable[[object], object], value: object, count: int) -> str | None:
    try:
        result = method(value)
    except ValueError:
        return "refused"
    if (result if isinstance(result, int) else len(result)) != count:  # type: ignore[arg-type]
        sys.exit("cannot measure: a result is wrong")
    return None


def main() -> None:
    print(json.dumps({name: item for name, (item, _) in CONTAINERS.items()}), flush=True)
    with zhit.Pool(address=sys.argv[1]).open() as hit:
        for line in sys.stdin:
            command, *words = line.strip().split("\t")
            if command == "prepare":
                (item, make), direction, count = CONTAINERS[words[0]], words[1], int(words[2])
                prepared = partial(call, getattr(hit, f"{direction}_{item}"), count if direction == "down" else make(count), count)
            print(json.dumps(prepared() if command == "call" else None), flush=True)


if __name__ == "__main__":
    main()
