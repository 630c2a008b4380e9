"""`Pool.later` runs a block as one request."""

import array
import asyncio
import contextlib
import copy
import io
import itertools
import json
import operator
import os
import pickle
import re
import select
import shutil
import socket
import sqlite3
import sys
import threading
import types
from pathlib import Path
from unittest import mock

import fixtures
import pytest
import zhit
from common import class_worker, tcp_listener
from pools import IN_PROCESS, host
from support import ROOT, eventually, free_port, limits

EVERYWHERE = pytest.mark.modes("program", "in_process", "children")
WITH_SERVERS = pytest.mark.modes("program", "children")


@pytest.fixture(scope="module")
def ledger(shared_here):
    shutil.copy(Path(__file__).parent / "programs/test_later/ledger.py", shared_here.folder)
    return __import__("ledger")


@pytest.fixture(scope="module")
def pool(ledger, mode):
    with zhit.Pool(ledger.Shop, in_process=mode in IN_PROCESS, logging=True, wait=60) as pool:
        yield pool


@pytest.fixture(scope="module")
def remote(ledger, shared_here):
    return zhit.Pool(ledger.Shop, address=host(shared_here, "shop", "ledger:Shop"), wait=60)


@pytest.fixture(autouse=True)
def events(ledger):
    for name in "sales.db", "dawdling":
        Path(name).unlink(missing_ok=True)
    Path("events").write_text("")
    return lambda: Path("events").read_text().splitlines()


def sales():
    with contextlib.closing(sqlite3.connect("sales.db", timeout=60)) as database:
        return [name for (name,) in database.execute("select name from sales")]


def run(way, later, work):
    """Runs `work` in a `with` or `async with` block."""
    if way == "blocking":
        with later as shop:
            return work(shop)

    async def page():
        async with later as shop:
            return work(shop)

    return asyncio.run(page())


def fate(placeholder):
    with pytest.raises(RuntimeError) as raised:
        zhit.result(placeholder)
    return str(raised.value).partition(": it ")[2].partition(",")[0]


def sell(shop):
    cart = shop.cart()
    totals = [cart.put("tea", 4, 0.25), cart.put("jam", price=2)]
    return [*totals, shop.totals({"mine": (cart, shop.cart())})]


@EVERYWHERE
@pytest.mark.parametrize("way", ["blocking", "asyncio"])
def test_a_block_has_committed_when_it_ends(pool, events, way):
    results = run(way, pool.later(), sell)
    assert (events(), sales()) == (["exit None", "destroyed", "destroyed"], ["tea", "jam"])
    assert list(map(zhit.result, results)) == [1.0, 3.0, [3.0, 0]]


def test_a_block_needs_no_pickle(remote):
    assert list(map(zhit.result, run("blocking", remote.later(), sell))) == [1.0, 3.0, [3.0, 0]]
    with remote.later() as shop, pytest.raises(TypeError, match="to itself"):
        shop.echo(shop)


@EVERYWHERE
def test_arguments_and_results_are_copied_at_their_call(pool):
    short, long = [1], bytearray(100_000)
    with pool.later() as shop:
        echoes = shop.echo(short), shop.echo(value=long)
        short.append(2)
        long += b"more"
        filled = shop.fill(1), shop.fill(2)
    assert list(map(zhit.result, echoes + filled)) == [[1], bytes(100_000), b"\1" * 100_000, b"\2" * 100_000]
    assert zhit.result(filled[0]) is zhit.result(filled[0])


@EVERYWHERE
def test_each_use_of_a_result_gets_the_value_that_the_call_returned(pool):
    with pool.later() as shop:
        first, carts = shop.fill(1), shop.carts()
        shop.fill(2)
        echo, totals = shop.echo(types.SimpleNamespace(memory=first, nothing=shop.echo(None))), shop.totals({"mine": carts})
    assert (vars(zhit.result(echo)), zhit.result(totals)) == ({"memory": b"\1" * 100_000, "nothing": None}, [0])


@EVERYWHERE
def test_placeholders_travel_inside_pickles(pool):
    with pool.later() as shop:
        cart = shop.echo(shop).cart()
        cart.put("tea", 2, 3)
        total = shop.totals({"mine": [cart], "other": types.SimpleNamespace(cart=cart)})
        same = shop.echo(cart).put("jam", 1, 1)
    assert (zhit.result(total), zhit.result(same)) == ([6], 7)
    with pytest.raises(zhit.Lost, match="the Hit has ended"):
        zhit.result(cart).put("tea")


@EVERYWHERE
@pytest.mark.parametrize("way", ["blocking", "asyncio"])
def test_an_error_stops_the_calls_and_rolls_back(pool, ledger, events, way):
    made = []
    with pytest.raises(ledger.SoldOut, match="tea") as raised:
        run(way, pool.later(), lambda shop: made.extend([(cart := shop.cart()).put("tea", 1, 5), shop.sell_out(), cart.put("jam")]))
    assert "in sell_out" in str(raised.value.__cause__)
    assert (events(), sales()) == (["exit SoldOut", "destroyed"], [])
    assert (zhit.result(made[0]), fate(made[1]), fate(made[2])) == (5, "failed", "did not run")


@WITH_SERVERS
@pytest.mark.parametrize("way", ["blocking", "asyncio"])
def test_a_crash_commits_nothing(pool, mode, way):
    made = []
    with pytest.raises(zhit.Lost) as raised:
        run(way, pool.later(), lambda shop: made.extend([(cart := shop.cart()).put("tea"), shop.crash(), cart.put("jam")]))
    assert (sales(), list(map(fate, made))) == ([], ["may have run"] * 3)
    assert mode == "children" or re.search(r"(in|during) (the (method|call) )?crash", str(raised.value)), raised.value


@WITH_SERVERS
def test_a_missed_deadline_commits_nothing_in_a_pool_that_runs_by_itself(pool):
    for seconds in limits(0.25):
        with pytest.raises(zhit.Timeout), pool.options(timeout=seconds).later() as shop:
            shop.cart().put("tea")
            shop.dawdle()
        if os.path.exists("dawdling"):
            break
    with pool.later():  # This waits for the only slot.
        pass
    assert sales() == []


def test_calls_may_have_run_if_the_server_cannot_build_its_reply(ledger, monkeypatch):
    monkeypatch.setattr("zhit._serve.together.Calls._add_piece", mock.Mock(side_effect=[None, MemoryError]))
    with pytest.raises(MemoryError), zhit.Pool(ledger.Shop, in_process=True).later() as shop:
        echo = shop.echo(1)
    assert fate(echo) == "may have run"


def test_a_reply_that_omits_a_call_is_an_error(ledger, monkeypatch):
    monkeypatch.setattr("zhit._serve.together.Calls.run", lambda *_: None)
    with pytest.raises(ValueError, match="it answers 0 of 2 calls"), zhit.Pool(ledger.Shop, in_process=True).later() as shop:
        echo = shop.echo(1)
    assert fate(echo) == "may have run"


@pytest.mark.parametrize("is_last", [False, True])
def test_a_missed_deadline_commits_nothing(ledger, shared_here, events, is_last):
    """The method returns normally, and the server has the time to go on."""
    address = host(shared_here, f"patient{is_last}", "ledger:Shop", flags=["--kill-after", "60s"])
    for seconds in limits(0.25):
        with pytest.raises(zhit.Timeout) as raised, zhit.Pool(address=address, wait=60, timeout=seconds).later() as shop:
            cart = shop.cart()
            made = [cart.put("tea"), shop.dawdle(), *([] if is_last else [cart.put("jam")])]
        if os.path.exists("dawdling"):
            break
    assert re.search(rf"the deadline of ({seconds:g}s|{seconds * 1000:g}ms) passed", str(raised.value))
    eventually("the instance is closed", lambda: "destroyed" in events())
    assert ({*events()}, sales(), {*map(fate, made)}) == ({"exit Lost", "destroyed"}, [], {"may have run"})


def test_a_caller_that_dies_commits_nothing(shared_here, events):
    code = "import zhit\nwith zhit.Pool('ledger:Shop', wait=60).later() as shop: shop.cart().put('tea'); shop.dawdle()"
    caller = shared_here.start(sys.executable, "-c", code)
    eventually("the method runs", Path("dawdling").exists)
    caller.kill()
    eventually("the instance is closed", lambda: "destroyed" in events())
    assert (events(), sales()) == (["exit Lost", "destroyed"], [])


@WITH_SERVERS
def test_a_cancelled_task_commits_nothing(pool):
    made = []

    async def page():
        async with pool.later() as shop:
            made.append(shop.cart().put("tea"))
            shop.dawdle()

    async def cancel():
        task = asyncio.ensure_future(page())
        await asyncio.get_running_loop().run_in_executor(None, eventually, "the method runs", Path("dawdling").exists)
        task.cancel()
        await asyncio.wait([task])

    asyncio.run(cancel())
    with pool.later():  # This waits for the only slot.
        pass
    assert (sales(), fate(made[0])) == ([], "may have run")


def test_a_cancelled_task_commits_nothing_although_it_has_already_quit(ledger, shared_here, monkeypatch):
    async def page(dawdles):
        async with pool.later() as shop:
            if dawdles:
                shop.cart().put("tea")
                shop.dawdle()

    async def cancel():
        await page(dawdles=False)
        kept = list(zhit.client._Kept.idle)[-1]
        task = asyncio.ensure_future(page(dawdles=True))
        await asyncio.get_running_loop().run_in_executor(None, eventually, "the method runs", Path("dawdling").exists)
        assert kept.has_quit
        task.cancel()
        await asyncio.wait([task])

    for name in "KEPT_SECONDS", "ECHO_SECONDS", "CONNECT_SECONDS":  # A slow machine must not end the keeping.
        monkeypatch.setattr(zhit.client, name, 600)
    class_worker(shared_here, "ledger:Shop", "--slots", "1")
    pool = zhit.Pool(ledger.Shop, address=tcp_listener(shared_here), wait=60, keep_connection=True)
    asyncio.run(cancel())
    with pool.later():  # This waits for the only slot.
        pass
    assert sales() == []
    zhit.client._Kept.close_idle()


@EVERYWHERE
def test_the_errors_of_the_constructor_and_of_exit_are_raised(pool, ledger):
    with pytest.raises(PermissionError), pool.later("closed") as shop:
        echo = shop.echo(1)
    assert fate(echo) == "did not run"
    with pytest.raises(OverflowError), pool.later(mood="bankrupt") as shop:
        echo = shop.echo(1)
    assert zhit.result(echo) == 1
    with pytest.raises(ledger.SoldOut) as raised, pool.later("bankrupt") as shop:
        shop.sell_out()
    assert raised.value.__notes__ == ["zhit: closing the instance failed too: OverflowError: no money"]


@pytest.mark.parametrize("way", ["blocking", "asyncio"])
def test_calls_did_not_run_if_the_pool_is_busy_or_unreachable(remote, way):
    with remote.open():
        for pool in remote.options(wait=0), zhit.Pool(address="missing.sock"):
            made = []
            with pytest.raises(zhit.Busy):
                run(way, pool.later(), lambda shop: made.append(shop.echo(1)))  # noqa: B023
            assert fate(made[0]) == "did not run"


@pytest.mark.parametrize("way", ["blocking", "asyncio"])
def test_a_block_that_raises_does_not_even_connect(way):
    made = []

    def work(shop):
        made.append(shop.echo(1))
        with pytest.raises(RuntimeError, match="read it after the block"):
            zhit.result(made[0])
        raise KeyError

    with pytest.raises(KeyError):
        run(way, zhit.Pool(address="missing.sock").later(), work)
    assert fate(made[0]) == "did not run"


def test_only_the_parent_of_a_fork_runs_the_block(shared_here):
    code = """
import os, zhit
try:
    with zhit.Pool('ledger:Shop', in_process=True).later() as shop:
        shop.cart().put('tea')
        if os.fork():
            os.wait()
except RuntimeError as error:
    print(error)
"""
    assert "after a fork" in shared_here.run(sys.executable, "-c", code)
    assert sales() == ["tea"]


USES = [bool, hash, str, format, len, iter, int, float, bytes, abs, round, pickle.dumps, copy.copy, json.dumps, os.fspath, operator.index]
USES += [lambda x: x == 1, lambda x: 1 != x, lambda x: x < 1, lambda x: x + 1, lambda x: 1 - x, lambda x: x[0], lambda x: 1 in x]
USES += [lambda x: x in [1], lambda x: f"{x:.2f}", lambda x: x.real > 0, lambda x: x.real.imag, lambda x: x.__await__()]


@pytest.mark.parametrize("use", [str, "{}".format, lambda x: "%s" % x, lambda x: "%d" % x, lambda x: json.dumps([x], default=str)])  # noqa: UP031
def test_a_block_that_converts_a_placeholder_sends_nothing(remote, events, use):
    with pytest.raises(TypeError), remote.later() as shop:
        echo = shop.echo(1)
        shop.echo(use(echo))
    assert (fate(echo), events()) == ("did not run", [])


def test_a_placeholder_is_not_a_value(remote):
    def check(placeholders):
        for placeholder in placeholders:
            assert repr(placeholder).startswith("<placeholder for ")
            for use in USES:
                with pytest.raises(TypeError):
                    use(placeholder)
            with pytest.raises(AttributeError, match="can only call methods"):
                placeholder.total = 1

    with remote.later() as shop:
        echo, method = shop.echo(1), shop.echo
        check([shop, echo, method])
    check([shop, echo, method])
    with pytest.raises(TypeError, match="pass it to zhit.result"):
        echo.upper()
    with pytest.raises(RuntimeError, match="has ended"):
        method(1)
    for other in shop, method, 1:
        with pytest.raises(TypeError):
            zhit.result(other)


@pytest.mark.parametrize("name", ["pool", "remote"])
def test_arguments_that_cannot_work_are_refused_at_once(request, name):
    pool = request.getfixturevalue(name)
    with pool.open() as other:
        handle = other.cart()
    with pool.later() as other:
        foreign = other.cart()
    with pool.later() as shop:
        for argument, text in [
            (zhit.Stream([b""]), "zhit.Stream with later"),
            (zhit.Into(io.BytesIO()), "zhit.Into with later"),
            ([io.BytesIO()], "could not be copied back"),
            (io.StringIO(), "could not be copied back"),
            (handle, "another Hit"),
            ([foreign], "another block"),
            (shop.mood, "can only call methods"),
        ]:
            with pytest.raises(TypeError, match=text):
                shop.echo(argument)
        echo = shop.echo(1)
    assert zhit.result(echo) == 1
    with pytest.raises(ValueError, match="progress"):
        pool.options(progress=print).later()


def test_the_limits_are_checked_before_sending(remote, monkeypatch):
    for module in "zhit._caller.later", "zhit._wire.values":
        monkeypatch.setattr(f"{module}.MESSAGE_BYTES", 1000)
    with pytest.raises(ValueError, match="MESSAGE_BYTES"), remote.later() as shop:
        echo = shop.echo(bytes(600))
        shop.echo(bytes(600))
    assert fate(echo) == "did not run"


@WITH_SERVERS
def test_logs_and_warnings_are_forwarded(pool, caplog):
    with pytest.warns(UserWarning) as warned:
        _, filled, _ = run("blocking", pool.later(), lambda shop: [shop.speak("first"), shop.fill(3), shop.speak("second")])
    assert [str(each.message) for each in warned] == caplog.messages == ["first", "second"]
    assert zhit.result(filled) == b"\3" * 100_000


def test_the_replies_of_a_sandbox_are_checked_and_share_their_limit(ledger):
    with zhit.Pool(ledger.Shop, sandbox=zhit.Sandbox(max_reply=250_000), wait=60) as pool:
        with pytest.raises(LookupError) as raised, pool.later() as shop:
            made = [sell(shop)[2], shop.fill(1)]
            shop.sell_out()
        assert (type(raised.value), list(map(zhit.result, made))) == (LookupError, [[3.0, 0], b"\1" * 100_000])
        with pytest.raises(ValueError, match="max_reply"), pool.later() as shop:
            made = [shop.fill(byte) for byte in range(3)]
        assert fate(made[0]) == "may have run"


@pytest.mark.parametrize("way", ["blocking", "asyncio"])
def test_a_block_takes_two_round_trips_on_a_kept_connection(site, ledger, way):
    shutil.copy(ledger.__file__, site.folder)
    site.worker("--server", "--", sys.executable, "-m", "zhit.host", "ledger:Shop")
    site.listener("--wait", "60s", address=f"127.0.0.1:{(port := free_port())}")
    turns = []

    def relay():
        with proxy.accept()[0] as caller, socket.create_connection(("127.0.0.1", port)) as listener:
            proxy.close()  # A second connection fails.
            while data := (source := select.select([caller, listener], [], [])[0][0]).recv(1 << 16):
                turns.append("caller" if source is caller else "listener")
                (listener if source is caller else caller).sendall(data)

    async def page():
        async with pool.later() as shop:
            sell(shop)

    with socket.create_server(("127.0.0.1", 0)) as proxy, contextlib.closing(asyncio.new_event_loop()) as loop:
        threading.Thread(target=relay, daemon=True).start()
        pool = zhit.Pool(ledger.Shop, address=f"tcp://127.0.0.1:{proxy.getsockname()[1]}", keep_connection=True)
        for _ in range(2):
            turns.clear()
            run(way, pool.later(), sell) if way == "blocking" else loop.run_until_complete(page())
    assert [side for side, _ in itertools.groupby(turns)].count("listener") == 2


def test_a_record_can_be_replayed_and_lacks_the_key(ledger, shared_here):
    with zhit.Pool(ledger.Shop, record_failed="records", record_raised=True, wait=60) as pool:
        with pytest.raises(ledger.SoldOut), pool.later() as shop:
            sell(shop)
            shop.sell_out()
        record = eventually("the record exists", lambda: next(Path("records").glob("*.zhit"), None))
    assert re.findall(rb'"key":"(\w+)"', record.read_bytes())[0].strip(b"0") == b""
    shared_here.run(sys.executable, "-m", "zhit.replay", "ledger:Shop", record, code=1)
    assert re.search(r"request 1, Cart.put\n.*request 1, sell_out\n.*SoldOut: tea", shared_here.log("run"), re.DOTALL)


@pytest.mark.parametrize("guard", ["if True:", "if __name__ == '__main__':"])
def test_the_first_block_can_send_an_object_of_the_script(shared_here, guard):
    code = f"""
import zhit
class Tea: pass
class Shop:
    def knows(self, item): return type(item) is Tea
    def echo(self, item): return item
{guard}
    with zhit.Pool(Shop, wait=60).later() as shop:
        knows, again = shop.knows(Tea()), shop.knows(shop.echo(Tea()))
    print(zhit.result(knows), zhit.result(again))
"""
    assert shared_here.run(sys.executable, shared_here.write("script.py", code)) == "True True\n"


@pytest.mark.needs("c++")
def test_a_cpp_server_runs_a_block(site):
    site.worker("--server", "--", fixtures.c(ROOT / "benches/rpc/cpp/with_zhit.cpp"))
    pool = zhit.Pool(address=site.listener("--wait", "60s"))
    with pytest.raises(TypeError), pool.later() as shop:
        cart = shop.cart()
        halves, catalog, wrong = cart.halve(array.array("d", [1, 4])), cart.catalog(), cart.put()
    with pool.open() as shop:
        assert zhit.result(catalog) == shop.cart().catalog()
    assert (zhit.result(halves), fate(wrong)) == (array.array("d", [0.5, 2]), "failed")
