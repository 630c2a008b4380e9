"""Finds the doc strings that a class's author wrote, for callers that generate code."""

from __future__ import annotations

import enum
import re
import sys
from typing import Any

from zhit._wire import values

_SIGNATURE = r"\w+\(.*\)( -> .*)?"  # What a dataclass or named tuple gets as its doc string. It shows defaults, which may be secret.


def of_class(cls: type) -> str:
    doc = cls.__doc__ if "__doc__" in vars(cls) else None
    if not isinstance(doc, str) or _is_standard(cls.__module__):
        return ""
    if (values.has_fields(cls) or hasattr(cls, "_fields")) and (doc == cls.__name__ or re.fullmatch(_SIGNATURE, doc, re.DOTALL)):
        return ""
    return "" if issubclass(cls, enum.Enum) and doc == "An enumeration." else _cleaned(doc)


def of_method(method: Any, definer: type) -> str:
    doc = getattr(method, "__doc__", None)
    if not isinstance(doc, str) or doc == type(method).__doc__:  # A callable object, such as a partial, shows that of its class.
        return ""
    origin = getattr(getattr(method, "__objclass__", method), "__module__", None)
    return "" if _is_standard(definer.__module__) or _is_standard(origin) else _cleaned(doc)


def _cleaned(doc: str) -> str:
    import inspect  # Imported late, because it slows down the start.

    return inspect.cleandoc(doc).strip().encode(errors="replace").decode()


def _is_standard(module: object) -> bool:
    """Goes by the file, because a user's module may have a standard name."""
    path = str(getattr(sys.modules.get(str(module)), "__file__", ""))
    return module in sys.builtin_module_names or (path.startswith(values.STANDARD_LIBRARY) and "-packages" not in path)
