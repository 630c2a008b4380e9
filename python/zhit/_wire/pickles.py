"""Copies values with pickle, between a caller and a server that trust each other.

A pickle travels as a list of ordinary values: its stream, followed by the out-of-band parts. These are handles, and large buffers that
pickle would otherwise copy."""

from __future__ import annotations

import copyreg
import enum
import importlib.util
import io
import os
import pickle
import sys
import weakref
from collections.abc import Callable, Iterator
from types import FunctionType, MemberDescriptorType
from typing import Any, NamedTuple, NoReturn, Optional

from zhit._wire import arrays, classes, copies, deferred, exception_parts, lazy, states, symbols, values
from zhit._wire.aliases import travels_in
from zhit._wire.keys import Reply, Request
from zhit._wire.markers import CannotReceive
from zhit._wire.messages import Packed, pack
from zhit._wire.senders import CannotCopy, Sender
from zhit._wire.values import DEPTH, SCALARS, Encoder, LimitError, Refer, Upload, full_name, imported

PROTOCOL = 5
LARGE_BYTES = 1 << 16  # Larger arrays are sent out of band. pickle uses the same threshold for bytes and strings.
BARE = "bare pickles"  # In `accept`: a chunk's results may be pickles without a reply around them.

Found = dict[tuple[str, str], Any]  # Classes and functions, by module and name.
BarePickle = tuple[bytes, bool]  # A pickle without out-of-band parts, and whether it contains only built-in scalars and containers.

_Reducer = Optional[Callable[["_Pickler", Any], Any]]  # None leaves the value to pickle.

_STOP = pickle.STOP[0]
_PLAIN_ARGUMENTS = {*SCALARS, Upload}
_HOOKS = ("__reduce__", "__reduce_ex__", "__getstate__", "__setstate__", "__getnewargs__", "__getnewargs_ex__")
_IMMUTABLE = (tuple, int, float, complex, str, bytes)
_FORGETFUL_PACKAGES = {"collections", "datetime", "decimal", "fractions", "pathlib", "numpy"}
_PLAIN_PACKAGES = ("builtins", "datetime", "zoneinfo", "decimal", "fractions", "pathlib", "uuid", "numpy")
_LARGE_VALUES = {
    **dict.fromkeys(pickle.BINBYTES + pickle.BINBYTES8, "bytes"),
    **dict.fromkeys(pickle.BINUNICODE + pickle.BINUNICODE8, "str"),
    **dict.fromkeys(pickle.BYTEARRAY8, "bytearray"),
}


def pack_call(
    message: Request,
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
    encoder: Encoder,
    may_pickle: bool,
    is_elsewhere: bool = False,
    files: list[Any] | None = None,
    sender: Sender | None = None,
) -> Packed:
    """Packs a call. With `is_elsewhere`, the servers may belong to someone else, so they never receive a Manager's authkey.

    The encoder's `refer` fills `files` while the arguments are being pickled, so that list must come last in the pickle."""
    if may_pickle and not _PLAIN_ARGUMENTS.issuperset(map(type, (*args, *kwargs.values()) if kwargs else args)):
        message["pickled"] = {
            "$": "pickle",
            "v": dump({"args": list(args), "kwargs": kwargs, "files": files}, encoder, not is_elsewhere, sender),
        }
    else:
        encoder.is_request = True
        if args:
            message["args"] = list(map(encoder.encode, args))
        if kwargs:
            message["kwargs"] = encoder.encode(kwargs, DEPTH + 1)
    return pack(message, encoder.buffers)


def pack_result(reply: Reply, value: object, refer: Refer | None, may_pickle: bool, sender: Sender | None = None) -> Packed:
    is_pickled = may_pickle and type(value) not in SCALARS
    encoder = Encoder(refer)
    reply["value"] = {"$": "pickle", "v": dump(value, encoder, sender=sender)} if is_pickled else encoder.encode(value)
    return pack(reply, encoder.buffers)


def dump(value: object, encoder: Encoder, sends_keys: bool = True, sender: Sender | None = None) -> list[Any]:
    """Returns the parts of the pickle, ready for JSON, and adds their buffers to the encoder."""
    stream = _Stream(encoder)
    pickler = _Pickler(stream)
    pickler.sends_keys, pickler.sender, pickler.has_handles = sends_keys, sender, sender.has_handles if sender else bool(encoder.refer)
    _dump_with(pickler, value)
    return stream.finish()


def _dump_with(pickler: _Pickler, value: object) -> None:
    try:
        pickler.dump(value)
    except (LimitError, _Refused):
        raise
    except CannotCopy as error:
        raise TypeError(str(error)) from error.__cause__
    except Exception as error:
        is_part = type(value).__module__ != "builtins" and pickler.last not in (None, type(value))
        whole = f"the type {full_name(type(value))}, which contains it," if is_part else "its type"
        advice = f"send its data; or, to keep a result in the server, add {whole} to `handles`" if pickler.has_handles else "send its data"
        if pickler.sender and pickler.has_handles and issubclass(pickler.last or object, io.IOBase):
            advice = values.FILE_ADVICE
        if pickler.sender and _package_of(pickler.last or object) in ("multiprocessing", "_thread"):
            advice = "servers inherit nothing, so use the locks, queues and values of a multiprocessing.Manager()"
        raise TypeError(f"cannot send a value of the type {full_name(pickler.last or type(value))}: {error}; {advice}") from error


class ChunkPickler:
    """Pickles each result of a chunk separately, but reuses one `_Pickler`, which then inspects each class only once."""

    _pickler: _Pickler | None = None  # Most chunks never need one.

    def _start(self) -> _Pickler:
        pickler = self._pickler = _Pickler(_Stream(Encoder()))
        pickler.sends_keys = pickler.has_short_tuples = True
        return pickler

    def layout_of(self, kind: type) -> tuple[str, tuple[str, ...]]:
        """Returns where an object's whole state is, and the names of its slots. The layout is empty if copying takes more than that."""
        copying, pickler = _copying_of(kind), self._pickler or self._start()
        return (copying.layout, copying.slots) if copying.layout and pickler._choose(kind) is copying.reducer else ("", ())

    def pack_class(self, kind: type) -> bytes | None:
        try:
            outcome = self.pack(kind, None)
        except (TypeError, ValueError):  # Each result then fails with its own message.
            return None
        return outcome[0] if isinstance(outcome, tuple) else None

    def pack(self, value: object, refer: Refer | None) -> BarePickle | Packed:
        """Returns a whole reply if the value has out-of-band parts. Those are not copied yet."""
        pickler = self._pickler or self._start()
        stream = pickler._stream
        pickler.refer, pickler.has_handles = refer, refer is not None
        try:
            _dump_with(pickler, value)
            if stream.encoder.buffers:
                self._pickler = None
                return pack({"value": {"$": "pickle", "v": stream.finish()}}, stream.encoder.buffers)
            pickler.memo = {}  # `clear_memo` would keep a table that one large value has grown, and wipe all of it every time.
            is_builtin = pickler.last is None
            if not is_builtin:
                pickler.reset()
            return stream.take(), is_builtin
        except BaseException:
            self._pickler = None
            raise


@travels_in("zhit.pickles")
class _Refused(TypeError):
    """An error whose message is complete, so `dump` passes it on unchanged."""


class _Stream:
    """The file that a pickler writes to. It moves large values out of the stream and leaves their index in their place.

    A pickler writes whole frames (PEP 3154). Only a large value's header comes after a frame, and the next write is then the value
    itself."""

    __slots__ = ("_chunks", "_large", "_parts", "_size", "encoder")

    def __init__(self, encoder: Encoder) -> None:
        self.encoder = encoder
        self._chunks: list[bytes] = []
        self._size = 0
        self._parts: list[Any] = [None]  # The first entry is reserved for the stream.
        self._large: str | None = None  # The marker name for the next write, if that is a large value.

    def add(self, marker: values.Marker) -> int:
        self._parts.append(marker)
        return len(self._parts) - 1

    def write(self, data: Any) -> None:
        if self._large:
            index = self.add(self.encoder.add_buffer(self._large, data if type(data) is bytes else pickle.PickleBuffer(data).raw()))
            data, self._large = pickle.BININT + index.to_bytes(4, "little") + pickle.BINPERSID, None
        elif data[-1] == _STOP and len(data) > 4 and data[-5] not in _LARGE_VALUES:
            pass  # The pickle ends here. A large value's header could end in the same byte, but only as part of a four-byte length.
        elif head := _length_of_head(data):
            data, self._large = data[:-head], _LARGE_VALUES[data[-head]]
        self._chunks.append(data)
        self._size += len(data)
        if self._size > values.MESSAGE_BYTES:
            values.check_buffers("send", 0, self._size)

    def take(self) -> bytes:
        """Returns the pickle, and empties the stream for the next one."""
        data = b"".join(self._chunks)
        self._chunks, self._size = [], 0
        return data

    def finish(self) -> list[Any]:
        self._parts[0] = self.encoder.add_buffer("bytes", b"".join(self._chunks))
        self._chunks.clear()
        return self._parts


def _length_of_head(data: bytes) -> int:
    """Returns the length (5 or 9) of a large value's header at the end of this write, or 0. Up to three unframed bytes may precede it."""
    if sys.implementation.name != "cpython":
        return 0
    start = 2 if data[0] == pickle.PROTO[0] else 0
    if data[start] == pickle.FRAME[0]:
        start += 9 + int.from_bytes(data[start + 1 : start + 9], "little")
    rest = len(data) - start
    return 0 if rest < 5 else 5 if rest < 9 else 9


class _Outside(NamedTuple):
    """A placeholder for an out-of-band part."""

    position: int


class _Pickler(pickle.Pickler):
    """Overrides pickle wherever it would change a value or run its constructor again."""

    # Most messages contain only built-in values, and never change these defaults.
    _trials: _Trials | None = None
    _has_new_class = False
    _is_plain = True  # True until we see an object of a class in `_order_sensitive`.
    has_short_tuples = False  # Whether to use `_tuple`. Only bare pickles do, so that other replies still match their recordings.
    sends_keys = False  # Whether a Manager's proxy is sent with that Manager's authkey.
    sender: Sender | None = None  # Only set in the caller.
    has_handles = True  # Whether error messages may suggest `handles`.
    last: type | None = None  # The most recent type seen, which is the likely cause of an error.

    def __init__(self, stream: _Stream) -> None:
        super().__init__(stream, PROTOCOL)
        self._stream, self.refer = stream, stream.encoder.refer
        self._cached: dict[type, list[str]] = {}  # The cached properties of each class.
        self._reducers: dict[type, _Reducer] = {}
        self._order_sensitive: set[type] = set()  # The classes that may depend on the memory order of their arrays.

    def reset(self) -> None:
        """Prepares for the next value. The choices for each class stay, unless they could keep a temporary class alive."""
        self._is_plain, self._trials, self.last = True, None, None
        if self._has_new_class:
            self._has_new_class = False
            if not all(map(is_permanent, self._reducers)):
                self._reducers, self._cached, self._order_sensitive = {}, {}, set()

    def reducer_override(self, value: Any) -> Any:
        kind = self.last = type(value)
        if kind is type and not (self.sender or classes.BY_KEY):  # Without copies, every class is pickled by name.
            return NotImplemented
        if kind is _Outside:
            return _part, (value.position,)
        if self.refer and kind is not type and (marker := _marker_of(self.refer, value)):
            return _part, (self._stream.add(marker),)
        if kind not in self._reducers:
            self._reducers[kind] = self._choose(kind)
            self._has_new_class = True
        if kind in self._order_sensitive:
            self._is_plain = False
        reducer = self._reducers[kind]
        return reducer(self, value) if reducer else NotImplemented

    def _choose(self, kind: type) -> _Reducer:
        if kind is FunctionType or issubclass(kind, type):
            return lambda pickler, definition: (pickler.sender or copies).reduce(definition)
        if kind is copies.CACHE_WRAPPER:
            return lambda pickler, function: pickler.sender.reduce(function) if pickler.sender else NotImplemented
        if kind in symbols.KINDS:
            return lambda pickler, symbol: (pickler.sender or copies).reduce_symbol(symbol)
        if deferred.is_reference(kind):
            return lambda _, reference: deferred.reduce_reference(reference, lambda _: False, copies.is_local)
        if kind in copies.METHODS and self.sender:
            return lambda _, method: copies.reduce_draw(method)
        if issubclass(kind, enum.Enum):
            return _Pickler._enum
        if kind is imported("numpy", "ndarray"):
            return _Pickler._array
        if kind in (imported("numpy", "void"), imported("numpy", "record"), imported("numpy", "recarray")):
            return _Pickler._records
        if issubclass(kind, Iterator) and kind.__module__ in ("builtins", "itertools"):
            return None if kind in states.ITERATORS else _Pickler._lazy
        if self.sends_keys and (proxy := imported("multiprocessing.managers", "BaseProxy")) and issubclass(kind, proxy):
            return _Pickler._proxy
        copying = _copying_of(kind)
        if copying.is_order_sensitive:
            self._order_sensitive.add(kind)
        return copying.reducer

    def _lazy(self, value: object) -> Any:
        """Refuses lazy iterators such as `map`, whose function would otherwise run in the receiver."""
        if type(value) is reversed and states.reverses_builtin(value):
            return NotImplemented
        raise _Refused(f"cannot send a value of the type {full_name(type(value))}: convert it to a list")

    def _refuse(self, value: object) -> NoReturn:
        if self.sender and self.has_handles and isinstance(value, io.IOBase):
            raise _Refused(f"cannot send a value of the type {full_name(type(value))}: {values.FILE_ADVICE}")
        raise _Refused(
            f"cannot send a value of the type {full_name(type(value))}: it has __del__, so its copy could free what is in use; "
            f"send its data{', or add its type to `handles`' if self.has_handles else ''}"
        )

    def _proxy(self, proxy: Any) -> Any:
        """Adds the authkey to a Manager's proxy. A multiprocessing child would inherit it, but a server doesn't."""
        rebuild, arguments = proxy.__reduce__()[:2]
        if rebuild is not imported("multiprocessing.managers", "RebuildProxy"):
            return NotImplemented
        return rebuild, (*arguments[:-1], {**arguments[-1], "authkey": bytes(proxy._authkey)})

    def _enum(self, member: enum.Enum) -> Any:
        return (_member, (type(member), member._name_)) if values.is_listed(member) else (type(member), (member._value_,))

    def _immutable(self, value: Any, base: Any) -> Any:
        return base.__new__, (type(value), *base.__getnewargs__(value)), *self._state(value, values.slots_of(value))

    def _bare_tuple(self, value: Any) -> Any:
        return (_tuple, (type(value), tuple(tuple.__iter__(value)))) if self.has_short_tuples else self._immutable(value, tuple)

    def _dataclass(self, value: Any, described: list[str]) -> Any:
        fields = states.stored_elsewhere(value, described) if described else {}
        return object.__new__, (type(value),), *self._state(value, {**values.slots_of(value), **fields})

    def _state(self, value: object, others: dict[str, object]) -> tuple[Any, ...]:
        """Returns the tail of a reduce tuple. Where possible, pickle sets the attributes itself, because `_fill` uses more stack."""
        attributes, kind = self._attributes(value), type(value)
        if others or hasattr(kind, "__getattr__") or hasattr(kind, "__setstate__"):
            return (attributes, others), None, None, _fill
        return attributes or None, None, None

    def _exception(self, error: BaseException) -> Any:
        error = exception_parts.without_stand_in(error)
        attributes = {**exception_parts.dict_of(error), **dict(exception_parts.attributes(error))}
        return exception_parts.blank, (type(error),), (attributes, error.args), None, None, _fill_exception

    def _subclass(self, value: Any) -> Any:
        """Preserves a subclass's attributes, which Counter, Decimal, ndarray and others drop when they are pickled."""
        if not vars(value):
            return NotImplemented
        function, arguments, state, items, pairs = (*value.__reduce_ex__(PROTOCOL), None, None, None)[:5]
        if hasattr(type(value), "__setstate__"):
            return function, arguments, (state, self._attributes(value)), items, pairs, _fill_subclass
        slots = state[1] if type(state) is tuple else {}
        return function, arguments, (self._attributes(value), slots), items, pairs, _fill

    def _attributes(self, value: object) -> dict[str, object]:
        """Returns the attributes, minus any cached properties that cannot be pickled. The receiver can recompute those."""
        kind = type(value)
        attributes = dict(vars(value)) if kind.__dictoffset__ else {}
        if kind not in self._cached:
            self._cached[kind] = states.cached_names(kind)
        for name in self._cached[kind]:
            if type(attributes.get(name)) not in SCALARS and not self._keeps(value, attributes[name]):
                del attributes[name]
        return attributes

    def _keeps(self, owner: object, cached: object) -> bool:
        if self._trials is None:
            self._trials = _Trials(self)
        return self._trials.passes(owner, cached)

    def _array(self, array: Any) -> Any:
        """Reduces a numpy array so that it arrives writable and keeps its byte order."""
        if array.dtype.hasobject or not array.nbytes:
            return NotImplemented if array.dtype.hasobject else (type(array), (array.shape, array.dtype))
        is_fortran = array.flags.fnc and not self._is_plain
        items = memoryview(arrays.flat_bytes(array.T if is_fortran else array))
        if len(items) < LARGE_BYTES:
            buffer: object = bytearray(items)
        else:
            buffer = _Outside(
                self._stream.add({**self._stream.encoder.add_buffer("ndarray", items), "dtype": "|u1", "shape": [len(items)]})
            )
        return type(array), (array.shape, array.dtype, buffer, 0, None, "F" if is_fortran else "C")

    def _records(self, value: Any) -> Any:
        if value.dtype.hasobject or not arrays.has_gaps(value.dtype):
            return NotImplemented
        return _records, (sys.modules["numpy"].asarray(value), type(value))


class _Copying(NamedTuple):
    """How the objects of a class are copied. It must not refer to the class."""

    reducer: _Reducer
    is_order_sensitive: bool = False  # Whether the objects may depend on the memory order of their arrays.
    layout: str = ""  # "dict", "slots" or "tuple" if that is the object's whole state, and copying it runs no code of the class.
    slots: tuple[str, ...] = ()


_copyings: weakref.WeakKeyDictionary[type, tuple[object, _Copying]] = weakref.WeakKeyDictionary()


def _copying_of(kind: type) -> _Copying:
    """Inspecting a class takes longer than a whole call, so it is repeated only if the class's hooks or number of attributes change."""
    hooks = [*map(id, map(kind.__dict__.get, _HOOKS))]
    stamp = kind in copyreg.dispatch_table, hooks, [*map(len, map(vars, kind.__mro__))]
    known = _copyings.get(kind)
    if not known or known[0] != stamp:
        known = _copyings[kind] = stamp, _inspect(kind)
    return known[1]


def _inspect(kind: type) -> _Copying:
    packages = _packages_of_hooks(kind)
    if issubclass(kind, BaseException):
        is_ordinary = packages <= {"builtins"} or exception_parts.is_stand_in(kind)
        return _Copying(_Pickler._exception if is_ordinary and not issubclass(kind, exception_parts.GROUP) else None)
    is_foreign = _package_of(kind) not in _PLAIN_PACKAGES
    if packages:
        is_forgetful = kind.__dictoffset__ and packages <= _FORGETFUL_PACKAGES and _package_of(kind) not in _FORGETFUL_PACKAGES
        return _Copying(_Pickler._subclass, True) if is_forgetful else _Copying(None, is_foreign)
    if hasattr(kind, "__del__"):
        return _Copying(_Pickler._refuse)
    creator = states.creator_of(kind)
    if creator is tuple and not kind.__dictoffset__ and kind.__basicsize__ == tuple.__basicsize__:
        return _Copying(_Pickler._bare_tuple, layout="tuple")
    if creator in _IMMUTABLE:
        return _Copying(lambda pickler, value: pickler._immutable(value, creator))
    if creator is not object:
        return _Copying(None, is_foreign)
    if not values.is_dataclass(kind):
        return _Copying(None, is_foreign, "dict" if _layout_of(kind)[0] == "dict" else "")
    described = states.described_fields(kind)
    reducer = (lambda pickler, value: pickler._dataclass(value, described)) if described or not _is_ordinary(kind) else None
    return _Copying(reducer) if described else _Copying(reducer, False, *_layout_of(kind))


class _Empty:
    """An object of this size has no slots and no state in C."""


def _layout_of(kind: type) -> tuple[str, tuple[str, ...]]:
    members = [pair for base in kind.__mro__[:-1] for pair in vars(base).items()]
    names = [name for name, _ in members]
    if {"__new__", "__getattr__", "__getattribute__"}.intersection(names) or states.cached_names(kind):
        return "", ()
    slots = tuple(name for name, member in members if type(member) is MemberDescriptorType)
    if kind.__dictoffset__:
        return "dict" if kind.__basicsize__ == _Empty.__basicsize__ and not slots and set(names).isdisjoint(_HOOKS) else "", ()
    return "slots" if slots and all(names.count(name) == 1 for name in slots) else "", slots


class _Trials:
    """Tests which cached properties in a message can be pickled. Each trial skips the objects that earlier ones have pickled."""

    def __init__(self, pickler: _Pickler) -> None:
        # Both dicts are keyed by id and keep their objects alive. Objects that are already in the message need no trial.
        self.passed: dict[int, object] = pickler.memo.copy()  # type: ignore[assignment]
        self._failed: dict[int, object] = {}
        self.reducers: dict[type, _Reducer] = {}
        self.cached = pickler._cached

    def passes(self, owner: object, value: object) -> bool:
        self.passed[id(owner)] = owner
        if id(value) not in self.passed and id(value) not in self._failed:
            trial = _Trial(self)
            try:
                trial.dump(value)
            except Exception:  # noqa: BLE001 - each type raises its own errors
                self._failed[id(value)] = value
            else:
                self.passed.update(trial.memo.copy())
        return id(value) not in self._failed


class _Trial(_Pickler):
    """Pickles a value without its cached properties, because each of those gets its own trial."""

    def __init__(self, trials: _Trials) -> None:
        super().__init__(_Stream(Encoder()))
        self._passed, self._reducers, self._cached = trials.passed, trials.reducers, trials.cached

    def persistent_id(self, value: object) -> int | None:
        return 0 if id(value) in self._passed else None

    def _keeps(self, owner: object, cached: object) -> bool:
        return False


def _marker_of(refer: Refer, value: object) -> values.Marker | None:
    try:
        return refer(value)
    except TypeError as error:
        raise _Refused(str(error)) from None


def _package_of(kind: type) -> str:
    return str(kind.__module__).partition(".")[0]  # Classes created by sympy can have None as their module.


def is_permanent(kind: type) -> bool:
    return kind.__module__ == "builtins" or classes.find_class(classes.exact_name_of(kind)) is kind


def _packages_of_hooks(kind: type) -> set[str]:
    """Returns the packages that customize how this class is pickled, ignoring the hooks that `namedtuple` and `dataclass` add."""
    packages = {"copyreg"} if kind in copyreg.dispatch_table else set()
    for base in set(kind.__mro__) - {object, *_IMMUTABLE}:
        added = ("collections", "dataclasses") if hasattr(base, "_fields") or values.has_fields(base) else ()
        if any(getattr(vars(base)[name], "__module__", "") not in added for name in _HOOKS if name in vars(base)):
            packages.add(_package_of(base))
    return packages


def _is_ordinary(kind: type) -> bool:
    """Returns whether default pickling copies this dataclass correctly. If so, it is several times faster."""
    names = {name for base in kind.__mro__[:-1] for name in vars(base)}
    return names.isdisjoint(("__new__", "__getattr__", "__slots__")) and not states.cached_names(kind)


# Pickle streams refer to the following functions by name.


@travels_in("zhit.pickles")
def _part(index: int) -> Any:
    raise NotImplementedError("the unpickler replaces this function")


@travels_in("zhit.pickles")
def _tuple(cls: type[tuple[Any, ...]], items: tuple[Any, ...]) -> tuple[Any, ...]:
    """Stands in for `tuple.__new__`, which pickle can name only through two lookups and a call."""
    return tuple.__new__(cls, items)


@travels_in("zhit.pickles")
def _member(cls: type[enum.Enum], name: str) -> enum.Enum:
    return cls.__members__[name]


@travels_in("zhit.pickles")
def _fill(instance: object, state: tuple[dict[str, object], dict[str, object]]) -> None:
    states.fill(instance, *state)


@travels_in("zhit.pickles")
def _fill_exception(error: Exception, state: tuple[dict[str, object], object]) -> None:
    exception_parts.filled(error, *state)
    others = {name: value for name, value in state[0].items() if not exception_parts.is_attribute(name)}
    exception_parts.dict_of(error).update(others)


@travels_in("zhit.pickles")
def _fill_subclass(instance: Any, state: tuple[Any, dict[str, object]]) -> None:
    if state[0] is not None and hasattr(instance, "__setstate__"):
        instance.__setstate__(state[0])
    vars(instance).update(state[1])


@travels_in("zhit.pickles")
def _records(array: Any, kind: type) -> Any:
    return array.view(kind) if issubclass(kind, type(array)) else array[()]


def load(parts: list[Any], found: Found | None = None, *, served: str | None = None) -> Any:
    """Unpickles a value. A caller passes the name of the `served` class, which restricts imports so that they cannot load its library.

    The results of a chunk share `found`, so that each name is checked and imported only once."""
    unpickler = _Unpickler(io.BytesIO(parts[0]))
    unpickler.parts, unpickler.served, unpickler.has_proxy = parts, served, False
    unpickler.found = {} if found is None else found
    try:
        return unpickler.load()
    except CannotReceive:
        raise
    except Exception as error:
        if unpickler.has_proxy and (isinstance(error, OSError) or type(error).__name__ == "AuthenticationError"):
            raise CannotReceive(
                f"cannot receive the proxy of a Manager ({type(error).__name__}: {error}): the Manager must still be running, and servers "
                "behind address= do not get its key; use a pool without address, or return the data"
            ) from error
        raise CannotReceive(f"cannot receive a value: {type(error).__name__}: {error}") from error


class _Unpickler(pickle.Unpickler):
    __slots__ = ("found", "has_proxy", "parts", "served")
    parts: list[Any]
    served: str | None
    found: Found
    has_proxy: bool  # Whether the most recently resolved name belongs to a Manager's proxy.

    def persistent_load(self, index: int) -> Any:
        return self.parts[index]

    def find_class(self, module: str, name: str) -> Any:
        self.has_proxy = module == "multiprocessing.managers"
        if (known := self.found.get(key := (module, name))) is not None:
            return known
        if module == _part.__module__ and name == _part.__name__:
            return self.parts.__getitem__
        if module == "__mp_main__":  # This is what a multiprocessing child calls the script.
            module = "__main__"
        if self.served is not None and lazy.PLACEHOLDER:
            lazy.resolve(module)
        if self.served is not None and module not in sys.modules and (needed := _forbidden_import(module, self.served)):
            raise CannotReceive(f"cannot receive {module}.{name}: this process has not imported it; add `import {needed}`")
        try:
            return self.found.setdefault(key, super().find_class(module, name))
        except (ImportError, AttributeError) as error:
            advice = "define it in a module that both sides can import"
            raise CannotReceive(f"cannot receive {module}.{name}: the receiver cannot import it ({error}); {advice}") from None


def _forbidden_import(module: str, served: str) -> str | None:
    """Returns the module that the caller must import itself, or None if zhit may import `module`."""
    package = module.partition(".")[0]
    if package == os.path.basename(served.rpartition(":")[0]).partition(".")[0]:
        return module
    if package == "numpy" or _is_standard(package):
        return None
    if package not in sys.modules:
        return package
    is_installed = "-packages" in str(getattr(sys.modules[package], "__path__", ""))  # The application's own modules could import anything.
    return None if is_installed else module


def _is_standard(package: str) -> bool:
    if names := getattr(sys, "stdlib_module_names", None):  # Since Python 3.10.
        return package in names
    origin = getattr(importlib.util.find_spec(package), "origin", None) or ""
    return origin == "built-in" or (origin.startswith(values.STANDARD_LIBRARY) and "-packages" not in origin)
