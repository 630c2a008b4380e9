"""Runs without a file, like a notebook that assigns its globals again."""

from __future__ import annotations

import asyncio
import os

import zhit
from pools import wait_for_end
from support import equal, raises

RATE = 7


def tax(net: int) -> int:
    return net * RATE // 100


class Till:
    def gross(self, net: int) -> int:
        return net + tax(net)

    def pid(self) -> int:
        return os.getpid()

    def fee(self) -> int:
        return FEE

    @classmethod
    def rate(cls) -> int:
        return RATE


with zhit.Pool(Till, processes=2, wait=60) as tills:
    equal(tills.call(Till.gross, 100), 107)
    first = tills.call(Till.pid)
    RATE = 19
    equal(list(tills.map(Till.gross, [100] * 4)), [119] * 4)
    wait_for_end(first)

    with tills.open() as till:  # An open Hit keeps the servers.
        RATE = 20
        equal((till.gross(100), tills.call(Till.gross, 100)), (119, 119))
    equal(asyncio.run(tills.call_async(Till.gross, 100)), 120)

    RATE = 21
    equal(list(tills.ask_all(Till.rate).results.values()), [21, 21])

    with raises(NameError):
        tills.call(Till.fee)
    FEE = 2
    equal(tills.call(Till.fee), 2)

    getpid = "only an attribute has this name in the class"
    servers = set(tills.ask_all(Till.rate).results)
    getpid = "so assigning it changes nothing"
    equal(set(tills.ask_all(Till.rate).results), servers)
