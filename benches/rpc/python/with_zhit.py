"""The client of zhit."""

from __future__ import annotations

import sys
from array import array
from contextlib import ExitStack
from typing import Any

import zhit

from rpc.python.loads import CALLS, Articles, Pattern, Server, serve


class Cart:
    def __init__(self, pool: zhit.Pool[..., Any]) -> None:
        self.page = ExitStack()
        self.remote = self.page.enter_context(pool.open()).cart()

    def put(self, title: str, amount: int, price: float) -> object:
        return self.remote.put(title, amount, price)

    def catalog(self) -> Articles:
        return [(one["number"], one["title"], one["price"], one["available"]) for one in self.remote.catalog()]

    def halve(self, values: array[float]) -> object:
        return self.remote.halve(values)

    def echo(self, body: bytes) -> object:
        return self.remote.echo(body)

    def upload(self, source: Pattern) -> object:
        return self.remote.upload(zhit.Stream(source))

    def download(self, size: int, target: Pattern) -> None:
        self.remote.download(size, zhit.Into(target))

    def close(self) -> None:
        self.page.close()


def server(address: str) -> Server:
    # tls.py writes the files. Without keep_connection, the client would take delay.py for a load balancer.
    tls: dict[str, Any] = {"certificate": "client.pem", "ca": "ca.pem", "keep_connection": True} if address.startswith("tls://") else {}
    carts: zhit.Pool[..., Any] = zhit.Pool(address=address, **tls)

    def together() -> object:
        with carts.later() as shop:
            cart = shop.cart()
            sums = [cart.put("tea", 4, 0.25) for _ in range(CALLS)]
        return zhit.result(sums[-1])

    return Server(lambda: Cart(carts), together)


if __name__ == "__main__":
    serve(*map(server, sys.argv[1:]))
