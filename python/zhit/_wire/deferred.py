"""Copies what Python evaluates only on demand: annotations since 3.14, and the values of aliases and type parameters since 3.12.

The caller evaluates what it can without resolving a lazy import, and sends the values. The rest is left for the server to evaluate on
demand, so a job that never looks at an annotation cannot fail because of it.

Frozen (python/README.md): add no further cases. The exact way is a module, or `import_script=True`."""

from __future__ import annotations

import builtins
import contextlib
import functools
import sys
import typing
from collections.abc import Callable
from types import FunctionType, GenericAlias, ModuleType
from typing import Any

from zhit._wire import lazy, mentions, portable
from zhit._wire.mentions import IsLocal

CanCopy = Callable[[object], bool]
Part = functools.partial[Any]  # A partial of `portable.evaluate`.

TEXTS_KEPT = 256  # The maximum number of functions whose annotations are cached as text. A closure is copied anew for each job.

_IMPORTS = (ModuleType, lazy.PLACEHOLDER or ModuleType)


def annotate_of(item: Any, can_copy: CanCopy, is_local: IsLocal) -> Part:
    """Returns the `__annotate__` for the copy of a function or class."""
    library, own = _annotationlib(), item.__annotate__
    annotate = _without_lazy_imports(own, item)
    try:
        values = _values(item, annotate, own)
    except Exception as error:  # noqa: BLE001 - an annotation may be any expression
        return functools.partial(portable.annotate, {"": _part("error", f"the annotations of {item.__qualname__} raised {error!r}", "")})
    parts, texts = {}, _texts(annotate, item)
    for name, value in values.items():
        text = texts[name] if name in texts else library.type_repr(value)
        if reference := _reference_of(value, text, annotate, own, can_copy, is_local):
            parts[name] = reference
        elif isinstance(item, type):
            parts[name] = _mention_of(value, text, can_copy, is_local)
        else:  # The classes in a function's annotations have always travelled with it.
            parts[name] = _copy_of(value, text, can_copy)
    return functools.partial(portable.annotate, parts)


def attribute_of(symbol: Any, name: str, can_copy: CanCopy, is_local: IsLocal) -> Part:
    """Returns a function that gives the server the "value", "bound", "constraints" or "default" of an alias or type parameter."""
    own = getattr(symbol, f"evaluate_{name}", None)
    try:
        if (evaluate := _without_lazy_imports(own, None)) is own:
            value, text = getattr(symbol, f"__{name}__"), f"{symbol.__name__}.__{name}__"
        else:
            library = _annotationlib()
            value, text = (library.call_evaluate_function(evaluate, each) for each in (library.Format.FORWARDREF, library.Format.STRING))
    except Exception as error:  # noqa: BLE001 - it may be any expression
        return _part("error", str(error), "")
    if evaluate is not own and (reference := _reference_of(value, text, evaluate, own, can_copy, is_local)):
        return reference
    # The classes in a bound have always travelled with their type parameter.
    if name in ("bound", "constraints") and (found := mentions.pickled(value, is_local)) and found.names_script():
        return _copy_of(value, text, can_copy)
    return _mention_of(value, text, can_copy, is_local)


def copies_classes(parameter: Any, is_local: IsLocal) -> bool:
    """Returns whether a type parameter would bring classes of the script along."""
    names = ("bound", "constraints") if type(parameter) is typing.TypeVar else ()
    return any(attribute_of(parameter, name, lambda _: True, is_local).args[0] == "value" for name in names)


def is_reference(kind: type) -> bool:
    return kind.__name__ == "ForwardRef" and kind.__module__ == "annotationlib"


def reduce_reference(reference: Any, can_copy: CanCopy, is_local: IsLocal) -> Any:
    """Reduces a `ForwardRef`, which holds all globals of its module. The copy gets only the names in its expression.

    If one of them is undefined, the reference cannot be evaluated, so the script's definitions and data among the others stay behind."""
    names, extra = None, reference.__extra_names__  # Python invents the extra names for the parts that it has already evaluated.
    if reference.__globals__ is not None:
        scope, used = {**reference.__globals__, **_cells_of(reference)}, _names_in(_parsed(reference.__forward_arg__))
        names = {name: scope[name] for name in sorted(used & scope.keys())}
        if used.difference(scope, extra or (), getattr(reference.__owner__, "__dict__", ()), vars(builtins)):
            names = _without_script({name: value for name, value in names.items() if not _is_data(value)}, is_local)
            extra = extra and _without_script(extra, is_local)
        names = {name: value for name, value in names.items() if can_copy(value)}
    kept = ("__forward_is_argument__", "__forward_is_class__", "__forward_module__", "__owner__")
    slots = {"__globals__": names, "__extra_names__": extra, **{name: getattr(reference, name) for name in kept}}
    return type(reference), (reference.__forward_arg__,), (None, slots)


def _parsed(text: str) -> Any:
    import ast  # Already imported by annotationlib.

    with contextlib.suppress(SyntaxError):  # The text of a lambda, for example, is its `repr`.
        return typing.cast(ast.Tuple, ast.parse(f"({text},)", mode="eval").body).elts[0]  # The tuple allows `*Ts`.
    return ast.Constant(None)


def _names_in(tree: Any) -> set[str]:
    import ast

    return {node.id for node in ast.walk(tree) if type(node) is ast.Name}


def _is_data(value: object) -> bool:
    kind = type(value)
    return not issubclass(kind, (type, GenericAlias, FunctionType, *_IMPORTS)) and kind.__module__ not in ("typing", "typing_extensions")


def _narrowed(text: str, scope: dict[str, Any], owner: object) -> tuple[str, dict[str, object]]:
    """Evaluates the parts of an expression that read data, so that `settings.limit` does not send all of `settings`.

    Returns the remaining expression and its variables."""
    import ast  # Already imported by annotationlib.

    known = {name: value for name, value in scope.items() if type(value) is not lazy.PLACEHOLDER}
    tree = _parsed(text)
    data = {name for name in _names_in(tree) & known.keys() if _is_data(known[name])}
    values: dict[str, object] = {}

    class Narrower(ast.NodeTransformer):
        def visit(self, node: Any) -> Any:
            if type(node) is ast.Name and node.id in scope:
                values[node.id] = scope[node.id]
            elif type(node) in (ast.Attribute, ast.Subscript, ast.Call) and data & _names_in(node):
                with contextlib.suppress(Exception):  # The part may have an undefined name too.
                    value = _annotationlib().ForwardRef(ast.unparse(node), owner=owner).evaluate(globals=known)
                    name = f"_zhit_{len(values)}"
                    values[name] = value
                    return ast.Name(name)
                if isinstance(access := getattr(node, "func", node), (ast.Attribute, ast.Subscript)) and ast.unparse(access.value) in data:
                    return node  # The server cannot evaluate it either, because the data stays behind.
            return self.generic_visit(node)

    tree = Narrower().visit(tree)
    return ast.unparse(tree) if data else text, values


def _without_script(names: dict[str, object], is_local: IsLocal) -> dict[str, object]:
    pickled = {name: mentions.pickled(value, is_local) for name, value in names.items()}
    return {name: names[name] for name, found in pickled.items() if type(names[name]) in _IMPORTS or (found and not found.names_script())}


def _annotationlib() -> Any:
    return __import__("annotationlib")


def _values(item: Any, annotate: Any, own: Any) -> Any:
    """Evaluates annotations without filling a class's cache. Otherwise its next copy would take them for the caller's, and copy more."""
    library = _annotationlib()
    if annotate is own:
        if not isinstance(item, type) or "__annotations_cache__" in vars(item):
            return library.get_annotations(item, format=library.Format.FORWARDREF)
        with contextlib.suppress(Exception):  # An undefined name needs the slower way.
            return annotate(library.Format.VALUE)
    return library.call_annotate_function(annotate, library.Format.FORWARDREF, owner=item)


def _part(form: str, content: object, text: str) -> Part:
    return functools.partial(portable.evaluate, form, content, text)


def _reference_of(value: object, text: str, evaluate: Any, own: Any, can_copy: CanCopy, is_local: IsLocal) -> Part | None:
    """Returns a part if the value has an undefined name. `evaluate` produced it, and is `own` or its variant without lazy imports."""
    if not (inner := _unresolved(value)):
        return None
    rest, names = _narrowed(text, {**(inner.__globals__ if evaluate is own else own.__globals__), **_cells_of(inner)}, inner.__owner__)
    whole = type(inner)(rest, owner=inner.__owner__, is_class=inner.__forward_is_class__)
    whole.__globals__ = {name: value for name, value in names.items() if type(value) in _IMPORTS}
    mentioned = {name: _mention_of(value, name, can_copy, is_local) for name, value in names.items() if type(value) not in _IMPORTS}
    return _part("reference", (whole, mentioned), text)


def _copy_of(value: object, text: str, can_copy: CanCopy) -> Part:
    return _part("value", value, text) if can_copy(value) else _uncopied(text)


def _mention_of(value: object, text: str, can_copy: CanCopy, is_local: IsLocal) -> Part:
    found = mentions.pickled(value, is_local)
    return _part("pickle", tuple(found), text) if found and can_copy(found.parts) else _uncopied(text)


def _uncopied(text: str) -> Part:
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


def has_deferred_annotations(item: Any) -> bool:
    """Returns False if the annotations are ordinary attributes, as before Python 3.14 or with `from __future__ import annotations`."""
    if sys.version_info < (3, 14):
        return False
    if isinstance(item, type):
        return vars(item).get("__annotate_func__") is not None and vars(item).keys().isdisjoint(("__annotate__", "__annotations__"))
    return item.__annotate__ is not None
