"""Removes from a container's shape any values that its own text hides, such as the password in a SQLAlchemy URL.

Otherwise they would leak: once a caller's filter copies or changes the container, it prints as a plain dict, list or tuple.

Frozen (python/README.md): add no further cases. The exact way is to add the filter in `setup`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from typing import Any

CUT = " [cut]"
HIDDEN = "[hidden]"  # Not "***", which filters write: that must register as a change, or the container would keep its original text.


def hide(shape: dict[str, Any], text: str, named: Collection[object]) -> dict[str, Any]:
    """Returns a subclass's content without the values that `text` hides. The `named` keys keep theirs, since the message prints them."""
    leaves = list(_leaves(shape))
    if _shows_in_order(text, leaves):
        return shape
    if "text" in shape:
        return shape if shape["text"].removesuffix(CUT) in text else {"text": text}
    if "bytes" in shape:
        return {"bytes": HIDDEN}
    return _without(shape, _missing(text, leaves), named)  # type: ignore[no-any-return]


def _shows_in_order(text: str, leaves: list[tuple[str, str]]) -> bool:
    """Returns whether all leaves appear in `text` in order. This is the fast path for most containers."""
    position = 0
    for quoted, _ in leaves:
        position = text.find(quoted, position)
        if position < 0:
            return False
        position += len(quoted)
    return True


def _missing(text: str, leaves: list[tuple[str, str]]) -> set[tuple[str, str]]:
    """Returns the leaves that `text` hides. It counts occurrences, because a password may equal the user name or be part of it."""
    found: dict[tuple[str, str], str] = {}
    expected = []
    for (quoted, bare), count in Counter(leaves).items():
        form = quoted if quoted in text else bare
        if form in text:
            found[quoted, bare] = form
            expected += [form] * count
    all_expected = "\0".join(expected)
    shown = {leaf for leaf, form in found.items() if text.count(form) >= all_expected.count(form)}
    return set(leaves) - shown


def _leaves(shape: Any) -> Iterator[tuple[str, str]]:
    """Yields the spellings of each key and value. A dict's pairs are stored as lists."""
    if (kind := _kind_of(shape)) is not None:
        yield from _leaves(shape[kind])
    elif isinstance(shape, list):
        for item in shape:
            yield from _leaves(item)
    elif spellings := _spellings(shape):
        yield spellings


def _kind_of(shape: Any) -> str | None:
    if isinstance(shape, dict):
        for kind in "dict", "list", "tuple":
            if kind in shape:
                return kind
    return None


def _spellings(shape: Any) -> tuple[str, str] | None:
    """Returns how `repr` and `str` print a value, without quotes, or None if the value cannot be a secret."""
    if shape is None or isinstance(shape, bool) or shape in ("", CUT.strip(), HIDDEN):
        return None
    if isinstance(shape, str):
        bare = shape.removesuffix(CUT)
        return repr(bare)[1:-1], bare
    if not isinstance(shape, dict):
        return repr(shape), repr(shape)
    if "str" in shape:
        quoted = shape["repr" if "repr" in shape else "str"]
        return quoted.removesuffix(CUT), shape["str"].removesuffix(CUT)
    if "text" in shape:
        return _spellings(shape["text"])
    bare = shape["bytes"].removesuffix(CUT)
    return repr(bare.encode("latin-1"))[2:-1], bare


def _without(shape: Any, missing: set[tuple[str, str]], named: Collection[object] = ()) -> Any:
    """Replaces the missing values with `HIDDEN`. Keys are kept, because filters look for them."""
    if isinstance(shape, list):
        return [_without(item, missing) for item in shape]
    kind = _kind_of(shape)
    if kind is None:
        return HIDDEN if _spellings(shape) in missing else shape
    if kind == "dict":
        content = [[key, item if isinstance(key, str) and key in named else _without(item, missing)] for key, item in shape[kind]]
    else:
        content = _without(shape[kind], missing)
    return shape if content == shape[kind] else {kind: content}  # Drop a changed container's text, which would reveal the value.
