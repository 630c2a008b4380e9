"""Functions that rebuild parts of a copy in the server. Their code travels inside the pickle, so the server's release doesn't matter.

They run without this module's globals, and must import whatever they need.

Frozen (python/README.md): add no further cases. The exact way is a module, or `import_script=True`."""

from __future__ import annotations

import builtins
from collections.abc import Callable, Mapping
from types import FunctionType
from typing import Any


def reduce(function: Any) -> Any:
    return FunctionType, (function.__code__, {"__builtins__": builtins}, None, function.__defaults__)


def evaluate(form: str, content: Any, text: str, format: int = 1) -> Any:
    """Returns one deferred value in an `annotationlib.Format`: 1 is VALUE, 3 is FORWARDREF and 4 is STRING."""
    if format == 4:
        return text
    if form == "value":
        return content
    try:
        if form == "error":
            raise NameError(content)
        if form == "reference":
            reference, mentioned = content
            reference.__globals__.update({name: part(format) for name, part in mentioned.items()})
            return reference.evaluate(format=format)
        data, parts = content
        loader = type("Unpickler", (__import__("pickle").Unpickler,), {"persistent_load": lambda _, position: parts[position]()})
        return loader(__import__("io").BytesIO(data)).load()
    except Exception:
        if format != 3:
            raise
        return __import__("annotationlib").ForwardRef(text)


def mentioned(module: str, qualname: str, key: str | None) -> Any:
    """Returns the definition that an annotation names. If no job has brought it here, returns a stand-in with its name."""
    copies, name = __import__("sys").modules["zhit.copies"], qualname.rpartition(".")[2]

    def is_meant(item: Any) -> bool:
        """Lambdas and nested classes can share a name, so only a symbol goes by it."""
        if key:
            return copies.BY_KEY.get(key) is item
        return getattr(item, "__name__", None) == name and item.__module__ == module

    def refuse(*_: object, **__: object) -> None:
        advice = "name it in your code, move it into a module, or pass import_script=True to an Executor"
        raise TypeError(f"cannot call {qualname}: only an annotation names it, so it was not copied to the server; {advice}")

    copied = filter(is_meant, reversed([*copies.BY_KEY.values(), *copies.SYMBOLS.values()]))
    if (found := next(copied, None)) is not None:
        return found
    if (found := copies.classes.find(f"{module.replace('__mp_main__', '__main__')}:{qualname}")) is not None:
        return found
    # Python caches annotations, so a stand-in must recognise the instances of a class that a later job brings.
    checks = {
        "__instancecheck__": lambda _, instance: any(map(is_meant, type(instance).__mro__)),
        "__subclasscheck__": lambda _, kind: any(map(is_meant, kind.__mro__)),
    }
    generic: Any = classmethod(__import__("types").GenericAlias)
    names = {"__module__": module, "__qualname__": qualname, "__new__": refuse, "__class_getitem__": generic}
    return type("StandIn", (type,), {"__module__": "zhit", **checks})(name, (), names)


def try_load(load: Callable[[], Any]) -> Any:
    """Loads a value that the code may never use. If that fails, the result repeats the attempt when the code calls it."""
    try:
        return load()
    except (Exception, SystemExit):  # noqa: BLE001 - an import may raise anything
        return lambda *arguments, **options: load()(*arguments, **options)


def annotate(parts: Mapping[str, Callable[[int], Any]], format: int) -> dict[str, Any]:
    return {name: part(format) for name, part in parts.items()}


def run(source: str, names: dict[str, Any]) -> Any:
    """Runs statements that bind the name `result`."""
    exec(source, names)  # noqa: S102 - only syntax can make lazy imports and lazily evaluated types
    return names["result"]


def try_import(name: str) -> Any:
    """Imports a module that the code may never reach. If that fails, the result repeats the attempt when the code uses it."""
    load = __import__("importlib").import_module
    try:
        return load(name)
    except (Exception, SystemExit):  # noqa: BLE001 - a module may raise anything
        module = __import__("types").ModuleType(name)
        module.__getattr__ = lambda attribute: getattr(load(name), attribute)
        return module


def remember(key: str, symbol: object, limit: int) -> Any:
    """Returns the first symbol that arrived with this key."""
    symbols = __import__("sys").modules["zhit.copies"].SYMBOLS
    symbol = symbols[key] = symbols.pop(key, symbol)
    if len(symbols) > limit:
        del symbols[next(iter(symbols))]
    return symbol


def update(_: object, state: tuple[dict[str, Any], dict[str, Any]]) -> None:
    state[0].update(state[1])


def member_maker(members: list[tuple[object, object]]) -> Any:
    """Returns the `__new__` of an enumeration whose members are numbers or strings that differ from their values."""
    remaining = iter(members)

    def make(cls: Any, *_: object) -> Any:
        value, content = next(remaining)
        member = cls._member_type_.__new__(cls, content)
        member._value_ = value
        return member

    return make


def fill_enum(cls: Any, parts: tuple[Any, Any, dict[str, dict[str, object]]]) -> None:
    fill, state, attributes = parts
    fill(cls, state)
    for name, own in attributes.items():
        vars(cls[name]).update(own)


FUNCTIONS = {evaluate, mentioned, try_load, annotate, run, try_import, remember, update, member_maker, fill_enum}
