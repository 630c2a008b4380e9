"""The driver of `zhit.AsyncHit`."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator

import zhit
from commands import ABILITIES, TRICKLE_SECONDS, Sum, decode, encode, error_line, options, pattern, pieces, print_progress


class Driver:
    def __init__(self) -> None:
        self.hit: zhit.AsyncHit | None = None

    async def run(self, command: str, *words: str) -> str:
        if command == "abilities":
            return ABILITIES
        if command == "open":
            self.hit = await zhit.AsyncHit(decode(words[0]), **options(list(words[1:]))).connect()
            return "ok"
        if command == "close":
            if self.hit:
                await self.hit.close()
            return "ok"
        if not self.hit:
            raise ValueError("no Hit is open")
        return await use(self.hit, command, *words)


async def use(hit: zhit.AsyncHit, command: str, *words: str) -> str:
    if command == "key":
        return f"key {encode(hit.key)}"
    if command == "large":
        return f"sum {Sum(await hit.ask(pattern(int(words[0]))))}"
    if command == "trickle":
        return f"sum {Sum(await hit.ask(trickle()))}"
    if command == "stream":
        total = Sum()
        async for piece in hit.stream(async_pieces(int(words[0]), int(words[1]))):
            total.add(piece)
        return f"sum {total}"
    progress = {"ask": None, "watch": print_progress, "cancel": lambda *_: hit.cancel()}[command]
    return f"reply {encode(await hit.ask(decode(words[0]), progress=progress))}"


async def async_pieces(length: int, size: int) -> AsyncIterator[bytes]:
    for piece in pieces(length, size):
        yield piece


async def trickle() -> AsyncIterator[bytes]:
    while True:
        await asyncio.sleep(TRICKLE_SECONDS)
        yield b"\0"


async def main() -> None:
    driver = Driver()
    for line in sys.stdin:
        try:
            print(await driver.run(*line.split()), flush=True)
        except (zhit.Error, OSError, ValueError) as error:
            print(error_line(error), flush=True)


asyncio.run(main())
