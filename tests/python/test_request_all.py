"""A Python server answers the request `all`. test_later.py covers what `Pool.later` can send."""

import json
import shutil
from pathlib import Path

import pytest
import zhit
from pools import host

OPEN, CART = {"do": "open"}, {"method": "cart"}


@pytest.fixture(scope="module")
def address(shared_site):
    shutil.copy(Path(__file__).parent / "programs/test_later/ledger.py", shared_site.folder)
    return str(host(shared_site, "shop", "ledger:Shop"))


@pytest.fixture
def events(shared_site):
    return shared_site.write("events", "")


def line(message):
    return json.dumps(message).encode() + b"\n"


def ask_all(hit, *calls, **keys):
    """Returns the pieces and the final message."""
    messages = [call if isinstance(call, bytes) else line(call) for call in calls]
    rest, pieces = hit.ask(line({"do": "all", "buffers": list(map(len, messages)), **keys}) + b"".join(messages)), []
    while True:
        head, _, rest = rest.partition(b"\n")
        if (size := json.loads(head).get("piece")) is None:
            return pieces, json.loads(head)
        pieces.append(json.loads(rest[:size].partition(b"\n")[0]))
        rest = rest[size:]


def test_the_final_reply_follows_the_close_and_the_destructors(address, events):
    put = {"method": "put", "of": 1, "args": ["tea", 4, 0.25], "accept": ["pieces"]}
    with zhit.Hit(address) as hit:
        pieces, final = ask_all(hit, OPEN, CART, put, {"method": "totals", "args": [{"mine": [{"$": "result", "v": 1}]}]})
        assert events.read_text() == "exit None\ndestroyed\n"
        assert ([piece["value"] for piece in pieces[2:]], final) == ([1.0, [1.0]], {"value": None, "ran": 4})
        pieces, final = ask_all(hit, CART)
        assert (pieces, final["ran"], final["error"]["message"]) == ([], 0, "cannot run the request: the caller has closed its instance")


@pytest.mark.parametrize(
    ("call", "kind", "text"),
    [
        ({"method": "put", "of": 0}, "TypeError", "cannot call put on the result of open"),
        ({"method": "put", "of": 2}, "TypeError", "cannot call put on the result of carts"),
        ({"method": "echo", "args": [{"$": "result", "v": 0}]}, "TypeError", "cannot pass to echo the result of open"),
        *[({"method": "put", "of": index}, "ValueError", "no such earlier call") for index in (3, -1, True, "1", None)],
        ({"method": "echo", "args": [{"$": "result"}]}, "ValueError", "no such earlier call"),
        ({"method": "put", "of": 1, "object": 1}, "ValueError", "only one of them"),
        ({"method": "words", "accept": ["pieces"]}, "TypeError", "it would never run"),
        ({"method": "words", "args": [True]}, "TypeError", "it would never run"),
        *[({"do": action}, "ValueError", f"cannot do '{action}'") for action in ("open", "close", "list", "all")],
        ({"method": "cart", "last": True}, "ValueError", "cannot use last"),
        ({"method": "echo", "args": [{"$": "stream", "v": 0}]}, "ValueError", "stream"),
        ({}, "ValueError", "needs the key method"),
        (b"nonsense", "ValueError", "cannot read the message"),
    ],
)
def test_an_invalid_call_ends_the_request_and_reaches_exit(address, events, call, kind, text):
    with zhit.Hit(address) as hit:
        pieces, final = ask_all(hit, OPEN, CART, {"method": "carts"}, call, CART)
        error = pieces[-1]["error"]
        assert (final, error["classes"][0], text in error["message"]) == ({"value": None, "ran": 4}, f"builtins:{kind}", True), error
        assert events.read_text() == f"exit {kind}\ndestroyed\ndestroyed\n"


@pytest.mark.parametrize("call", [{"method": "cart", "of": 0}, {"method": "echo", "args": [{"$": "result", "v": 0}]}])
def test_only_all_may_refer_to_results(address, call):
    with zhit.Hit(address) as hit:
        error = json.loads(hit.ask(line(call)))["error"]
    assert (error["classes"][0], "inside the request all" in error["message"]) == ("builtins:ValueError", True)


def test_a_refused_request_cannot_be_mistaken_for_an_older_server(address):
    with zhit.Hit(address) as hit:
        pieces, final = ask_all(hit, OPEN, key="")
    assert (pieces, final["ran"], "cannot use pickle" in final["error"]["message"]) == ([], 0, True)
