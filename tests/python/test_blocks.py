"""A server tells a caller that skips `open` whether it must close, and refuses work that a caller outside a block could not commit."""

import json
from collections.abc import Callable, Iterator
from typing import Any

import fixtures
import pytest
from pools import host
from support import Site, eventually
from zhit.client import Hit

CLASSES = """
import pathlib

def note(event):
    with pathlib.Path("events").open("a") as file:
        file.write(event + " ")

class Plain:
    def __init__(self):
        note("init")
    def work(self, *_):
        note("work")
    def fail(self):
        raise KeyError
    def count(self):
        note("count")
        yield 1

class Closing(Plain):
    def close(self):
        note("close")

class Transaction(Plain):
    def __enter__(self):
        pass
    def __exit__(self, kind, *_):
        note("rollback" if kind else "commit")

class Both(Transaction, Closing):
    pass

def transaction():
    return Transaction()
"""

LIBRARY = """
#include "zhit.hpp"
struct Document {
    bool fails = false;
    ~Document() noexcept(false) { if (fails) throw std::runtime_error("the disk is full"); }
};
static Document shared;
int main() {
    zhit::server server;
    server.type<Document>("Document");
    server.function("load(fails)", [](bool fails) { auto made = new Document; made->fails = fails; return made; }, zhit::owned);
    server.function("borrow()", [] { return &shared; }, zhit::borrowed);
    server.function("nothing()", [] {});
    server.function("fail()", [] { throw std::runtime_error("no"); });
    server.function("empty()", [](std::ostream &) {});
    return server.serve();
}
"""

ASKS = {"ask_exit": True, "ask_close": True}
OUTSIDE = {**ASKS, "outside_block": True}
STREAM = {"args": [{"$": "stream", "v": 0}]}


def unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    assert len(dict(pairs)) == len(pairs), pairs
    return dict(pairs)


def ask(hit: Hit, **request: Any) -> Any:
    """Returns a reply that has no buffers, and skips its pieces."""
    return json.loads(hit.ask(json.dumps(request) + "\n").splitlines()[-1], object_pairs_hook=unique)


@pytest.fixture
def connect(site: Site) -> Callable[[str], Hit]:
    site.write("classes.py", CLASSES)
    site.write("events", "")
    return lambda name: Hit(host(site, "classes", f"classes:{name}", flags=["--wait", "60s"]))


def events(site: Site) -> list[str]:
    return (site.folder / "events").read_text().split()


@pytest.mark.parametrize("name", ["Closing", "Both"])
def test_a_class_with_close_announces_it_on_request(connect: Any, name: str) -> None:
    with connect(name) as hit:
        assert ask(hit, method="missing", **OUTSIDE).keys() == {"error"}  # There is no instance yet.
        assert ask(hit, method="fail", **OUTSIDE).keys() == {"error", "close"}
        assert ask(hit, method="work", **OUTSIDE) == {"value": None, "close": True}
        assert ask(hit, method="work", **OUTSIDE, **STREAM) == {"value": None, "close": True}
        assert ask(hit, method="work", ask_exit=True) == {"value": None}
        assert ask(hit, do="next", object=ask(hit, method="count")["value"]["v"], **OUTSIDE)["close"]
        assert ask(hit, method="work", last=True, **ASKS) == {"value": None}


def test_a_class_without_an_end_announces_nothing(connect: Any) -> None:
    with connect("Plain") as hit:
        assert ask(hit, method="work", **OUTSIDE) == {"value": None}


@pytest.mark.parametrize("more", [{}, STREAM, {"accept": ["pieces"]}])
def test_a_transaction_outside_a_block_is_refused_before_its_constructor(site: Site, connect: Any, more: Any) -> None:
    with connect("Transaction") as hit:
        reply = ask(hit, method="work", **OUTSIDE, **more)
        assert (reply.keys(), reply["error"]["classes"][0]) == ({"error", "exit"}, "builtins:TypeError")
        assert events(site) == []


def test_a_factorys_transaction_is_refused_before_its_method(site: Site, connect: Any) -> None:
    with connect("transaction") as hit:
        assert ask(hit, method="work", **OUTSIDE).keys() == {"error", "exit"}
    eventually("the server rolls back", lambda: events(site) == ["init", "rollback"])


def test_an_existing_transaction_refuses_only_marked_requests(site: Site, connect: Any) -> None:
    with connect("Transaction") as hit:
        reply = ask(hit, method="count", **ASKS)
        assert reply.keys() == {"value", "exit"}
        for request in {"do": "next"}, {"method": "close"}:
            assert ask(hit, object=reply["value"]["v"], **request, **OUTSIDE).keys() == {"error", "exit"}
        assert events(site) == ["init"]


@pytest.mark.needs("c++")
class TestDestructors:
    @pytest.fixture(scope="class")
    def address(self, shared_site: Site) -> str:
        shared_site.worker("--slots", "1", "--server", "--", fixtures.c(LIBRARY, name="library.cpp"))
        return shared_site.listener("--wait", "60s")

    @pytest.fixture
    def hit(self, address: str) -> Iterator[Hit]:
        with Hit(address) as hit:
            yield hit

    def test_an_object_with_a_destructor_is_announced_on_request(self, hit: Hit) -> None:
        assert ask(hit, method="borrow", **OUTSIDE).keys() == {"value"}
        number = ask(hit, method="load", args=[False])["value"]["v"]
        assert ask(hit, method="nothing") == {"value": None}
        assert ask(hit, method="nothing", **OUTSIDE) == {"value": None, "close": True}
        assert ask(hit, method="fail", **OUTSIDE).keys() == {"error", "close"}
        assert ask(hit, method="nothing", release=[number], **OUTSIDE) == {"value": None}

    def test_an_unreported_error_is_announced(self, hit: Hit) -> None:
        number = ask(hit, method="load", args=[True])["value"]["v"]
        assert ask(hit, method="nothing", release=[number], **OUTSIDE) == {"value": None, "close": True}
        assert ask(hit, do="close")["error"]["message"] == "the disk is full"

    def test_an_empty_stream_is_still_confirmed(self, hit: Hit) -> None:
        ask(hit, method="load", args=[False])
        reply = hit.ask(json.dumps({"method": "empty", "accept": ["pieces"], **OUTSIDE}) + "\n")
        assert reply == b'{"piece":0}\n{"value":null,"close":true}\n'
