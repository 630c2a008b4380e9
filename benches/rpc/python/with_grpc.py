"""The client of gRPC."""

from __future__ import annotations

import sys
from array import array

import grpc
import shop_pb2 as wire
from shop_pb2_grpc import CartsStub

from rpc.python.loads import Articles, Pattern, Server, serve

OPTIONS = {
    "grpc.max_receive_message_length": -1,
    "grpc.enable_http_proxy": 0,
    "grpc.default_authority": "localhost",  # Instead of the socket's path.
    "SingleThreadedUnaryStream": 1,  # Saves a thread in each download.
}


class Cart:
    def __init__(self, carts: CartsStub) -> None:
        self.carts, self.key = carts, carts.Open(wire.Nothing())

    def put(self, title: str, amount: int, price: float) -> object:
        return self.carts.Put(wire.Order(cart=self.key.cart, title=title, amount=amount, price=price)).sum

    def catalog(self) -> Articles:
        return [(one.number, one.title, one.price, one.available) for one in self.carts.Catalog(self.key).articles]

    def halve(self, values: array[float]) -> object:
        return self.carts.Halve(wire.Numbers(cart=self.key.cart, values=values)).values

    def echo(self, body: bytes) -> object:
        return self.carts.Echo(wire.Body(cart=self.key.cart, content=body)).content

    def upload(self, source: Pattern) -> object:
        return self.carts.Upload(wire.Body(cart=self.key.cart, content=piece) for piece in iter(source.read, b"")).size

    def download(self, size: int, target: Pattern) -> None:
        target.writelines(body.content for body in self.carts.Download(wire.Size(cart=self.key.cart, size=size)))

    def close(self) -> None:
        self.carts.Close(self.key)


if __name__ == "__main__":
    with grpc.insecure_channel(sys.argv[1], list(OPTIONS.items())) as channel:
        stub = CartsStub(channel)
        serve(Server(lambda: Cart(stub)))
