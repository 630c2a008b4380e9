"""Reads the files in conversations/. README.md describes their notation."""

from __future__ import annotations

import ast
import re
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

FOLDER = Path(__file__).resolve().parents[1] / "conversations"
SHOWN_BYTES = 60  # Reports abridge longer bodies.
# The sizes of the numbers at the start of a frame.
NUMBERS = {"C": (8,), "F": (4,), "P": (8, 8), "X": (4, 8, 8)}

TEXT = r'"(?:[^"\\]|\\.)*"'
WORD = re.compile(rf'(?:{TEXT}|[^\s,"])+')
PART = re.compile(rf"({TEXT})(?:\*(\d+))?|pattern\((\d+)\)")


class NotationError(Exception):
    """A file with conversations is invalid."""


@dataclass(frozen=True)
class Step:
    line: int
    text: str

    @property
    def words(self) -> list[str]:
        return WORD.findall(self.text)


@dataclass
class Conversation:
    path: Path
    title: str
    rules: list[str] = field(default_factory=list)
    needs: list[str] = field(default_factory=list)
    addresses: list[list[str]] = field(default_factory=list)
    repeat: int = 1
    only: str = ""  # The role, if the conversation does not test both roles of calls.
    serves: str = ""  # The class that a server's driver must serve instead of its usual one.
    steps: list[Step] = field(default_factory=list)

    @property
    def group(self) -> str:
        return self.path.stem

    @property
    def name(self) -> str:
        return f"{self.group}: {self.title}"

    def variants(self) -> Iterator[Variant]:
        """Yields each way to play this conversation."""
        parted = [step.words[1:] for step in self.steps if step.words[0] in ("cut", "split")]
        positions = range(len(frames(parted[0]))) if parted else [None]
        for addresses in (self.addresses or [["unix"]]) * self.repeat:
            for position in positions:
                yield Variant(addresses, position)


@dataclass(frozen=True)
class Variant:
    addresses: list[str]
    position: int | None  # The byte at which `cut` or `split` parts its frames.


def load(role: str) -> list[Conversation]:
    """Returns all conversations for a role. The roles "calls-client" and "calls-server" share a folder."""
    paths = sorted((FOLDER / role.partition("-")[0]).glob("*.txt"))
    return [conversation for path in paths for conversation in _read(path) if conversation.only in ("", role)]


def _read(path: Path) -> list[Conversation]:
    found: list[Conversation] = []
    for number, line in enumerate(map(str.strip, path.read_text(encoding="utf-8").splitlines()), 1):
        name, _, value = line.partition(": ")
        if not line or line.startswith("#"):
            continue
        if line.startswith("== "):
            found.append(Conversation(path, line[3:]))
        elif not found:
            raise NotationError(f"cannot read {path}:{number}: begin a conversation with `== TITLE`")
        elif name == "rules":
            found[-1].rules += value.split(", ")
        elif name == "needs":
            found[-1].needs += value.split()
        elif name == "addresses":
            found[-1].addresses += [kinds.split() for kinds in value.split(" | ")]
        elif name == "only":
            found[-1].only = value
        elif name == "serves":
            found[-1].serves = value
        elif name == "repeat":
            found[-1].repeat = int(value)
        else:
            found[-1].steps.append(Step(number, line))
    return found


def pattern(length: int) -> bytes:
    return (bytes(range(251)) * (length // 251 + 1))[:length]


def checksum(data: bytes) -> str:
    return f"{len(data)} {zlib.adler32(data)}"


def is_body(word: str) -> bool:
    return word.startswith(('"', "pattern(", "sum("))


def body(word: str) -> bytes:
    """Returns the bytes of a word such as `"a\\n"`, `"ab"*3+"c"`, `pattern(9)` or `sum(pattern(9))`."""
    if word.startswith("sum("):
        return checksum(body(word[4:-1])).encode()
    if PART.sub("", word).strip("+"):
        raise NotationError(f'cannot read {word}: write "TEXT", "TEXT"*N, pattern(N) or sum(BYTES), with + between them')
    parts = PART.findall(word)
    return b"".join(_unquote(text) * int(times or 1) if text else pattern(int(length)) for text, times, length in parts)


def _unquote(text: str) -> bytes:
    escaped = "".join(chr(byte) if byte < 128 else f"\\x{byte:02x}" for byte in text.encode())
    return bytes(ast.literal_eval("b" + escaped))


def matches(word: str, data: bytes) -> bool:
    """Returns whether bytes are as expected. `*` stands for any bytes, and `~BYTES` for all that contain these."""
    return word == "*" or (body(word[1:]) in data if word.startswith("~") else body(word) == data)


def frames(words: Sequence[str]) -> bytes:
    """Returns the bytes of frames such as `D "a", F 65 "no digit"`. `head E 9` is only the head of a frame, and `raw BYTES` any bytes."""
    result, rest = [], list(words)
    while rest:
        kind = rest.pop(0)
        if kind == "head":
            result.append(rest.pop(0).encode() + int(rest.pop(0)).to_bytes(4, "big"))
        elif kind == "raw":
            result.append(body(rest.pop(0)))
        elif len(kind) == 1:
            is_verdict = kind == "V" and rest and rest[0].isdigit()  # An empty V only announces one.
            payload = b"".join(int(rest.pop(0)).to_bytes(size, "big") for size in NUMBERS.get("F" if is_verdict else kind, ()))
            payload += body(rest.pop(0)) if rest and is_body(rest[0]) else b""
            result.append(kind.encode() + len(payload).to_bytes(4, "big") + payload)
        else:
            raise NotationError(f"cannot read the frame {kind}: write its type as one letter")
    return b"".join(result)


def show(data: bytes, most: int = SHOWN_BYTES) -> str:
    """Returns bytes in the notation of conversations, for reports."""
    text = '"' + repr(b"'\"" + data[:most])[5:-1].replace("\\'", "'").replace('"', '\\"') + '"'
    return text if len(data) <= most else f"{text}... (sum {checksum(data)})"
