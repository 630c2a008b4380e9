"""Reads the replies of a sandboxed server. The server may be compromised, so nothing in them is trusted.

A guard loads no pickles, lets no reply trigger an import, and resolves the names that a server sends only in its own table of classes."""

from __future__ import annotations

import builtins
import collections
import contextlib
import enum
import functools
import importlib
import io
import operator
import re
import sys
import threading
import time
import weakref
from collections.abc import Iterable, Iterator
from typing import Any

from zhit import client, errors, server
from zhit._wire import arrays, classes, failures, messages, notes, operations
from zhit._wire.keys import Description, Fields, Reply
from zhit._wire.markers import CannotReceive, Decoder, Resolve
from zhit._wire.messages import Buffers, Reader
from zhit._wire.values import COLLECTIONS, VALUE_BYTES, LimitError, Marker

# A reply that arrives in one read counts only by its length, whereas a table always counts by its values. So if `max_reply` could be
# too small for those, we ask for tables only in long replies. The factor covers the error in the server's estimate.
LONG_REPLY = 2 * client.PIECE
LEAST_SECONDS = 1  # The base CPU time allowed for decoding the markers of one reply, or of all replies in a chunk.
BYTES_PER_SECOND = 2 << 20  # The CPU budget grows by one second per this many bytes of `max_reply`.
MOST_SECONDS = 30  # The cap on the CPU budget, however large `max_reply` is.
KEYS_PER_CHECK = 100  # The number of keys with distinct hashes that are added to a set or dict between two clock checks.
# The maximum number of keys with the same hash in a set or dict. Colliding keys are compared pairwise, so if the keys contain sets
# themselves, the limit applies to the product of the collision counts at each level.
EQUAL_HASHES = 64
SCALAR_CHARACTERS = 5000  # The maximum length of a number or path. Reducing or comparing numbers takes time quadratic in their length.
ERROR_ARRAY_BYTES = 100_000  # The total size of an exception's arrays, counting 100 extra bytes for each. Its text may print every item.
NAME_CHARACTERS = 200  # Longer names are truncated.
GROUP_MEMBERS = 10_000  # The maximum number of members per level of an exception group. Each may require a new class.
LATE_METHODS = 10  # The maximum number of file warnings that one reply can trigger.

_OWN = (client.Failed, client.Timeout, client.Busy, client.Lost, errors.Raised, server.Failed, server.Disconnected)
# Avoid `isinstance`, which would evaluate any lazy object that the application has added to `builtins`.
_BUILTIN = [kind for kind in list(vars(builtins).values()) if type(kind) is type and issubclass(kind, Exception)]
_WITH_SPAN = (UnicodeDecodeError, UnicodeEncodeError, UnicodeTranslateError)
_FLAGS = ("more", "ran", "done", "ordinary", "hides", "close", "exit", "pickle")
_LISTS = ("methods", "special", "defines", "late", "strays")
# When printing an exception, Python and debuggers read the file or import the module that these attributes name.
_NAMING = ("print_file_and_line", "name_from", "_metadata")
_OF_SYNTAX = ("filename", "text")  # A traceback would read that file, and draw an unbounded number of carets under that text.
# Other dtype strings can crash numpy.
_is_dtype = re.compile(r"[<>|][biufcSUV][1-9]\d{0,8}|[<>][mM]8(\[([1-9]\d{0,8})?[a-zA-Z]{1,2}\])?").fullmatch
# The modules that markers need. They are imported up front, because a reply must never trigger an import.
_OF_MARKERS = ("dataclasses", "decimal", "fractions", "pathlib", "uuid", "zoneinfo")


class _Budget:
    """The CPU time left for a reply. Only time inside `with` counts, because log handlers run between those blocks."""

    __slots__ = ("_ends_at", "_left", "_seconds", "size")

    def __init__(self, limit: int) -> None:
        self._seconds = self._left = min(LEAST_SECONDS + limit / BYTES_PER_SECOND, MOST_SECONDS)
        self._ends_at = 0.0
        self.size: LimitedNotes | None = None  # What is left of `max_reply` for tables. Without it, they are refused.

    def __enter__(self) -> None:
        self._ends_at = time.thread_time() + self._left

    def __exit__(self, *_: object) -> None:
        self._left = self._ends_at - time.thread_time()

    def check(self) -> None:
        if time.thread_time() > self._ends_at:
            raise ValueError(
                f"the reply took more than {self._seconds:.3g} s of CPU time; this limit grows with max_reply, up to {MOST_SECONDS} s"
            )


class Guard:
    """Checks the replies of one pool. `limit` is the maximum reply size in bytes."""

    def __init__(self, types: Iterable[type], limit: int) -> None:
        for module in _OF_MARKERS:
            importlib.import_module(module)
        self.limit = limit
        self._budgets: dict[threading.Thread, _Budget] = {}  # One for each thread that is running a chunk.
        self._classes = {classes.name_of(kind): kind for kind in (*_BUILTIN, *_OWN, *types)}

    def find(self, name: str) -> type | None:
        return self._classes.get(re.sub(r"#\w+:", ":", name[: 2 * NAME_CHARACTERS]))

    @contextlib.contextmanager
    def one_budget(self) -> Iterator[None]:
        """Makes all replies that this thread reads inside the block share one CPU budget."""
        thread = threading.current_thread()
        self._budgets[thread] = _Budget(self.limit)
        try:
            yield
        finally:
            self._budgets.pop(thread, None)

    def _budget(self) -> _Budget:
        shared = self._budgets.get(threading.current_thread()) if self._budgets else None
        return shared or _Budget(self.limit)

    def read(self, source: bytes | Reader) -> tuple[Reply, Buffers]:
        """Like `messages.read`, but every key of the result is type-checked, except for the value, the error and the files."""
        message, buffers = messages.read(source)
        reply: Any = {key: message[key] for key in ("value", "error", "files") if key in message}
        if len(reply) < len(message):
            reply.update(_description(message), **{key: True for key in _FLAGS if message.get(key) is True})
            if "callable" in message:
                reply["callable"] = "method" if message["callable"] == "method" else "attribute"
            if "late" in reply:
                del reply["late"][LATE_METHODS:]
            if "strays" in reply:
                reply["strays"] = [name for name in reply["strays"] if name in self._classes]
        return reply, buffers

    def tables_from(self, has_notes: bool) -> int:
        """Returns the request's key `tables`. Notes use up an unknown part of the limit."""
        return LONG_REPLY if has_notes or self.limit < VALUE_BYTES // 2 * LONG_REPLY else 0

    def decode(self, reply: Reply, buffers: Buffers, resolve: Resolve | None, size: Any = None) -> None:
        """`size` is the `LimitedNotes` that received the reply. The replies inside a chunk have none, and share that of their budget."""
        if buffers is not None:
            budget = self._budget()
            size = size or budget.size
            with budget:
                messages.decode_with(_Decoder(self, budget, size, buffers, resolve, "error" in reply), reply, buffers, bool(size))
        reports: Any = reply.get("files", [])
        if type(reports) is not list or not all(type(report) is dict and self._is_report(report) for report in reports):
            raise invalid("files")

    def _is_report(self, report: Fields) -> bool:
        """Checks a file report. The position is bounded because writing past the end of a file fills the gap."""
        position = report.get("position")
        return "content" not in report or (
            type(report["content"]) in (bytes, str) and type(position) is int and 0 <= position <= self.limit
        )

    def unpack(self, source: bytes) -> Reply:
        reply, buffers = self.read(source)
        self.decode(reply, buffers, None)
        return reply

    def new_notes(self) -> LimitedNotes:
        return LimitedNotes(self.limit)

    def chunk(self, value: Any, count: int) -> tuple[list[Any], list[int]]:
        """Returns a chunk's results, and the positions of those that are complete replies."""
        if type(value) is not list or list(map(type, value)) != [list, list] or len(value[0]) != count:
            raise invalid("chunk")
        positions = [number for number, item in enumerate(value[0]) if type(item) is bytes]
        replies = sorted({number for number in value[1] if type(number) is int}.intersection(positions))
        size = self._budget().size = self.new_notes()
        size.count(sum(len(value[0][number]) + _weight(value[0][number].partition(b"\n")[0]) for number in replies))
        return value[0], replies

    def exception(self, description: Any) -> Exception:
        budget = self._budget()
        with budget:
            budget.check()
            return failures.rebuild(self.describe(description))

    def describe(self, sent: Any, room: int = GROUP_MEMBERS) -> Description:
        """Reduces a description to the nearest allowed class, and to the parts that this class can safely take."""
        if not failures.is_valid(sent) or not sent["classes"]:
            raise invalid("exception")
        name, message = sent["classes"][0], failures.shorten(sent["message"])
        cls = next((kind for kind in map(self.find, sent["classes"]) if kind and issubclass(kind, Exception)), None)
        attributes = sent["attributes"] if type(sent.get("attributes")) is dict else {}
        attributes = {key: value for key, value in attributes.items() if cls and _may_set(cls, key)}
        if cls and issubclass(cls, _WITH_SPAN) and not _has_valid_span(cls, attributes):
            attributes = {}
        attributes["__notes__"] = _texts(attributes.get("__notes__"), failures.TEXT_CHARACTERS)
        description: Description = {"classes": [], "message": message, "traceback": failures.shorten(sent["traceback"])}
        if type(sent.get("args")) is list:
            description["args"] = sent["args"]
        if type(members := sent.get("errors")) is list:
            description["errors"] = [self.describe(member, room // max(len(members), 2)) for member in members[:room]]
        if cls is None or cls in (client.Busy, client.Lost):  # These become `Failed`.
            return {**description, "classes": [f":{_shown(name)}"]}
        if self.find(name) is not cls:
            description["message"] = f"{_shown(name)}: {message}"
            description["args"] = [description["message"]]
            attributes["__notes__"].append(f"zhit: to get a {_shown(name)} from a sandbox, add this class to zhit.Sandbox(types=[...])")
        if not attributes["__notes__"]:
            del attributes["__notes__"]
        return {**description, "classes": [classes.exact_name_of(cls)], "attributes": attributes}


def invalid(part: str) -> ValueError:
    return ValueError(f"cannot read the reply of the sandbox: it has an invalid {part}; this server may be compromised")


def _weight(line: bytes) -> int:
    """Estimates the memory needed to parse a line. Unmatched closing brackets count too, since the depth check uses memory for them."""
    return VALUE_BYTES * (line.count(b",") + max(sum(map(line.count, brackets)) for brackets in (b"[{", b"]}")))


def _shown(name: str) -> str:
    return re.sub(r"(#\w+)?:", ".", name[:NAME_CHARACTERS].removeprefix("builtins:"))


def _texts(sent: object, characters: int = NAME_CHARACTERS) -> list[str]:
    return [text[:characters] for text in sent if type(text) is str] if type(sent) is list else []


def _description(sent: Fields) -> Fields:
    """Returns the keys that describe a handle or the instance."""
    found: Fields = {key: _texts(sent[key]) for key in _LISTS if key in sent}
    found.update({key: sorted(operations.NAMES.intersection(found[key])) for key in ("special", "defines") if key in found})
    if type(sent.get("class")) is str:
        found["class"] = sent["class"][:NAME_CHARACTERS]
    if type(sent.get("id")) is int:
        found["id"] = sent["id"]
    return found


def _may_set(cls: type, key: object) -> bool:
    """Returns whether a server may set this attribute. In particular, it must not shadow a method."""
    refused = _NAMING + _OF_SYNTAX if issubclass(cls, SyntaxError) else _NAMING
    return type(key) is str and key not in refused and not callable(getattr(cls, key, None))


def _has_valid_span(cls: type, attributes: Fields) -> bool:
    """Checks the span of a Unicode error, whose `str` reads `object[start]` without a bounds check."""
    text, start = attributes.get("object"), attributes.get("start")
    kind = bytes if issubclass(cls, UnicodeDecodeError) else str
    return isinstance(text, (bytes, str)) and type(text) is kind and type(start) is int and 0 <= start < len(text)


class _Decoder(Decoder):
    __slots__ = ("_array_bytes", "_budget", "_equal_hashes", "_guard", "_size")

    def __init__(
        self, guard: Guard, budget: _Budget, size: Any, buffers: list[io.BytesIO], resolve: Resolve | None, is_error: bool
    ) -> None:
        """Handles are not allowed in an exception, because printing it would call the server."""
        super().__init__(buffers, None if is_error else resolve, None)
        self._guard, self._budget, self._size = guard, budget, size
        self._array_bytes = ERROR_ARRAY_BYTES if is_error else sys.maxsize  # The remaining allowance for arrays.
        self._equal_hashes = 1  # The highest collision count inside the keys that are being decoded.

    def _rebuild(self, name: str, content: Any, marker: Marker) -> Any:
        self._budget.check()
        if name == "pickle":
            raise ValueError("a sandbox may not send pickles")
        if name in ("handle", "generator"):
            marker = {"$": name, "v": content, **_description(marker)}
            self._equal_hashes = EQUAL_HASHES  # Comparing handles calls the server, whose reply could trigger more comparisons.
        elif name in ("int", "decimal", "fraction", "path") and len(str(content)) > SCALAR_CHARACTERS:
            raise ValueError(f"it has more than {SCALAR_CHARACTERS} characters (SCALAR_CHARACTERS); from a sandbox, return it as bytes")
        elif "zone" in marker and marker["zone"] not in _zones():
            raise ValueError("its time zone is unknown")
        elif name in ("ndarray", "npscalar") and "typecode" not in marker and "numpy" not in sys.modules:
            raise CannotReceive("cannot receive a numpy array from a sandbox: this process has not imported numpy; add `import numpy`")
        elif name in ("set", "frozenset") and type(content) is list:
            return COLLECTIONS[name](self._keys(content))
        elif name == "dict" and type(content) is list and all(type(pair) is list for pair in content):
            items = self.decode([item for _, item in content])
            return dict(zip(self._keys([key for key, _ in content]), items))
        return super()._rebuild(name, content, marker)

    def _spend(self, text: int, weight: int) -> None:
        self._budget.check()
        if weight:
            try:
                self._size.count(weight)
            except LimitError as error:
                self.problem = self.problem or error  # The same error as for a plain list, without the marker's name.
                raise
            super()._spend(text, weight)

    def _keys(self, keys: list[Any]) -> Iterator[Any]:
        """Yields the keys, limiting collisions. It also checks the time, as distinct hashes can still crowd one part of a hash table."""
        outer, self._equal_hashes = self._equal_hashes, 1
        hashes = collections.Counter(map(hex, map(hash, self.decode(keys))))  # Count strings, whose hashes a server cannot predict.
        most = max(hashes.values(), default=1)
        count = self._equal_hashes * most
        self._equal_hashes = max(outer, count)
        if count > EQUAL_HASHES:
            raise ValueError("too many of its keys have equal hashes (EQUAL_HASHES); from a sandbox, return a list")
        earlier: dict[str, list[Any]] = {text: [] for text, number in hashes.items() if number > 1} if most > 1 else {}
        del hashes
        for start in range(0, len(keys), KEYS_PER_CHECK):
            self._budget.check()
            batch = keys[start : start + KEYS_PER_CHECK]
            yield from (self._compared(key, earlier) for key in batch) if earlier else batch

    def _compared(self, key: Any, earlier: dict[str, list[Any]]) -> Any:
        """Tries each comparison under the budget first: a hash table compares a new key with all colliding keys, uninterruptibly."""
        if (others := earlier.get(hex(hash(key)))) is not None:
            for other in others:
                operator.eq(other, key)
                self._budget.check()
            others.append(key)
        return key

    def _array(self, name: str, buffer: io.BytesIO, marker: Marker) -> Any:
        shape, is_plain = marker["shape"], "typecode" in marker
        if is_plain and (name != "ndarray" or len(shape) != 1 or marker["dtype"] not in arrays.DTYPES.values()):
            raise ValueError("no array.array has its dtype and shape")
        self._array_bytes -= 100 + (size := len(buffer.getbuffer()))
        if self._array_bytes < 0:
            raise ValueError("it is too large for an exception")
        if (name, size, marker["dtype"]) in (("npscalar", 0, "<U0"), ("npscalar", 0, "|S0")):
            return sys.modules["numpy"].dtype(marker["dtype"]).type()
        _check_shape(shape, 0)
        _check_dtype(self._dtype(marker["dtype"]))
        return super()._array(name, buffer, marker)

    def _instance(self, name: str, content: Any, class_name: str, attributes: Any) -> Any:
        cls: Any = self._guard.find(class_name)
        if cls is None:
            raise CannotReceive(f"cannot receive the {name} {_shown(class_name)} from a sandbox: add it to zhit.Sandbox(types=[...])")
        is_combined = issubclass(cls, enum.Flag) and type(content) is int
        if is_combined and content & ~functools.reduce(operator.or_, (each.value for each in cls.__members__.values()), 0):
            raise ValueError("its class lacks some of its bits")  # The class would cache every such value forever.
        return super()._instance(name, content, classes.exact_name_of(cls), attributes)


@functools.cache
def _zones() -> set[str]:
    """Returns the allowed zone names. Given an arbitrary name, `ZoneInfo` would open that file or import that package."""
    import zoneinfo

    return zoneinfo.available_timezones()


def _check_shape(shape: Any, least: int) -> None:
    if type(shape) not in (list, tuple) or len(shape) > 64 or not all(type(each) is int and least <= each < 1 << 31 for each in shape):
        raise ValueError("its shape is invalid")


def _check_dtype(description: Any) -> None:
    """Requires every part of an item to have a nonzero size. Otherwise, a tiny array could have billions of parts."""
    if type(description) is list and description:
        for _, kind, *shape in description:
            _check_dtype(kind)
            _check_shape(shape[0] if shape else (), 1)
    elif type(description) is not str or not _is_dtype(description):
        raise ValueError("its dtype is invalid")


class LimitedNotes(notes.Notes):
    """Collects one reply and its notes. Exceeding the limit raises an error that ends the Hit, so the rest is never read."""

    __slots__ = ("__weakref__", "_left", "_limit")

    def __init__(self, limit: int) -> None:
        super().__init__()
        self._limit = self._left = limit
        self.line_bytes = min(limit, self.line_bytes)

    def feed(self, piece: bytes | memoryview) -> None:
        self.count(len(piece))
        super().feed(piece)
        if len(self.lines) > notes.NOTES + 1:
            raise invalid("number of log records")

    def reply(self, last: bytes | notes.Notes) -> bytes | Reader:
        if isinstance(last, bytes) and not last.startswith(notes.START):
            self.count(len(last))
        return super().reply(last)

    def count(self, size: int) -> None:
        self._left -= size
        if self._left < 0:
            raise LimitError(
                f"cannot receive a reply of more than {self._limit} bytes from a sandbox: "
                "raise zhit.Sandbox(max_reply=...), or yield the result in pieces"
            )

    def parse(self, line: bytes) -> Fields:
        self.count(_weight(line))
        return messages.parse(line)

    def new_reader(self) -> Reader:
        return _Reader(weakref.proxy(self))  # A reference cycle would keep the buffers alive until the next garbage collection.


class _Reader(Reader):
    def __init__(self, owner: LimitedNotes) -> None:
        super().__init__()
        self._owner = owner

    def _parse(self, line: bytes) -> Fields:
        return self._owner.parse(line)

    def _new_buffer(self, size: int) -> io.BytesIO:
        """Returns a buffer that grows as bytes arrive, ignoring the size that the server announced."""
        return io.BytesIO()
