"""The client of Ice."""

from __future__ import annotations

import sys
from array import array
from collections import deque
from collections.abc import Iterator
from itertools import islice
from typing import Any

import Ice
import Shop

from rpc.python.loads import CALLS, PIECE_BYTES, Articles, Pattern, Server, serve

WINDOW = 5  # Ice has no streams, so the calls for this many pieces overlap.


def overlap(calls: Iterator[Ice.Future]) -> Iterator[Any]:
    begun = deque(islice(calls, WINDOW))
    while begun:
        yield begun.popleft().result()
        begun.extend(islice(calls, 1))


class Cart:
    def __init__(self, remote: Shop.CartPrx) -> None:
        self.remote = remote

    def put(self, title: str, amount: int, price: float) -> object:
        return self.remote.put(title, amount, price)

    def catalog(self) -> Articles:
        return [(one.number, one.title, one.price, one.available) for one in self.remote.catalog()]

    def halve(self, values: array[float]) -> object:
        return self.remote.halve(values)

    def echo(self, body: bytes) -> object:
        return self.remote.echo(body)

    def upload(self, source: Pattern) -> object:
        return max(overlap(map(self.remote.storeAsync, iter(source.read, b""))))

    def download(self, size: int, target: Pattern) -> None:
        target.writelines(overlap(self.remote.fetchAsync() for _ in range(size // PIECE_BYTES)))

    def close(self) -> None:
        self.remote.close()


def server(carts: Shop.CartsPrx) -> Server:
    def together() -> object:
        cart = carts.open()
        sums = [cart.putAsync("tea", 4, 0.25) for _ in range(CALLS)]
        cart.close()
        return sums[-1].result()

    return Server(lambda: Cart(carts.open()), together)


if __name__ == "__main__":
    with Ice.initialize(["--Ice.MessageSizeMax=0"]) as ice:
        serve(*(server(Shop.CartsPrx.checkedCast(ice.stringToProxy(proxy))) for proxy in sys.argv[1:]))
