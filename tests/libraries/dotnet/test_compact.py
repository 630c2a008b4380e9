"""16-bit images and long lists of strings travel compactly from C++ to .NET, and nothing else shows it."""

import json
from contextlib import closing

import fixtures
import pytest
import zhit
from common import Page, tcp_listener

pytestmark = pytest.mark.needs("dotnet", "c++")

ALLOCATES = """
using System;

using var hit = new Zhit(args[0]);
hit.Call<ushort[]>("pixels", 6);
var before = GC.GetAllocatedBytesForCurrentThread();
var pixels = hit.Call<ushort[]>("pixels", 6);
Console.WriteLine((GC.GetAllocatedBytesForCurrentThread() - before) / pixels.Length);
"""


@pytest.fixture(scope="module")
def address(shared_site):
    """Starts the pool `compact`, which has this address, and the pool `plain`, which ignores the request for compact lists."""
    server = fixtures.c(fixtures.TESTS / "c/compact.cpp", *fixtures.WARNINGS)
    shared_site.worker("--pool", "compact", "--server", "--", server)
    shared_site.worker("--pool", "plain", "--server", "--", server, "plain")
    return shared_site.listener("--pool", "compact", "--wait", "30s")


def reply(address, method, seed, *accept):
    with closing(Page(address)) as page:
        line, buffers = page.ask(json.dumps({"method": method, "args": [seed], "accept": accept}).encode() + b"\n").split(b"\n", 1)
    return json.loads(line)["value"], buffers


def test_pixels_keep_16_bits_only_on_request(address):
    marker = {"$": "ndarray", "v": 0, "shape": [2]}
    narrow, items = reply(address, "pixels", 2, "ndarray", "compact")
    assert narrow == {**marker, "dtype": "<u2", "widen": True}
    assert reply(address, "pixels", 2, "ndarray") == ({**marker, "dtype": "<i4"}, items[:2] + b"\0\0" + items[2:] + b"\0\0")
    assert reply(address, "pixels", 2, "compact") == reply(address, "pixels", 2)


def test_long_lists_of_valid_texts_share_a_buffer_only_on_request(address):
    texts, _ = reply(address, "texts", 18)
    assert reply(address, "texts", 18, "compact") == ({"$": "texts", "v": 0, "rows": 128}, "\0".join([*texts, ""]).encode())
    for short_or_odd in 3, 4, 5:
        assert reply(address, "texts", short_or_odd, "compact") == reply(address, "texts", short_or_odd)


@pytest.mark.parametrize("text", ["\\", '\\"', '\\\\"]', '"],[{', "\0", "\u00e4"])
def test_an_escape_does_not_shift_the_items_of_an_argument(address, text):
    words = [text, "plain", "", text]
    with zhit.Pool(address=address).open() as page:
        assert page.echo(words=words, pixels=[])["words"] == words


def test_a_typed_call_receives_pixels_in_place(shared_site, address):
    assert int(shared_site.run(*fixtures.dotnet_page(ALLOCATES), address)) < 4, "bytes allocated per pixel"


@pytest.mark.parametrize("runtime", ["dotnet", pytest.param("mono", marks=[pytest.mark.release, pytest.mark.needs("mono")])])
def test_types_values_and_errors_do_not_depend_on_the_form(shared_site, address, runtime):
    addresses = [tcp_listener(shared_site, "--pool", pool, "--wait", "30s") for pool in ("compact", "plain")]
    compact, usual = (shared_site.run(*fixtures.dotnet("Compact", runtime), one).splitlines() for one in addresses)
    assert compact == usual
    assert compact[-1] == "120002"
