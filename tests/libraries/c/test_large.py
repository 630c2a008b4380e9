"""Large values need no copies, their memory is reused and then freed, and replies keep the bytes that records have."""

import array
import json
import math
import random
import re
from contextlib import closing
from pathlib import Path

import fixtures
import pytest
import zhit
from common import Page, frame
from support import PATIENCE, equal_bytes, eventually

pytestmark = pytest.mark.needs("c++")

BYTES, MB = {"$": "bytes", "v": 0}, 1_000_000

GROWING_C = """
#include "zhit_methods.h"

static void pid(zhit_call *call) {
    zhit_return_int(call, (int)getpid());
}

int main(void) {
    static const zhit_method methods[] = {{"take(bytes data) -> int", pid}, {"pid() -> int", pid}, {NULL, NULL}};
    zhit_methods options = {.size = sizeof options, .methods = methods};
    return zhit_serve_methods(&options, NULL);
}
"""

# Only a result that was copied keeps its "a".
VIEWS_C = """
#include "zhit_methods.h"

static char shared, *bytes[3];

static void views(zhit_call *call) {
    bytes[0] = &shared;
    bytes[1] = zhit_alloc(call, 1);
    zhit_defer(call, free, bytes[2] = malloc(1));
    for (int i = 0; i < 3; i++) zhit_return_view(call, "bytes", memset(bytes[i], 'a', 1), 1);
}

/* Ends with the CPU seconds that its views took. */
static void many_views(zhit_call *call) {
    for (int i = 0; i < 10000; i++) zhit_alloc(call, 4096);
    clock_t start = clock();
    for (int i = 0; i < 20000; i++) zhit_return_view(call, "bytes", "a", 1);
    zhit_return_double(call, (double)(clock() - start) / CLOCKS_PER_SEC);
}

static void around(zhit_call *call) {
    zhit_run(call);
    for (int i = 0; i < 3 && bytes[i]; i++) *bytes[i] = 'b';
}

int main(void) {
    static const zhit_method methods[] = {{"views()", views}, {"many_views()", many_views}, {NULL, NULL}};
    zhit_methods options = {.size = sizeof options, .methods = methods, .around = around};
    return zhit_serve_methods(&options, NULL);
}
"""


class Server:
    """A new server with one Hit. A shared one would remember the peak memory of other cases."""

    def __init__(self, site, *program):
        site.worker("--slots", "2", "--server", "--", *program)
        self.page, self.dice = Page(site.listener("--wait", "30s")), random.Random(1)
        self.process = Path("/proc", str(json.loads(self.call("pid")[0])["value"]))

    def call(self, method, *args, data=b"", **more):
        self.page.send(json.dumps({"method": method, "args": args, "buffers": [len(data)], **more}).encode() + b"\n", b"D")
        for start in range(0, len(data), size := self.dice.choice([5000, 70_000, 30 * MB])):
            self.page.socket.sendall(frame(b"D", data[start : start + size]))
        return self.page.ask(b"").split(b"\n", 1)

    def megabytes(self, kind):
        return int(re.search(rf"{kind}:\s*(\d+)", (self.process / "status").read_text())[1]) * 1024 / MB

    def page_faults(self):
        return int((self.process / "stat").read_text().split()[9])


@pytest.fixture(scope="module")
def program():
    return fixtures.c(fixtures.TESTS / "c/large.cpp", *fixtures.WARNINGS)


@pytest.fixture
def server(site, program):
    server = Server(site, program)
    with closing(server.page):
        yield server


@pytest.mark.parametrize("words", [[], ["around"]], ids=["plain", "around"])
def test_a_large_value_needs_no_extra_copy_and_an_idle_server_frees_it(site, program, words):
    server = Server(site, program, *words)
    with closing(server.page):
        body, idle = server.dice.randbytes(20 * MB), server.megabytes("VmRSS")
        equal_bytes(server.call("view", BYTES, data=body)[1], body)
        assert server.megabytes("VmHWM") < idle + 25
        eventually("the idle server has freed its block", lambda: server.megabytes("VmRSS") < idle + 5)
        equal_bytes(server.call("copy", BYTES, data=body)[1], body)
        assert server.megabytes("VmHWM") < idle + 45


def test_with_several_slots_a_lock_in_around_covers_every_borrowed_result(site, program):
    site.worker("--slots", "2", "--server", "--", program, "around")
    with zhit.Pool(address=site.listener("--wait", "30s")).open() as hit:
        results = {
            "view": hit.lend_view(),
            "numbers": hit.lend_numbers(),
            "text": hit.lend_text(),
            "pointer": hit.lend_pointer().encode(),
            "reference": hit.lend_reference()[:-1],
            "view in a record": hit.lend_record()["pixels"],
            "text in a record": hit.lend_record()["text"].encode(),
            "optional in a list": hit.lend_list()[0],
            "item": next(iter(hit.lend_items())),
            "zhit_return_view": hit.lend_in_c(),
        }
    assert [kind for kind, result in results.items() if set(result) != set(b"a")] == []


@pytest.mark.parametrize(("slots", "words"), [("2", []), ("1", ["around"])], ids=["without around", "one slot"])
def test_other_servers_send_a_borrowed_view_without_a_copy(site, program, slots, words):
    site.worker("--slots", slots, "--server", "--", program, *words)
    assert set(zhit.Pool(address=site.listener("--wait", "30s")).call("overwritten")[0]) == set(b"b")


@pytest.mark.needs("cc")
def test_a_server_in_c_copies_only_the_views_that_another_slot_could_change(site):
    site.worker("--slots", "2", "--server", "--", fixtures.c(VIEWS_C, "-pthread", *fixtures.PEDANTIC, name="views.c"))
    assert zhit.Pool(address=site.listener("--wait", "30s")).call("views") == [b"a", b"b", b"b"]


@pytest.mark.needs("cc")
def test_small_views_do_not_each_search_all_of_the_calls_memory(site):
    site.worker("--slots", "2", "--server", "--", fixtures.c(VIEWS_C, "-pthread", *fixtures.PEDANTIC, name="views.c"))
    *views, seconds = zhit.Pool(address=site.listener("--wait", "30s")).call("many_views")
    assert views == [b"a"] * 20000
    assert seconds < 0.25  # A full search for each view visits 200 million blocks.


@pytest.mark.needs("cc")
def test_a_server_in_c99_frees_large_blocks_during_a_hit(site):
    server = Server(site, fixtures.c(GROWING_C, "-std=c99", "-pthread", *fixtures.PEDANTIC, name="growing.c"))
    with closing(server.page):
        for megabytes in 8, 10, 13, 16, 20, 25, 32, 40:
            assert "value" in json.loads(server.call("take", BYTES, data=bytes(megabytes * MB))[0])
        eventually("the blocks are freed", lambda: server.megabytes("VmRSS") < 100, PATIENCE / 4)


def test_a_reused_block_holds_no_stale_bytes(server):
    body = server.dice.randbytes(MB)

    def reuses():
        before = server.page_faults()
        server.call("view", BYTES, data=body)
        return server.page_faults() - before < 50

    eventually("a call reuses the block of the last one", reuses)
    equal_bytes(server.call("zeros", MB)[1], bytes(MB))
    equal_bytes(server.call("picture", BYTES, data=body)[1], body * 2)


def test_a_records_destructor_still_finds_its_fields(server):
    server.call("lease", 50_000)
    assert server.call("released")[0] == b'{"value":50000}'


def test_a_reply_leaves_the_bytes_of_a_lasting_value_in_place(server):
    for name, size in [("lasting_record", 200_000), ("lasting_vector", 100_000)] * 2:
        assert len(server.call(name)[1]) == size


def test_doubles_have_the_same_digits_as_in_printf(server):
    dice, call = server.dice, server.call
    numbers = [number for number in array.array("d", dice.randbytes(80_000)) if math.isfinite(number)]
    numbers += [math.ldexp(dice.getrandbits(bits), dice.randint(-16, 56) - bits) for bits in range(1, 54) for _ in range(1000)]
    powers = [base**power for base in (2.0, 10.0) for power in range(-20, 60)]
    numbers += [math.nextafter(power, end) for power in powers for end in (0, power, math.inf)] + [0.0, -0.0, -0.1]
    marker = {"$": "ndarray", "v": 0, "dtype": "<f8", "shape": [len(numbers)]}
    wanted = [re.sub(r"^(-?\d+)$", r"\1.0", f"{-number:.17g}") for number in numbers]
    for line, _ in call("negate", marker, data=array.array("d", numbers).tobytes()), call("negate", numbers):
        got = json.loads(line, parse_float=str)["value"]
        assert ([pair for pair in zip(got, wanted) if pair[0] != pair[1]][:3], len(got)) == ([], len(wanted))


@pytest.mark.parametrize("size", [1000, 65536, 70_000, 200_000, MB])
def test_pieces_have_the_same_size_however_the_library_writes(server, size):
    body = server.dice.randbytes(500_000)
    pieces = [body[start : start + 65536] for start in range(0, len(body), 65536)]
    wanted = b"".join(b'{"piece":%d}\n' % len(piece) + piece for piece in pieces) + b'{"value":[500000,500000]}\n'
    equal_bytes(b"\n".join(server.call("pipe", BYTES, size, data=body, accept=["pieces"])), wanted)
