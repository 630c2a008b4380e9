"""A pool without a class calls real servers in C and C++: blocking, with asyncio, as jobs, with ask_all, and with columns."""

import asyncio
import io
import math
import pickle
import random
from array import array
from unittest import mock

import fixtures
import numpy as np
import pytest
import zhit
from support import LIBRARIES, equal, eventually, raises
from zhit._wire import columns, messages

pytestmark = pytest.mark.needs("cc")

ARRAYS = {"echo_ints": array("i", [1, -2]), "echo_int64s": array("q", [2**62]), "echo_doubles": array("d", [0.5, -0.0])}


@pytest.fixture(scope="module")
def pool(shared_here):
    shared_here.worker(
        "--pool", "c", "--slots", "2", "--broadcast-to-server", "--server", "--", LIBRARIES / "conformance/drivers/c-methods/start"
    )
    return zhit.Pool(address=shared_here.listener("--pool", "c", "--wait", "30s"), pool="c")


@pytest.fixture
def server(pool):
    with pool.open() as page:
        yield page


def test_values_arrive(server):
    equal(server.nothing(), None)
    equal(server.echo_int64(-(2**63)), -(2**63))
    equal(repr(server.echo_double(2)), "2.0")
    equal(server.echo_text("ä" * 20_000), "ä" * 20_000)
    equal(server.subtract(b=2, a=7), 5)
    equal(server.divide(7, b=2), [3, 1])
    equal(server.digest(b"abc"), "3 38600999")
    equal(server.upper(b"abc"), [3, b"ABC"])


def test_a_stream_comes_back_in_pieces(pool, server):
    data, files = b"abc" * 1_000_000, [io.BytesIO(), io.BytesIO()]
    equal(server.upper(zhit.Stream(io.BytesIO(data)), zhit.Into(files[0])), len(data))
    equal(asyncio.run(pool.call_async("upper", zhit.Stream([data]), zhit.Into(files[1]))), len(data))
    assert files[0].getvalue() == files[1].getvalue() == data.upper()
    equal(server.upper(zhit.Stream([b"a", b"bc"])), [3, b"ABC"])


def test_sequences_become_arrays(server):
    for method, items in ARRAYS.items():
        for sent in (items, list(items), tuple(items)):
            equal(repr(getattr(server, method)(sent)), repr(items))
    equal(server.echo_doubles(array("d")), array("d"))


def test_values_of_numpy_arrive(server):
    equal(repr(server.echo_ints(np.arange(6)[::2])), "array('i', [0, 2, 4])")
    equal(server.subtract(np.int32(3), np.int64(1)), 2)


def test_errors_become_exceptions(server):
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


def test_a_part_keeps_its_released_owner_alive(server):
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


def test_asyncio_can_call_methods_and_use_handles(pool):
    async def page():
        async with pool.open() as server:
            async with await server.make("a") as thing:
                equal(await thing.name(), "a")
            equal(await server.destroyed(), "a ")
            equal(await server.echo_ints(values=[1]), array("i", [1]))
            with raises(zhit.Raised, "Broken: no"):
                await server.fail("Broken", "no")
        equal(await pool.call_async("divide", 7, b=2), [3, 1])

    asyncio.run(page())


def test_each_job_has_its_own_state(pool):
    equal([pool.call("count"), pool.call("count")], [1, 1])
    equal(pool.call("echo_doubles", values=[0.5]), array("d", [0.5]))
    equal(list(pool.map("subtract", [5, 6], [1, 1])), [4, 5])
    with raises(zhit.Raised, "DivisionByZero"):
        pool.call("divide", 1, 0)


def test_ask_all_reaches_the_server(pool):
    def alive():
        return list(pool.ask_all("alive").results.values())

    equal(list(pool.ask_all("subtract", 3, b=1).results.values()), [2])
    equal([type(error) for error in pool.ask_all("subtract", "3", 1).failed.values()], [TypeError])
    with pool.open() as server:
        things = server.make_many(2)
        equal(alive(), [len(things)])
    eventually("the end of the page has destroyed its handles", lambda: alive() == [0])


def test_the_pool_outlives_a_crash(pool):
    with raises(zhit.Lost):
        pool.call("crash")
    equal(pool.call("count"), 1)


INTEGERS = [0, -1, 2**53, 2**63 - 1, -(2**63)]
DOUBLES = [math.nan, -0.0, math.inf, -math.inf, 2.0, 0.1, 5e-324, 1e300]
TEXTS = ["", "a", "Köln 🙂", '"$"\\\n'] * 8 + ["ä" * 20_000]


def random_row(pick, names):
    return {
        "id": pick([0, -(2**31), 2**31 - 1]),
        "big": pick(INTEGERS),
        "price": pick(DOUBLES),
        "active": pick([True, False]),
        "name": pick(names),
        "count": pick([None, *INTEGERS]),
        "weight": pick([None, *DOUBLES]),
        "checked": pick([None, True, False]),
        "note": pick([None, pick(TEXTS)]),
        "parts": [{"size": size, "unit": pick(TEXTS[:4])} for size in range(pick([0, 0, 1, 2, 33]))],
    }


@pytest.mark.needs("c++")
def test_random_records_are_equal_in_both_forms(site):
    site.worker("--server", "--", fixtures.c(fixtures.TESTS / "c/records.cpp"))
    pick = random.Random(1).choice
    with zhit.Pool(address=site.listener("--wait", "30s")).open() as server:
        for count, names in [(count, names) for count in (0, 31, 32, 100) for names in (TEXTS, ["", "a\1b"])]:
            rows = [random_row(pick, names) for _ in range(count)]
            expected = repr([{**row, "name": row["name"].replace("\1", "\0")} for row in rows])
            for method, has_columns in ((server.as_objects, False), (server.as_columns, count >= 32)):
                with mock.patch.object(columns, "rebuild", wraps=columns.rebuild) as rebuild:
                    equal(repr(method(rows)), expected)
                equal(any(call.args[0] == count for call in rebuild.call_args_list), has_columns)


def test_columns_that_nobody_has_accepted_are_refused():
    with raises(ValueError, "unknown"):
        messages.unpack(b'{"args":{"$":"columns","rows":1,"v":[{"name":"a","values":[1]}]}}\n')
