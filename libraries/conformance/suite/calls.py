"""Tests the format of calls (docs/calls.md). Each conversation has both sides: `run` plays one, and expects the other."""

from __future__ import annotations

import contextlib
import json
import threading
from typing import Any

from .client import ClientPlayer
from .driver import START_SECONDS
from .notation import WORD, NotationError, Step, Variant, body, show
from .server import ServerPlayer, send_quietly
from .wire import Mismatch, Silence

WITH_BUFFER = ("bytes", "bytearray", "str", "ndarray", "npscalar")
NUMBERED = ("handle", "generator")
FLAGS = ("close", "done", "exit", "ask_close", "ask_exit", "outside_block")
DEFAULTS = {"do": "call", "args": [], "kwargs": {}, **dict.fromkeys(FLAGS, False)}
# Other keys may be added freely.
DECISIVE = ("do", "method", "object", "args", "kwargs", "value", "error", "raised", "ran", *FLAGS)
SHOWN_BYTES = 400
ABILITIES = {"ndarray", "stream", "pieces"}  # A server has no command that lists them, so it must have all.

# The steps that stand for several others, for a client and for a server. VALUE is JSON, and BUFFERS are the words behind it.
OPEN = ["start", 'page {"do":"open"}', 'server {"value":null}', "< ok"]
SAMPLE = [
    *("> send NAME", 'page {"method":"is_sample","args":["NAME"],"kwargs":{"value":VALUE}} BUFFERS', 'server {"value":true}', "< true"),
    *("> fetch NAME", 'page {"method":"sample","args":["NAME"]}', 'server {"value":VALUE} BUFFERS', "< true"),
]
ECHO = ['page {"method":"echo","args":[VALUE]} BUFFERS', 'server {"value":VALUE} BUFFERS']
FETCH = ["> relay", 'page {"method":"sample","args":["any"]}']
CLIENT_STEPS = {
    "open": OPEN,
    "sample": SAMPLE,
    "relay": [*FETCH, ECHO[1], *ECHO, "< ok"],
    "refuse": [*FETCH, ECHO[1], "< error *"],
    "needs-block": ['< error ~".with" or error ~".With" or error ~"::with"'],
}
SERVER_STEPS = {
    "open": OPEN,
    "sample": SAMPLE,
    "relay": ECHO,
    "refuse": [ECHO[0], 'server {"error":{}}'],
}


def expand(step: Step, table: dict[str, list[str]]) -> list[Step]:
    verb, _, rest = step.text.partition(" ")
    if verb not in table:
        return [step]
    name, _, rest = rest.partition(" ") if verb == "sample" else ("", "", rest)
    value, buffers = _split(rest) if rest else ("", "")
    return [Step(step.line, text.replace("NAME", name).replace("BUFFERS", buffers).replace("VALUE", value)) for text in table[verb]]


def _split(text: str) -> tuple[str, str]:
    """Returns the JSON at the start of a text, and the rest."""
    try:
        end = json.JSONDecoder().raw_decode(text)[1]
    except ValueError as error:
        raise NotationError(f"cannot read the JSON in `{text}`: {error}") from None
    return text[:end], text[end:]


def message(text: str) -> bytes:
    """Returns the bytes of `JSON BYTES... stream=BYTES piece=BYTES...` or `raw BYTES`."""
    if text.startswith("raw "):
        return body(text[4:])
    line, rest = _split(text)
    words = WORD.findall(rest)
    stream, pieces = ([body(word.removeprefix(name)) for word in words if word.startswith(name)] for name in ("stream=", "piece="))
    buffers = [body(word) for word in words if not word.startswith(("stream=", "piece="))]
    if buffers:
        line = f'{line[:-1]},"buffers":{[len(buffer) for buffer in buffers]}}}'
    return b"".join([*(b'{"piece":%d}\n%b' % (len(piece), piece) for piece in pieces), line.encode(), b"\n", *buffers, *stream])


def meaning(data: bytes) -> dict[str, Any]:
    """Returns a message in one form for all ways to write it. Raises `Mismatch` if it is invalid."""
    try:
        pieces, head, rest = _parts(data)
        buffers, start = {}, 0
        for index, size in enumerate(head.get("buffers", [])):
            buffers[index] = rest[start : (start := start + size)]
        found = {**DEFAULTS, **{key: _value(head[key], buffers) for key in DECISIVE if key in head}}
        if start > len(rest) or (start < len(rest) and ("stream", 0, {}) not in [*found["args"], *found["kwargs"].values()]):
            raise ValueError("the buffers have other sizes")
        if not isinstance(accept := head.get("accept", []), list):
            raise TypeError("accept must be an array")
        return {**found, "accept": set(accept), "stream": rest[start:], "pieces": b"".join(pieces) if pieces else None}
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise Mismatch(f"the invalid message {show(data, SHOWN_BYTES)}: {error!r}") from None


def _parts(data: bytes) -> tuple[list[bytes], dict[str, Any], bytes]:
    """Returns the pieces of a message, its line, and the bytes behind the line."""

    def refuse(constant: str) -> None:
        raise ValueError(f"JSON has no {constant}")

    pieces: list[bytes] = []
    start = 0
    while True:
        end = data.index(b"\n", start) + 1
        head = json.loads(data[start:end].decode(), parse_constant=refuse)
        if "piece" not in head:
            return pieces, head, data[end:]
        if type(head["piece"]) is not int or head["piece"] < 0:
            raise ValueError("the size of a piece must be an integer from 0")
        start = end + head["piece"]
        pieces.append(data[end:start])


def _value(value: Any, buffers: dict[int, bytes]) -> Any:
    """Turns a marker into a tuple of its type, its content and its other keys."""
    if isinstance(value, list):
        return [_value(item, buffers) for item in value]
    if not isinstance(value, dict):
        return value
    if "$" not in value:
        return {key: _value(item, buffers) for key, item in value.items()}
    kind, details = value["$"], {key: _value(item, buffers) for key, item in value.items() if key not in ("$", "v")}
    content: Any = buffers.pop(value["v"]) if kind in WITH_BUFFER else _value(value["v"], buffers)
    if kind == "columns":
        content = [{key: buffers.pop(item) if key in ("cells", "nulls") else item for key, item in column.items()} for column in content]
    if kind == "str":
        return content.decode()
    if kind == "dict" and all(isinstance(key, str) for key, _ in content):
        return dict(content)
    if kind == "ndarray":
        details = {key: details[key] for key in ("dtype", "shape")}
    return kind, content, {} if kind in NUMBERED else details


class Side:
    """Sends and compares the messages of one conversation."""

    def __init__(self, may_number: bool) -> None:
        self.may_number = may_number  # Whether the tested library chooses the numbers of handles.
        self.numbers: dict[int, int] = {}  # Its number for each one of the conversation.
        self.frame_bytes = 0
        self.calls: list[bytes] = []  # The buffers of the next request.
        self.replies: list[str] = []  # The pieces of the next reply.

    def message(self, text: str) -> bytes:
        """Returns a message with the library's numbers of handles."""
        if self.numbers and not text.startswith("raw "):
            line, rest = _split(text)
            text = json.dumps(json.loads(line, object_hook=self._renumber)) + rest
        return message(text)

    def frames(self, text: str, last_kind: bytes = b"E") -> bytes:
        data, calls, self.calls = self.message(text), self.calls, []
        if calls:
            data = b"".join([data[:-2], f',"buffers":{[len(call) for call in calls]}}}\n'.encode(), *calls])
        size = self.frame_bytes or max(1, len(data))
        *pieces, last = [data[start : start + size] for start in range(0, len(data), size)] or [b""]
        frames = [*((b"D", piece) for piece in pieces), (last_kind, last)]
        return b"".join(kind + len(piece).to_bytes(4, "big") + piece for kind, piece in frames)

    def expect(self, text: str, data: bytes) -> None:
        expected, got = meaning(message(text)), meaning(data)
        if replies := self.replies:
            self.replies, pieces, got["pieces"] = [], _parts(data)[0], None
            if len(pieces) != len(replies):
                raise Mismatch(show(data, SHOWN_BYTES))
            for reply, piece in zip(replies, pieces):
                self.expect(reply, piece)
        for name in ("raised", *FLAGS):
            if expected.get(name) == "*":
                got[name] = "*"
        for name in ("error", "raised"):
            if isinstance(expected.get(name), dict) and isinstance(got.get(name), dict):
                got[name] = {key: item for key, item in got[name].items() if key in expected[name]}
        if expected["pieces"] is not None and "error" in expected:  # A server need not send the pieces that an error makes invalid.
            got["pieces"] = expected["pieces"]
        # A client may always accept arrays. But `pieces` changes what a generator does.
        needed, accepted = expected.pop("accept"), got.pop("accept")
        if not needed <= accepted or "pieces" in accepted - needed or not self._matches(expected, got):
            raise Mismatch(show(data, SHOWN_BYTES))

    def _renumber(self, part: dict[str, Any]) -> dict[str, Any]:
        key = "v" if part.get("$") in NUMBERED else "object"
        if key in part:
            part[key] = self.numbers.get(part[key], part[key])
        if "release" in part:
            part["release"] = [self.numbers.get(number, number) for number in part["release"]]
        return part

    def _matches(self, expected: Any, got: Any) -> bool:
        if type(expected) is not type(got):
            return False
        if isinstance(expected, tuple) and expected[0] in NUMBERED and self.may_number:
            return bool(expected[0] == got[0] and self.numbers.setdefault(expected[1], got[1]) == got[1])
        if isinstance(expected, (list, tuple)):
            return len(expected) == len(got) and all(map(self._matches, expected, got))
        if isinstance(expected, dict):
            return expected.keys() == got.keys() and all(self._matches(item, got[key]) for key, item in expected.items())
        if isinstance(expected, str) and expected.startswith("~"):
            return expected[1:] in got
        if isinstance(expected, bytes):
            return bool(expected == got)
        return repr(expected) == repr(got)  # This tells -0.0 from 0.0.


class CallsClientPlayer(ClientPlayer):
    def begin(self, variant: Variant, verbs: set[str]) -> None:
        super().begin(variant, verbs)
        self.side = Side(may_number=False)

    def play_step(self, whole: Step) -> None:
        for step in expand(whole, CLIENT_STEPS):
            verb, _, rest = step.text.partition(" ")
            self.transcript.note("step", step.text)
            if verb == "start":
                self._start(rest)
            elif verb == "resume":
                self._resume(rest)
            elif verb == "rollback":
                self._expect_rollback()
            elif verb == "frames":
                self.side.frame_bytes = int(rest)
            elif verb == "page":
                self.side.expect(rest, self.connection().request())
            elif verb in ("server", "server-start"):
                self.connection().send(self.side.frames(rest, b"E" if verb == "server" else b"D"))
            else:
                self.play(step.words)

    def _start(self, how: str) -> None:
        self._write(f"open {self.addresses[0].text.encode().hex()} {how}".strip())

    def _resume(self, how: str) -> None:
        """A client must not open the session's instance again, but may check with `list` that the session is alive."""

        def has_request() -> bool:
            return any("E" in client.waiting_kinds() for client in self.waiting)

        self._start(f"{how} resumed".strip())
        self._wait(lambda: b"\n" in self.printed or has_request(), "no line from the driver", self.patience)
        if has_request():
            self.side.expect('{"do":"list"}', self.connection().request())
            self.connection().send(self.side.frames('{"value":[]}'))
        self._expect(["ok"])

    def _expect_rollback(self) -> None:
        """`__exit__` gets an exception both from a disconnect and from a `close` with `raised`."""
        client = self.connection()
        while "E" not in client.waiting_kinds() and not client.has_ended:
            client.fill(len(client.input) + 1)
        if "E" in client.waiting_kinds():
            self.side.expect('{"do":"close","raised":{}}', client.request())
            client.send(self.side.frames('{"value":null}'))
        client.end()


class CallsServerPlayer(ServerPlayer):
    def greet(self) -> None:
        self.abilities = ABILITIES
        with contextlib.closing(self._connect(START_SECONDS)) as server:
            server.shut_down()
            server.end()

    def begin(self, variant: Variant, verbs: set[str]) -> None:
        super().begin(variant, verbs)
        self.side = Side(may_number=True)
        self.sender: threading.Thread | None = None

    def finish(self) -> None:
        self._join_sender()
        super().finish()

    def play_step(self, whole: Step) -> None:
        for step in expand(whole, SERVER_STEPS):
            verb, _, rest = step.text.partition(" ")
            self.transcript.note("step", step.text)
            if verb not in ("server", "piece"):
                self._join_sender()
            if verb == "frames":
                self.side.frame_bytes = int(rest)
            elif verb == "buffer":
                self.side.calls.append(self.side.message(rest))
            elif verb == "piece":
                self.side.replies.append(rest)
            elif verb in ("page", "page-start"):
                self._send(self.side.frames(rest, b"E" if verb == "page" else b"D"))
            elif step.text == "server fails":
                self._expect_no_value()
            elif verb == "server":
                self.side.expect(rest, self._reply())
            elif verb == "list":
                self._expect_signatures(rest.split())
            elif verb not in ("start", ">", "<"):
                self.play(step.words)

    def _send(self, frames: bytes) -> None:
        """A server may send pieces before it reads on, so the next step must read meanwhile."""
        self.sender = threading.Thread(target=send_quietly, args=(self.connection(), frames), daemon=True)
        self.sender.start()

    def _join_sender(self) -> None:
        if self.sender:
            self.sender.join(self.patience)
            if self.sender.is_alive():
                raise Silence(f"a server that has not read the whole request in {self.patience:g} s")

    def _reply(self) -> bytes:
        frame = self.connection().until("EFX")
        if frame.kind != "E":
            raise Mismatch(str(frame))
        return frame.data

    def _expect_no_value(self) -> None:
        """Waits for the end of the connection. Only an error may come before it."""
        reply = b""
        while frame := self.connection().frame():
            reply += frame.data if frame.kind in "DE" else b""
            if frame.kind == "E" and "error" not in meaning(reply):
                raise Mismatch(show(reply, SHOWN_BYTES))

    def _expect_signatures(self, names: list[str]) -> None:
        self._send(self.side.frames('{"do":"list"}'))
        texts = meaning(reply := self._reply()).get("value")
        if not isinstance(texts, list) or not all(isinstance(text, str) for text in texts):
            raise Mismatch(show(reply, SHOWN_BYTES))
        for name in names:
            if any(name.lstrip("!") in text for text in texts) == name.startswith("!"):
                raise Mismatch(f"the signatures {texts}")
