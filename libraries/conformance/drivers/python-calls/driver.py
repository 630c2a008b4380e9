"""The driver of zhit.Pool. libraries/conformance/README.md describes its commands."""

from __future__ import annotations

import contextlib
import io
import sys
import zlib
from array import array
from typing import Any

import sample
import zhit
from zhit.errors import ServerTraceback

SAMPLES = {**sample.SAMPLES, "arrays": [array("i", [1, -2]), array("q", [2**62]), array("d", [0.5, -0.0])]}


def to_hex(text: str) -> str:
    return text.encode().hex() or "-"


class Driver:
    def __init__(self) -> None:
        self.stack = contextlib.ExitStack()
        self.instance: Any = None

    def abilities(self) -> str:
        return "abilities ndarray stream pieces columns"

    def open(self, address: str, *words: str) -> str:
        with_arguments = "with-arguments" in words
        pool = zhit.Pool(sample.Sample if with_arguments else None, address=bytes.fromhex(address).decode())
        self.instance = self.stack.enter_context(pool.open("a", size=2) if with_arguments else pool.open())
        return "ok"

    def send(self, name: str) -> str:
        return str(self.instance.is_sample(name, value=SAMPLES[name])).lower()

    def fetch(self, name: str) -> str:
        return str(repr(self.instance.sample(name)) == repr(SAMPLES[name])).lower()

    def relay(self) -> str:
        self.instance.echo(self.instance.sample("any"))
        return "ok"

    def call(self, method: str) -> str:
        return "text " + to_hex(getattr(self.instance, method)("b", size=3))

    def handle(self) -> str:
        thing = self.instance.make("a")
        return "text " + to_hex(thing.name() + self.instance.name_of(thing))

    def items(self) -> str:
        return " ".join(["items", *map(str, self.instance.count(2))])

    def upload(self, size: str) -> str:
        pattern = (bytes(range(251)) * (int(size) // 251 + 1))[: int(size)]
        return "text " + to_hex(self.instance.digest(zhit.Stream(io.BytesIO(pattern))))

    def download(self, size: str) -> str:
        self.instance.pattern(int(size), zhit.Into(file := io.BytesIO()))
        return f"sum {file.tell()} {zlib.adler32(file.getvalue())}"

    def abandon(self) -> str:
        with contextlib.suppress(LookupError), self.stack:
            raise LookupError("the page has failed")
        return "ok"

    def close(self) -> str:
        self.stack.close()
        return "ok"


def describe(error: Exception) -> str:
    if isinstance(error.__cause__, ServerTraceback):
        return f"raised {type(error).__name__} {to_hex(str(error.__cause__))}"
    if isinstance(error, zhit.Failed):
        return f"failed {error.code} {to_hex(error.reason)}"
    return "error " + to_hex(repr(error))


driver = Driver()
for line in sys.stdin:
    command, *words = line.split()
    try:
        print(getattr(driver, command)(*words), flush=True)
    except Exception as error:  # noqa: BLE001
        print(describe(error), flush=True)
