"""The driver of `zhit.Hit`."""

from __future__ import annotations

import sys

import zhit
from commands import ABILITIES, Sum, decode, encode, error_line, options, pattern, pieces, print_progress, trickle


class Driver:
    def __init__(self) -> None:
        self.hit: zhit.Hit | None = None

    def run(self, command: str, *words: str) -> str:
        if command == "abilities":
            return ABILITIES
        if command == "open":
            self.hit = zhit.Hit(decode(words[0]), **options(list(words[1:])))
            return "ok"
        if command == "close":
            if self.hit:
                self.hit.close()
            return "ok"
        if not self.hit:
            raise ValueError("no Hit is open")
        return use(self.hit, command, *words)


def use(hit: zhit.Hit, command: str, *words: str) -> str:
    if command == "key":
        return f"key {encode(hit.key)}"
    if command == "large":
        return f"sum {Sum(hit.ask(pattern(int(words[0]))))}"
    if command == "trickle":
        return f"sum {Sum(hit.ask(trickle()))}"
    if command == "stream":
        total = Sum()
        for piece in hit.stream(pieces(int(words[0]), int(words[1]))):
            total.add(piece)
        return f"sum {total}"
    progress = {"ask": None, "watch": print_progress, "cancel": lambda *_: hit.cancel()}[command]
    return f"reply {encode(hit.ask(decode(words[0]), progress=progress))}"


def main() -> None:
    driver = Driver()
    for line in sys.stdin:
        try:
            print(driver.run(*line.split()), flush=True)
        except (zhit.Error, OSError, ValueError) as error:
            print(error_line(error), flush=True)


main()
