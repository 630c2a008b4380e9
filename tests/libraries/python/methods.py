"""A pool without a class calls a real C server: blocking, with asyncio, as jobs, and with ask_all."""

# needs: python3 cc

import asyncio
import importlib.util
import os
import pickle
import sys
from array import array

from support import LIBRARIES, ROOT, Site, equal, eventually, raises

sys.path.insert(0, str(ROOT / "python"))

import zhit

ARRAYS = {"echo_ints": array("i", [1, -2]), "echo_int64s": array("q", [2**62]), "echo_doubles": array("d", [0.5, -0.0])}


def values(server):
    equal(server.nothing(), None)
    equal(server.echo_int64(-(2**63)), -(2**63))
    equal(repr(server.echo_double(2)), "2.0")
    equal(server.echo_text("ä" * 20_000), "ä" * 20_000)
    equal(server.subtract(b=2, a=7), 5)
    equal(server.divide(7, b=2), [3, 1])
    equal(server.digest(b"abc"), "3 38600999")
    equal(server.upper(b"abc"), [3, b"ABC"])


def arrays(server):
    for method, items in ARRAYS.items():
        for sent in (items, list(items), tuple(items)):
            equal(repr(getattr(server, method)(sent)), repr(items))
    equal(server.echo_doubles(array("d")), array("d"))
    if importlib.util.find_spec("numpy"):
        import numpy as np

        equal(repr(server.echo_ints(np.arange(6)[::2])), "array('i', [0, 2, 4])")
        equal(server.subtract(np.int32(3), np.int64(1)), 2)


def errors(server):
    with raises(zhit.Raised, "DivisionByZero: cannot divide 7 by 0") as caught:
        server.divide(7, 0)
    for error in (caught[0], pickle.loads(pickle.dumps(caught[0]))):
        equal((error.name, error.message, isinstance(error, zhit.Failed)), ("DivisionByZero", "cannot divide 7 by 0", True))
    with raises(TypeError, "value"):
        server.echo_int("1")
    with raises(ValueError, "sides"):
        server.volume([1, 2])
    with raises(AttributeError, "missing"):
        server.missing()


def handles(server):
    with server.make("a") as thing:
        equal(server.name_of(thing=thing), "a")
        part = thing.part("b")
    with raises(ValueError, "has released it"):
        thing.name()
    with raises((TypeError, ValueError)):
        server.name_of(thing)
    equal((part.name(), server.destroyed()), ("a/b", ""))
    del part
    equal(server.destroyed(), "b a ")


async def with_asyncio(pool):
    async with pool.open() as server:
        async with await server.make("a") as thing:
            equal(await thing.name(), "a")
        equal(await server.destroyed(), "a ")
        equal(await server.echo_ints(values=[1]), array("i", [1]))
        with raises(zhit.Raised, "Broken: no"):
            await server.fail("Broken", "no")
    equal(await pool.call_async("divide", 7, b=2), [3, 1])


def jobs(pool):
    equal([pool.call("count"), pool.call("count")], [1, 1])
    equal(pool.call("echo_doubles", values=[0.5]), array("d", [0.5]))
    equal(list(pool.map("subtract", [5, 6], [1, 1])), [4, 5])
    with raises(zhit.Raised, "DivisionByZero"):
        pool.call("divide", 1, 0)


def broadcasts(pool):
    def alive():
        return list(pool.ask_all("alive").results.values())

    equal(list(pool.ask_all("subtract", 3, b=1).results.values()), [2])
    equal([type(error) for error in pool.ask_all("subtract", "3", 1).failed.values()], [TypeError])
    with pool.open() as server:
        things = server.make_many(2)
        equal(alive(), [len(things)])
    eventually("the end of the page has destroyed its handles", lambda: alive() == [0])


with Site() as site:
    site.worker("--pool", "c", "--slots", "2", "--broadcast-to-server", "--server", "--", LIBRARIES / "conformance/drivers/c-methods/start")
    os.environ.update(site.env)  # For ask_all, which runs `zhit broadcast`.
    methods = zhit.Pool(address=site.listener("--pool", "c", "--wait", "30s"), pool="c")
    with methods.open() as page:
        for check in (values, arrays, errors, handles):
            check(page)
    asyncio.run(with_asyncio(methods))
    jobs(methods)
    broadcasts(methods)
    with raises(zhit.Lost):
        methods.call("crash")
    equal(methods.call("count"), 1)
