"""The client of zhit."""

from __future__ import annotations

import sys
from array import array
from contextlib import ExitStack
from typing import Any

import zhit

from rpc.python.loads import Articles, Pattern, serve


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


if __name__ == "__main__":
    certificate, ca = ("client.pem", "ca.pem") if sys.argv[1].startswith("tls://") else (None, None)  # tls.py writes them.
    carts: zhit.Pool[..., Any] = zhit.Pool(address=sys.argv[1], certificate=certificate, ca=ca)
    serve(lambda: Cart(carts))
