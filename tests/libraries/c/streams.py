"""A stream of zhit.hpp gives the same bytes as a std::ifstream, wherever its pieces end. After its call, it gives an error."""
# needs: c++ -fsanitize=address,undefined

import contextlib
import json
import random
import sys

import fixtures
from common import Page, frame
from support import ROOT, Site, equal, eventually, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit

OPERATIONS = "read", "readsome", "unget", "getline", "ignore", "in_avail", "putback", "get", "peek"
LOOKAHEAD = 65536
dice = random.Random(1)


def upload(raw, method, body, size, *args):
    line = json.dumps({"method": method, "args": [{"$": "stream", "v": 0}, *args]}).encode() + b"\n"
    raw.socket.sendall(frame(b"D", line) + b"".join(frame(b"D", body[at : at + size]) for at in range(0, len(body), size)))
    reply = json.loads(raw.ask(b""))
    return reply.get("error") or reply["value"]


def check_generated_steps(page):
    for size in [*range(1, 18), 1023, 1024, 1025, 4096, 65535, 65536, 65537, 10**6] * 3:
        length = dice.choice([0, 1, 5, 3000, 3000] if size < 1000 else [size, 2 * size + 1, 300_000]) % 400_000
        counts = [0, 1, 2, 100, 1024, size % 100_000, 70_000 if size > 1000 else 7]
        steps = [(dice.choice(OPERATIONS), dice.choice(counts)) for _ in range(60)] + [("read", length + 70_000), ("unget", 2000)]
        (site.folder / "body").write_bytes(body := dice.randbytes(length))
        with contextlib.closing(Page(address)) as raw:
            got = upload(raw, "play", body, size, steps)
        assert isinstance(got, list), got
        for step, mine, wanted in zip(steps, got, page.play_file(str(site.folder / "body"), steps)):
            equal((size, length, step, mine), (size, length, step, wanted))


def check_limits(page):
    with contextlib.closing(Page(address)) as raw:
        equal([upload(raw, "at_once", bytes(length), 100) for length in (0, 5000, LOOKAHEAD - 1)], [0, 5000, LOOKAHEAD - 1])
    equal((page.at_once(bytes(2 * LOOKAHEAD)), page.replace(b"ab"), page.rewind(b"abc")), (LOOKAHEAD, ord("!"), None))
    eventually("the server has warned", lambda: "at_once(stream body) -> int64 stops reading where in_avail" in site.log("worker"))
    with raises(zhit.Raised, "cannot go back more than 1024 bytes"):
        page.rewind(bytes(300_000))


def check_dialogs(_):
    """The page sends each piece only after the answer to the one before."""
    for method in "echo", "copy":
        with contextlib.closing(Page(address)) as raw:
            raw.send(json.dumps({"method": method, "args": [{"$": "stream", "v": 0}], "accept": ["pieces"]}).encode() + b"\n", b"D")
            for piece in b"a", b"bcd", b"e":
                raw.send(piece, b"D")
                answer = frame(b"D", b'{"piece":%d}\n%s' % (len(piece), piece))
                equal(raw.file.read(len(answer)), answer)
            assert "error" not in json.loads(raw.ask(b""))


def check_late_uses(page):
    reader, (writer, _) = page.reader(b"abc"), page.writer()
    for use in [reader.next, lambda: reader.compare(b"abc"), writer.add] * 2:
        with raises(zhit.Raised, "after its call; use it only within that call, or give the library a std::stringstream"):
            use()


with Site() as site:
    site.worker("--slots", "2", "--server", "--", fixtures.c(fixtures.TESTS / "c/lifetimes.cpp", *fixtures.WARNINGS, "-fsanitize=address"))
    address = site.listener("--wait", "30s")
    for check in check_generated_steps, check_limits, check_dialogs, check_late_uses:
        with zhit.Pool(address=address).open() as opened:
            check(opened)
    eventually("the destructor has warned", lambda: "has a stream that is used after its call" in site.log("worker"))
    equal((site.log("worker").count("zhit: warning"), "Sanitizer" in site.log("worker")), (2, False))
