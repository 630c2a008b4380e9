"""Converts `array.array` and numpy arrays to and from bytes and a dtype, for both markers and pickles.

Sending never imports numpy: a process that holds a numpy array has already done so."""

from __future__ import annotations

import functools
import math
import re
import sys
from array import array as PlainArray
from typing import Any

ITEM_BYTES = (1 << 31) - 1  # numpy stores the item size in a C int. Up to numpy 2.1, a larger size silently overflows.
NAMED_BYTES = 32  # The largest item size of a dtype whose name includes no size, such as "longdouble".

_DTYPE_PART = r"([^a-zA-Z?]*)([a-zA-Z?]*)(\d*)(?:\[\w*\])?"  # Splits dtypes like "<U8", "<M8[ns]" or "(2,3)f4,i8".


def _dtype_of(typecode: str) -> str:
    size = PlainArray(typecode).itemsize
    order = "|" if size == 1 else "<" if sys.byteorder == "little" else ">"
    return f"{order}{'f' if typecode in 'fd' else 'i' if typecode.islower() else 'u'}{size}"


DTYPES = {typecode: _dtype_of(typecode) for typecode in "bBhHiIqQlLfd"}  # The dtype for each numeric `array.array` typecode.


def rebuild_plain(items: memoryview, dtype: object, shape: list[int], typecode: object) -> PlainArray[Any] | None:
    """Returns None if no `array.array` has this dtype and shape. If several typecodes match, the sender's is preferred."""
    typecodes = [each for each in DTYPES if DTYPES[each] == dtype]
    if not typecodes or len(shape) != 1:
        return None
    array: PlainArray[Any] = PlainArray(str(typecode) if typecode in typecodes else typecodes[0])
    if shape[0] * array.itemsize != len(items):
        raise ValueError("its shape does not match the size of its buffer")
    array.frombytes(items)
    return array


@functools.cache
def has_numpy() -> bool:
    """Returns whether numpy is installed, without importing it."""
    import importlib.util

    return sys.modules.get("numpy") is not None or importlib.util.find_spec("numpy") is not None


def flat_bytes(array: Any) -> Any:
    """Returns the items as a byte array in C order, copying only when necessary."""
    numpy = sys.modules["numpy"]
    if not array.nbytes:
        return numpy.empty(0, "u1")
    if has_gaps(array.dtype):
        _copy_fields(numpy.asarray(array), array := numpy.zeros(array.shape, array.dtype))
    return numpy.ascontiguousarray(array).reshape(-1).view("u1")


def has_gaps(dtype: Any) -> bool:
    """Returns whether the fields leave gaps. In a view such as table[["name", "age"]], the gaps still hold the other columns' data."""
    fields = _fields(dtype)
    return bool(fields) and (sum(field.itemsize for field in fields) != dtype.base.itemsize or any(map(has_gaps, fields)))


def describe(dtype: Any) -> Any:
    """Returns the dtype in the notation of .npy files. Raises `TypeError` if the items would not survive the round trip."""
    if dtype.hasobject:
        raise TypeError(f"cannot send a numpy array with the dtype {dtype}: it holds references; send array.tolist()")
    if _is_extension(dtype):
        raise TypeError(f"cannot send a numpy array with the dtype {dtype}: it belongs to an extension; convert it with astype()")
    return sys.modules["numpy"].lib.format.dtype_to_descr(dtype)


def rebuild(items: memoryview, description: object, shape: list[int]) -> Any:
    """Returns a writable array backed by the memory of `items`."""
    import numpy  # type: ignore[import-not-found, unused-ignore]

    formats: Any = numpy.lib.format
    if min(shape, default=0) < 0 or math.prod(filter(None, shape)) * max(_item_bytes(description), 1) > sys.maxsize:
        raise ValueError("its shape is invalid")
    dtype = formats.descr_to_dtype(description)
    if dtype.hasobject:
        raise ValueError("its dtype holds references")
    if math.prod(shape) * dtype.itemsize != len(items):
        raise ValueError("its shape does not match the size of its buffer")
    return numpy.ndarray(shape, dtype, items)


def _item_bytes(description: Any) -> int:
    """Computes the item size without calling numpy. It may overestimate for spellings that .npy files don't use."""
    if isinstance(description, str):
        if "-" in description:
            raise ValueError("its dtype is invalid")
        size = sum(_part_bytes(*part) for part in re.findall(_DTYPE_PART, description) if any(part))
    elif isinstance(description, tuple):
        kind, shape = description
        lengths = [shape] if isinstance(shape, int) else shape
        if not all(isinstance(length, int) and length >= 0 for length in lengths):
            raise ValueError("its dtype is invalid")
        size = (_item_bytes(kind) or 4) * math.prod(lengths)  # ("U0", 8) means "U8".
    else:
        size = sum(_item_bytes(field[1] if len(field) == 2 else tuple(field[1:])) for field in description)
    if size > ITEM_BYTES:
        raise ValueError(f"an item of its dtype has more than {ITEM_BYTES} bytes (ITEM_BYTES)")
    return size


def _part_bytes(before: str, letters: str, digits: str) -> int:
    count: int = math.prod(map(int, re.findall(r"\d+", before)))
    return count * int(digits or NAMED_BYTES) * (4 if letters == "U" else 1)


def _fields(dtype: Any) -> list[Any]:
    return [dtype.base[name] for name in dtype.base.names or ()]


def _is_extension(dtype: Any) -> bool:
    if fields := _fields(dtype):
        return any(map(_is_extension, fields))
    return bool(dtype.base.isbuiltin == 2 or dtype.base.type.__module__ != "numpy")


def _copy_fields(source: Any, target: Any) -> None:
    for name in source.dtype.names or ():
        _copy_fields(source[name], target[name])
    if not source.dtype.names:
        target[...] = source
