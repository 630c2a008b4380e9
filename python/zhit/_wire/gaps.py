"""Adds what cloudpickle leaves out when it copies a function or an enumeration.

Frozen (python/README.md): add no further cases. The exact way is a module, or `import_script=True`."""

from __future__ import annotations

import functools
import sys
from collections.abc import Iterator
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any

from zhit._wire import deferred, lazy, mentions, portable, symbols

CODES_KEPT = 256  # The maximum number of functions whose analysis is cached. A closure is copied anew for each job.

_CO_OPTIMIZED = 0x1  # Same value as `inspect.CO_OPTIMIZED`. Class bodies lack this flag.
_MARKER_MODULES = ("dataclasses", "typing")  # Their names, such as `ClassVar`, change what an annotation does.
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


def complete_function(function: FunctionType, slots: dict[str, Any], is_local: mentions.IsLocal) -> None:
    """Updates the attributes that cloudpickle will set on the copy.

    Most functions run without these additions, so none may copy more of the script or fail to load."""
    parameters = getattr(function, "__type_params__", ())
    if parameters and not any(deferred.copies_classes(each, is_local) for each in parameters):
        slots["__type_params__"] = parameters
    names, used = function.__globals__, slots["__globals__"]
    in_bodies, in_annotations = _used_by_classes(function.__code__)
    markers = {name for name in in_annotations if _module_of(names.get(name)) in _MARKER_MODULES}
    of_classes = {name: names[name] for name in (in_bodies | markers) - used.keys() if name in names}
    if lazy.PLACEHOLDER or _nested(function.__code__):
        slots["_cloudpickle_submodules"].extend(_submodules(function.__code__, {**used, **of_classes}))
    for name, value in of_classes.items():
        if type(value) is ModuleType:
            used[name] = symbols.Call(portable.try_import, (value.__name__,))
        elif type(value) is lazy.PLACEHOLDER or mentions.is_plain(value):
            used[name] = value
        elif (found := mentions.pickled(value, is_local)) and not found.parts:
            used[name] = symbols.Call(portable.try_load, (found.loader(),))


def _module_of(value: object) -> object:
    return value.__name__ if type(value) is ModuleType else (value if type(value) is type else type(value)).__module__


@functools.lru_cache(CODES_KEPT)
def _used_by_classes(code: CodeType) -> tuple[frozenset[str], frozenset[str]]:
    """Returns the globals that the classes inside this code read in their bodies, and those in their deferred annotations."""
    import dis  # Already imported by cloudpickle.

    used, assigned = set(), {"__name__", "__annotations__"}
    is_body = not code.co_flags & _CO_OPTIMIZED
    if is_body or "__classdict__" in code.co_freevars:
        for step in dis.get_instructions(code):
            if step.opname == "STORE_NAME":
                assigned.add(step.argval)
            elif step.opname in ("LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS") and step.argval not in assigned:
                used.add(step.argval)
    own = (frozenset(used), frozenset[str]()) if is_body else (frozenset[str](), frozenset(used))
    in_bodies, in_annotations = zip(own, *map(_used_by_classes, _nested(code)))
    return frozenset[str]().union(*in_bodies), frozenset[str]().union(*in_annotations)


@functools.lru_cache(CODES_KEPT)
def _dotted_names(code: CodeType) -> frozenset[str]:
    """Returns each global that the code reads, with the attributes that follow it directly: `a`, `a.b` and `a.b.c` for `a.b.c`."""
    import dis  # Already imported by cloudpickle.

    found, path = set(), ""
    for step in dis.get_instructions(code):
        if step.opname in ("LOAD_GLOBAL", "LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS"):
            path = step.argval
        elif path and step.opname in ("LOAD_ATTR", "LOAD_METHOD"):
            path += f".{step.argval}"
        elif step.opname != "EXTENDED_ARG":
            path = ""
        found.add(path)
    return frozenset(found.union(*map(_dotted_names, _nested(code))))


def _submodules(code: CodeType, used: dict[str, Any]) -> Iterator[object]:
    """Yields imports of the submodules that the code may reach as attributes of its globals. Those that are still lazy stay so.

    cloudpickle finds only the loaded ones that the outermost code names."""
    for variable, value in used.items():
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
                    # Another object's attribute may have the same name, and an import can have side effects.
                    elif variable + name.removeprefix(value.__name__) in _dotted_names(code):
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


def complete_enum(cls: Any, members: dict[str, object], state: Any, fill: Any) -> tuple[Any, Any]:
    """Adds aliases and combined flags to `members`. Returns a state and a setter that also restore the members' plain attributes."""
    base, named = cls._member_type_, cls.__members__
    members.clear()
    members.update({name: member._value_ for name, member in named.items()})
    for name in named:
        state[0].pop(name, None)
    if "__new_member__" in vars(cls) and base in (int, float, str, bytes):
        contents = {name: base.__getnewargs__(member)[0] for name, member in named.items()}
        if contents != members:
            members["__new__"] = symbols.Call(portable.member_maker, ([(members[name], contents[name]) for name in named],))

    # Copy only the plain attributes that a constructor sets. Those that were added later may be caches that belong to this process, and
    # other values might not load in the server.
    constructed = _named_by_constructors(cls).difference(_OF_EVERY_MEMBER)
    attributes = {
        name: own
        for name, member in named.items()
        if (own := {key: value for key, value in vars(member).items() if key in constructed and mentions.is_plain(value, cls)})
    }
    return ((fill, state, attributes), portable.fill_enum) if attributes else (state, fill)


def loses_fields(cls: Any) -> bool:
    """Whether this is a `msgspec.Struct` that declares fields. msgspec fixes them when it creates the class, so a copy has none."""
    is_struct = hasattr(type(cls), "__struct_config__")
    return is_struct and not set(cls.__struct_fields__).isdisjoint(vars(cls).get("__slots__", ()))


def _named_by_constructors(cls: type) -> set[object]:
    """Returns the attributes that the members' constructors may set. A frozen dataclass names them in strings."""
    functions = (getattr(base, name, None) for base in cls.__mro__ for name in ("__init__", "__post_init__", "__new_member__"))
    codes = [function.__code__ for function in functions if type(function) is FunctionType]
    return {name for code in codes for name in (*code.co_names, *code.co_consts) if type(name) is str}
