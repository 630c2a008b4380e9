"""Copies what Python evaluates only on demand: annotations since 3.14, and the values of aliases and type parameters since 3.12.

The caller evaluates what it can without resolving a lazy import, and sends the values. The rest is left for the server to evaluate on
demand, so a job that never looks at an annotation cannot fail because of it."""

from __future__ import annotations

import contextlib
import functools
import io
import pickle
import sys
import typing
from collections.abc import Callable
from types import FunctionType
from typing import Any

from zhit._wire import lazy, portable

CanCopy = Callable[[object], bool]
Part = Callable[..., Any]  # A partial of `portable.evaluate`.

TEXTS_KEPT = 256  # The maximum number of functions whose annotations are cached as text. A closure is copied anew for each job.


def annotate_of(item: Any, can_copy: CanCopy, is_local: Callable[[object], bool]) -> Part:
    """Returns the `__annotate__` for the copy of a function or class. `is_local` says whether an object cannot be pickled by name."""
    library, own = _annotationlib(), item.__annotate__
    annotate = _without_lazy_imports(own, item)
    try:
        if annotate is own:
            values = library.get_annotations(item, format=library.Format.FORWARDREF)
        else:
            values = library.call_annotate_function(annotate, library.Format.FORWARDREF, owner=item)
    except Exception as error:  # noqa: BLE001 - an annotation may be any expression
        return functools.partial(portable.annotate, {"": _part("error", f"the annotations of {item.__qualname__} raised {error!r}", "")})
    parts, texts = {}, _texts(annotate, item)
    for name, value in values.items():
        text = texts[name] if name in texts else library.type_repr(value)
        # Needed by: programs written for 0.13.0, whose servers did not have to import the modules in a class's annotations.
        data = _pickled(value, is_local) if isinstance(item, type) else None
        parts[name] = _part("pickle", data, text) if data else _part_of(value, text, annotate, own, can_copy)
    return functools.partial(portable.annotate, parts)


def attribute_of(symbol: Any, name: str, can_copy: CanCopy) -> Part:
    """Returns a function that gives the server the "value", "bound", "constraints" or "default" of an alias or type parameter."""
    own = getattr(symbol, f"evaluate_{name}", None)
    try:
        if (evaluate := _without_lazy_imports(own, None)) is own:
            return _part_of(getattr(symbol, f"__{name}__"), f"{symbol.__name__}.__{name}__", None, None, can_copy)
        library = _annotationlib()
        value, text = (library.call_evaluate_function(evaluate, each) for each in (library.Format.FORWARDREF, library.Format.STRING))
    except Exception as error:  # noqa: BLE001 - it may be any expression
        return _part("error", str(error), "")
    return _part_of(value, text, evaluate, own, can_copy)


def is_reference(kind: type) -> bool:
    return kind.__name__ == "ForwardRef" and kind.__module__ == "annotationlib"


def reduce_reference(reference: Any, can_copy: CanCopy) -> Any:
    """Reduces a `ForwardRef`, which holds all globals of its module. The copy gets only the names in its expression."""
    import ast  # Already imported by annotationlib.

    text = reference.__forward_arg__
    names: dict[str, object] | None = None
    if reference.__globals__ is not None:
        scope = {**reference.__globals__, **_cells_of(reference)}
        try:
            used = {node.id for node in ast.walk(ast.parse(f"({text},)")) if type(node) is ast.Name}
        except SyntaxError:
            used = set()
        names = {name: scope[name] for name in sorted(used) if name in scope and can_copy(scope[name])}
    kept = ("__forward_is_argument__", "__forward_is_class__", "__forward_module__", "__owner__", "__extra_names__")
    return type(reference), (text,), (None, {"__globals__": names, **{name: getattr(reference, name) for name in kept}})


def _annotationlib() -> Any:
    return __import__("annotationlib")


def _part(form: str, content: object, text: str) -> Part:
    return functools.partial(portable.evaluate, form, content, text)


def _part_of(value: object, text: str, evaluate: Any, own: Any, can_copy: CanCopy) -> Part:
    """`evaluate` has produced the value, and is `own` or its variant without lazy imports."""
    if evaluate and (inner := _unresolved(value)):
        whole = type(inner)(text, owner=inner.__owner__, is_class=inner.__forward_is_class__)
        whole.__globals__ = {**(inner.__globals__ if evaluate is own else own.__globals__), **_cells_of(inner)}
        return _part("reference", whole, text)
    if can_copy(value):
        return _part("value", value, text)
    return _part("error", f"cannot copy {text} to the server; move it into a module, or pass import_script=True to an Executor", text)


def _unresolved(value: object) -> Any:
    """Returns a `ForwardRef` inside the value that stands for an undefined name. One that stands for a quoted string has no globals."""
    if is_reference(type(value)):
        return value if getattr(value, "__globals__", None) is not None else None
    members = value if type(value) is list or type(value) is tuple else typing.get_args(value)
    return next(filter(None, map(_unresolved, members)), None)


def _cells_of(reference: Any) -> dict[str, object]:
    """Returns the variables of enclosing functions that the reference can see."""
    cells, found = reference.__cell__, {}
    for name, cell in (cells if type(cells) is dict else {reference.__forward_arg__: cells} if cells else {}).items():
        with contextlib.suppress(ValueError):  # It may have no value yet.
            found[name] = cell.cell_contents
    return found


def _without_lazy_imports(function: Any, owner: Any) -> Any:
    """Returns a variant of the function for which the lazy imports that it uses are undefined, or the function if it uses none."""
    if not lazy.PLACEHOLDER or type(function) is not FunctionType or (owner and function.__module__ != owner.__module__):
        return function
    names = function.__globals__
    if lazy.PLACEHOLDER not in (type(names.get(name)) for name in function.__code__.co_names):
        return function
    resolved = {name: value for name, value in list(names.items()) if type(value) is not lazy.PLACEHOLDER}
    return FunctionType(function.__code__, resolved, None, function.__defaults__, function.__closure__)


def _texts(annotate: Any, owner: Any) -> dict[str, str]:
    library = _annotationlib()
    # The text depends only on the code, except in a class, and where `typing` or `dataclasses` has written the function.
    is_fixed = type(owner) is FunctionType and type(annotate) is FunctionType and annotate.__module__ == owner.__module__
    texts = _texts_by_code(annotate.__code__) if is_fixed else {}
    if not texts:
        with contextlib.suppress(Exception):  # Python cannot recover the text of every expression.
            texts.update(library.call_annotate_function(annotate, library.Format.STRING, owner=owner))
    return texts


@functools.lru_cache(TEXTS_KEPT)
def _texts_by_code(_: object) -> dict[str, str]:
    return {}


def _pickled(value: object, is_local: Callable[[object], bool]) -> bytes | None:
    """Returns the value as a pickle of its own, provided that the server can import all of its parts."""

    class Pickler(pickle.Pickler):
        def reducer_override(self, part: object) -> Any:
            if is_reference(type(part)) or is_local(part):
                raise pickle.PicklingError
            return NotImplemented

    try:
        Pickler(file := io.BytesIO(), pickle.HIGHEST_PROTOCOL).dump(value)
    except Exception:  # noqa: BLE001 - each type raises its own errors
        return None
    return file.getvalue()


def has_deferred_annotations(item: Any) -> bool:
    """Returns False if the annotations are ordinary attributes, as before Python 3.14 or with `from __future__ import annotations`."""
    if sys.version_info < (3, 14):
        return False
    if isinstance(item, type):
        return vars(item).get("__annotate_func__") is not None and vars(item).keys().isdisjoint(("__annotate__", "__annotations__"))
    return item.__annotate__ is not None
