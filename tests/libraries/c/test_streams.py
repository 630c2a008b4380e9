"""A stream of zhit.hpp gives the same bytes as a std::ifstream, wherever its pieces end. After its call, it gives an error."""

import contextlib
import json
import random

import fixtures
import pytest
import zhit
from common import Page, frame
from support import eventually, raises

pytestmark = pytest.mark.needs("c++", "-fsanitize=address,undefined")

OPERATIONS = "read", "readsome", "unget", "getline", "ignore", "in_avail", "putback", "get", "peek"
LOOKAHEAD = 65536


@pytest.fixture(scope="module")
def address(shared_site):
    program = fixtures.c(fixtures.TESTS / "c/lifetimes.cpp", *fixtures.WARNINGS, "-fsanitize=address")
    shared_site.worker("--slots", "2", "--server", "--", program)
    return shared_site.listener("--wait", "30s")


def upload(raw, method, body, size, *args):
    line = json.dumps({"method": method, "args": [{"$": "stream", "v": 0}, *args]}).encode() + b"\n"
    raw.socket.sendall(frame(b"D", line) + b"".join(frame(b"D", body[at : at + size]) for at in range(0, len(body), size)))
    reply = json.loads(raw.ask(b""))
    return reply.get("error") or reply["value"]


def test_generated_steps_give_the_same_bytes_as_an_ifstream(shared_site, address, page):
    dice = random.Random(1)
    for size in [*range(1, 18), 1023, 1024, 1025, 4096, 65535, 65536, 65537, 10**6] * 3:
        length = dice.choice([0, 1, 5, 3000, 3000] if size < 1000 else [size, 2 * size + 1, 300_000]) % 400_000
        counts = [0, 1, 2, 100, 1024, size % 100_000, 70_000 if size > 1000 else 7]
        steps = [(dice.choice(OPERATIONS), dice.choice(counts)) for _ in range(60)] + [("read", length + 70_000), ("unget", 2000)]
        (shared_site.folder / "body").write_bytes(body := dice.randbytes(length))
        with contextlib.closing(Page(address)) as raw:
            got = upload(raw, "play", body, size, steps)
        assert isinstance(got, list), got
        for step, mine, wanted in zip(steps, got, page.play_file(str(shared_site.folder / "body"), steps)):
            assert (size, length, step, mine) == (size, length, step, wanted)


def test_in_avail_sees_a_whole_body_that_is_below_the_lookahead(raw):
    assert [upload(raw, "at_once", bytes(length), 100) for length in (0, 5000, LOOKAHEAD - 1)] == [0, 5000, LOOKAHEAD - 1]


def test_reading_only_what_in_avail_reports_warns_for_a_larger_body(pool, log):
    with pool.open() as page:
        assert page.at_once(bytes(2 * LOOKAHEAD)) == LOOKAHEAD
    eventually("the server has warned", lambda: "at_once(stream body) -> int64 stops reading where in_avail" in log())
    assert log().count("zhit: warning") == 1


def test_a_stream_can_go_back_only_a_limited_distance(page):
    assert (page.replace(b"ab"), page.rewind(b"abc")) == (ord("!"), None)
    with raises(zhit.Raised, "cannot go back more than 1024 bytes"):
        page.rewind(bytes(300_000))


@pytest.mark.parametrize("method", ["echo", "copy"])
def test_each_piece_is_answered_before_the_next_one_arrives(raw, method):
    raw.send(json.dumps({"method": method, "args": [{"$": "stream", "v": 0}], "accept": ["pieces"]}).encode() + b"\n", b"D")
    for piece in b"a", b"bcd", b"e":
        raw.send(piece, b"D")
        answer = frame(b"D", b'{"piece":%d}\n%s' % (len(piece), piece))
        assert raw.file.read(len(answer)) == answer
    assert "error" not in json.loads(raw.ask(b""))


def test_a_method_can_prompt_if_no_input_has_arrived(raw):
    raw.send(b'{"method":"prompt","args":[{"$":"stream","v":0}],"accept":["pieces"]}\n', b"D")
    prompt = frame(b"D", b'{"piece":5}\nname?')
    assert raw.file.read(len(prompt)) == prompt
    assert json.loads(raw.ask(b"ann\n")) == {"value": "ann"}


def test_using_a_stream_after_its_call_fails_or_in_a_destructor_warns(pool, log):
    with pool.open() as page:
        reader, (writer, _) = page.reader(b"abc"), page.writer()
        for use in [reader.next, lambda: reader.compare(b"abc"), writer.add] * 2:
            with raises(zhit.Raised, "after its call; use it only within that call, or give the library a std::stringstream"):
                use()
    eventually("the destructor has warned", lambda: "has a stream that is used after its call" in log())
    assert log().count("zhit: warning") == 1
