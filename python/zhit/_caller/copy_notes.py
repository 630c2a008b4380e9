"""Adds the remedy to errors that an inexact copy of the script's code may have caused. Only the caller knows what it has copied."""

from __future__ import annotations

import functools
import sys
from collections.abc import Iterable, Iterator, Sequence
from types import MethodType
from typing import Any

from zhit._wire.copies import SCRIPT, is_definition
from zhit._wire.exception_parts import dict_of
from zhit._wire.failures import notes_of
from zhit.errors import ServerTraceback

NOTE = (
    "zhit: this job ran on a copy of your script's code, which may have caused this error; "
    "to run the original, pass import_script=True to the executor"
)

_SYMPTOMS = (NameError, RecursionError, AttributeError)  # What code raises if a copy lacks a name, or a library has lost track of a class.


def explain(error: BaseException, job: Sequence[Any]) -> None:
    """`job` holds an executor's function, its positional arguments and, optionally, its keyword arguments."""
    if sys.version_info >= (3, 11) and isinstance(error.__cause__, ServerTraceback) and _is_symptom(error):
        function, args, *kwargs = job
        values = (function, *args, *(kwargs[0].values() if kwargs else ()))
        if NOTE not in notes_of(error) and any(module in SCRIPT for module in _modules_of(values)):
            dict_of(error)["__notes__"] = [*notes_of(error), NOTE]  # `add_note` fails on a frozen dataclass.


def _is_symptom(error: BaseException) -> bool:
    """An error about `None` is nearly always the job's own bug. The text comes from `args`, because `str` could run the class's code."""
    args = vars(BaseException)["args"].__get__(error)
    is_about_none = any(type(text) is str and text.startswith("'NoneType' object ") for text in args)
    return isinstance(error, _SYMPTOMS) and not is_about_none


def _modules_of(values: Iterable[Any]) -> Iterator[str]:
    """Yields the modules that define the values' code. Runs none of their own code, because this must not raise on the job's thread."""
    for value in values:
        kind = type(value)
        if kind is functools.partial:
            yield from _modules_of((value.func, *value.args, *value.keywords.values()))
        elif kind is MethodType:
            yield from _modules_of((value.__func__, value.__self__))
        else:
            yield getattr(value if is_definition(value) else kind, "__module__", "")
