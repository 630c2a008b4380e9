"""Long text and wide records fit into a C++ server, and each refusal gives its limit."""

import array
import json
from contextlib import closing

import fixtures
import pytest
import zhit
from common import Page
from support import equal, raises

pytestmark = pytest.mark.needs("c++", "-fsanitize=address")

SOURCE = fixtures.TESTS / "c/large_values.cpp"
LINE, MESSAGE = 65_536, 1_000_000
PIECE = 'é"\\\n\0<'  # Every kind of escape.


@pytest.fixture(scope="module")
def address(shared_site):
    program = fixtures.c(SOURCE, *fixtures.WARNINGS, "-fsanitize=address", f"-DZHIT_LINE_MAX={LINE}UL", f"-DZHIT_MESSAGE_MAX={MESSAGE}UL")
    shared_site.worker("--slots", "2", "--server", "--", program)
    return shared_site.listener("--wait", "30s")


def line_of(raw, method, *args):
    return raw.ask(json.dumps({"method": method, "args": args}).encode() + b"\n").partition(b"\n")[0]


def test_text_leaves_the_line_only_if_it_does_not_fit(raw):
    most = LINE - len('{"value":[""}\n')
    equal(line_of(raw, "text", "x", most), b'{"value":"%b"}' % (b"x" * most))
    equal(line_of(raw, "text", "x", most + 1), b'{"value":{"$":"str","v":0},"buffers":[%d]}' % (most + 1))


@pytest.mark.parametrize("piece", ["x", PIECE, PIECE.replace("\0", "")])
@pytest.mark.parametrize(("times", "count"), [(100_000, 1), (20_000, 4), (1100, 100)])
def test_long_texts_arrive_whole(page, piece, times, count):
    equal(page.texts(piece, times, count), [piece * times] * count)


def test_invalid_bytes_in_a_long_text_are_replaced(page):
    equal(page.text(b"a\xff", 50_000), "a\ufffd" * 50_000)


@pytest.mark.parametrize("key", ["$", "k" * 2000], ids=["marker", "long"])
def test_a_text_that_fitted_makes_room_for_later_results(page, key):
    equal(page.mixed(key, 60_000, 5000), (b"a", {key: "x" * 60_000}, [False] * 5000, b"z"))


def test_the_buffers_of_a_failed_item_do_not_shift_a_text_of_its_batch(page):
    items = page.failing()
    equal(next(items)[:2], ("x" * 70_000, b"b"))
    with raises(zhit.Raised, "exceeds int64"):
        next(items)


def test_a_refusal_gives_the_limit_and_the_hit_goes_on(page):
    with raises(ValueError, f"more than {LINE} bytes of JSON (ZHIT_LINE_MAX), not counting"):
        page.texts("x", 100, 1000)
    for piece in ("x", "\0"):
        with raises(ValueError, f"exceed {MESSAGE} bytes (ZHIT_MESSAGE_MAX); write them to"):
            page.texts(piece, 400_000, 3)
    with raises(ValueError, f"long texts together are larger than {MESSAGE} bytes (ZHIT_MESSAGE_MAX); send a stream"):
        page.bytes(bytes(MESSAGE + 1))
    with raises(ValueError, f"more than {LINE} bytes of JSON (ZHIT_LINE_MAX)"):
        page.doubles([0.5] * LINE)
    equal(page.text("a", 2), "aa")


@pytest.mark.parametrize(
    ("method", "code", "items"), [("uint16s", "H", [0, 65535]), ("uint16s", "b", [0, 127]), ("int64s", "I", [1, 2**32 - 1])]
)
def test_narrow_items_keep_their_values(page, method, code, items):
    equal(list(getattr(page, method)(array.array(code, items))), items)
    with raises(ValueError, "between 0 and 65535"):
        page.uint16s(array.array("b", [-1]))


WIDE = """
#include "zhit_methods.h"
static void last(zhit_call *call) { zhit_return_int(call, zhit_int(call, zhit_field(call, 0, "f255"))); }
int main(void) {
    const char *records[] = {getenv("RECORD"), NULL};
    const zhit_method methods[] = {{"last(Row row)", last}, {0}};
    zhit_methods server = {.size = sizeof server, .methods = methods, .records = records};
    return zhit_serve_methods(&server, NULL);
}
"""


def test_a_record_has_up_to_256_fields(site):
    def record(count):
        return f"RECORD=Row({', '.join(f'int f{number}' for number in range(count))})"

    program = fixtures.c(WIDE, name="wide.c")
    site.worker("--server", "--", "env", record(256), program)
    with closing(Page(site.listener("--wait", "30s"))) as page:
        equal(line_of(page, "last", {f"f{number}": number for number in range(256)}), b'{"value":255}')
    assert site.start("env", record(257), program, log="wider").wait() == 1
    assert "it has more than 256 fields (ZHIT_PARAMETERS_MAX); move some into a nested record" in site.log("wider")
