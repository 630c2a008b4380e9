"""Adds what cloudpickle leaves out when it copies a function or an enumeration."""

from __future__ import annotations

import functools
import sys
from collections.abc import Iterator
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any

from zhit._wire import lazy, portable, symbols
from zhit._wire.deferred import CanCopy

CODES_KEPT = 256  # The maximum number of functions whose analysis is cached. A closure is copied anew for each job.

_CO_OPTIMIZED = 0x1  # Same value as `inspect.CO_OPTIMIZED`. Class bodies lack this flag.
_OF_EVERY_MEMBER = ("_value_", "_name_", "__objclass__", "_sort_order_", "_inverted_")


def all_names(code: CodeType) -> set[str]:
    """Returns the names of the globals and attributes that the code may use."""
    return set(code.co_names).union(*map(all_names, _nested(code)))


def _nested(code: CodeType) -> list[CodeType]:
    return [part for part in code.co_consts if type(part) is CodeType]


def without_annotations(function: FunctionType) -> FunctionType:
    """Returns a stand-in to hand to cloudpickle, which would evaluate the function's annotations."""
    bare = FunctionType(function.__code__, function.__globals__, function.__name__, function.__defaults__, function.__closure__)
    for name in ("__qualname__", "__module__", "__doc__", "__kwdefaults__", "__dict__"):
        setattr(bare, name, getattr(function, name))
    return bare


def complete_function(function: FunctionType, slots: dict[str, Any], can_copy: CanCopy) -> None:
    """Updates the attributes that cloudpickle will set on the copy."""
    if parameters := getattr(function, "__type_params__", ()):
        slots["__type_params__"] = parameters
    names, used = function.__globals__, slots["__globals__"]
    used.update({name: names[name] for name in _used_by_classes(function.__code__) if name in names and can_copy(names[name])})
    if lazy.PLACEHOLDER or _nested(function.__code__):
        slots["_cloudpickle_submodules"].extend(_submodules(function.__code__, used))


@functools.lru_cache(CODES_KEPT)
def _used_by_classes(code: CodeType) -> frozenset[str]:
    """Returns the globals that the classes inside this code read in their bodies and annotations."""
    import dis  # Already imported by cloudpickle.

    used, assigned = set(), {"__name__"}
    if not code.co_flags & _CO_OPTIMIZED or "__classdict__" in code.co_freevars:
        for step in dis.get_instructions(code):
            if step.opname == "STORE_NAME":
                assigned.add(step.argval)
            elif step.opname in ("LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS") and step.argval not in assigned:
                used.add(step.argval)
    return frozenset(used.union(*map(_used_by_classes, _nested(code)))) - {"__annotations__"}


def _submodules(code: CodeType, used: dict[str, Any]) -> Iterator[object]:
    """Yields imports of the submodules that the code may reach as attributes of its globals. Those that are still lazy stay so.

    cloudpickle finds only the loaded ones that the outermost code names."""
    for value in used.values():
        if is_lazy := type(value) is lazy.PLACEHOLDER:
            waiting = [lazy.import_of(value).bound()]
        else:
            waiting = [value.__name__] if type(value) is ModuleType and "__path__" in vars(value) else []
        while waiting:
            prefix = f"{waiting.pop()}."
            declared = {name.removeprefix(prefix).partition(".")[0] for name in lazy.declared() if name.startswith(prefix)}
            for attribute in sorted(all_names(code)):
                if (is_loaded := prefix + attribute in sys.modules) or attribute in declared:
                    waiting.append(name := prefix + attribute)
                    if is_lazy or not is_loaded:
                        yield lazy.Import(name)
                    elif not set(name.split(".")[1:]).issubset(code.co_names):
                        yield symbols.Call(portable.try_import, (name,))


def lacks_arguments(value: Any, is_by_value: bool) -> bool:
    """Returns whether the value can be pickled but not loaded: a class loses its keywords, and an exception keeps only its `args`."""
    kind: Any = type(value)
    function: Any
    if is_by_value and issubclass(kind, type):
        function, arguments = super(value, value).__init_subclass__, ()
    elif issubclass(kind, BaseException) and kind.__reduce__ is BaseException.__reduce__ and kind.__reduce_ex__ is object.__reduce_ex__:
        function, arguments = value.__init__, value.args
    else:
        return False
    if type(function) is not MethodType or type(function.__func__) is not FunctionType:
        return False
    import inspect  # Already imported by dataclasses.

    try:
        inspect.signature(without_annotations(function.__func__), follow_wrapped=False).bind(value, *arguments)
    except TypeError:
        return True
    return False


def complete_enum(cls: Any, members: dict[str, object], state: Any, fill: Any, can_copy: CanCopy) -> tuple[Any, Any]:
    """Adds aliases and combined flags to `members`. Returns a state and a setter that also restore each member's attributes."""
    base, named = cls._member_type_, cls.__members__
    members.clear()
    members.update({name: member._value_ for name, member in named.items()})
    for name in named:
        state[0].pop(name, None)
    if "__new_member__" in vars(cls) and base in (int, float, str, bytes):
        contents = {name: base.__getnewargs__(member)[0] for name, member in named.items()}
        if contents != members:
            members.update({name: (members[name], contents[name]) for name in named}, __new__=portable.new_member)
    attributes = {
        name: own
        for name, member in named.items()
        if (own := {key: value for key, value in vars(member).items() if key not in _OF_EVERY_MEMBER and can_copy(value)})
    }
    return ((fill, state, attributes), portable.fill_enum) if attributes else (state, fill)
