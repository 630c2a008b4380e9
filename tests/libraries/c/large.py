"""Large values need no copies, their memory is reused and then freed, and replies keep the bytes that records have."""
# needs: c++

import array
import json
import math
import random
import re
from pathlib import Path

import fixtures
from common import Page, frame
from support import Site, equal, eventually

BYTES, MB = {"$": "bytes", "v": 0}, 1_000_000
dice = random.Random(1)


def call(method, *args, data=b"", **more):
    page.send(json.dumps({"method": method, "args": args, "buffers": [len(data)], **more}).encode() + b"\n", b"D")
    for start in range(0, len(data), size := dice.choice([5000, 70_000, 30 * MB])):
        page.socket.sendall(frame(b"D", data[start : start + size]))
    return page.ask(b"").split(b"\n", 1)


def megabytes(kind):
    return int(re.search(rf"{kind}:\s*(\d+)", (process / "status").read_text())[1]) * 1024 / MB


def page_faults():
    return int((process / "stat").read_text().split()[9])


def check_memory():
    body, idle = dice.randbytes(20 * MB), megabytes("VmRSS")
    assert call("view", BYTES, data=body)[1] == body
    assert megabytes("VmHWM") < idle + 25
    eventually("the idle server has freed its block", lambda: megabytes("VmRSS") < idle + 5)
    assert call("copy", BYTES, data=body)[1] == body
    assert megabytes("VmHWM") < idle + 45

    def reuses():
        before = page_faults()
        call("view", BYTES, data=body[:MB])
        return page_faults() - before < 50

    eventually("a call reuses the block of the last one", reuses)
    assert call("zeros", MB)[1] == bytes(MB)
    assert call("picture", BYTES, data=body[:MB])[1] == body[:MB] * 2
    call("lease", 50_000)
    equal(call("released")[0], b'{"value":50000}')  # The destructor of a record still finds its fields.
    for name, size in [("lasting_record", 200_000), ("lasting_vector", 100_000)] * 2:
        equal(len(call(name)[1]), size)


def check_digits():
    numbers = [number for number in array.array("d", dice.randbytes(80_000)) if math.isfinite(number)]
    numbers += [math.ldexp(dice.getrandbits(bits), dice.randint(-16, 56) - bits) for bits in range(1, 54) for _ in range(1000)]
    powers = [base**power for base in (2.0, 10.0) for power in range(-20, 60)]
    numbers += [math.nextafter(power, end) for power in powers for end in (0, power, math.inf)] + [0.0, -0.0, -0.1]
    marker = {"$": "ndarray", "v": 0, "dtype": "<f8", "shape": [len(numbers)]}
    wanted = [re.sub(r"^(-?\d+)$", r"\1.0", f"{-number:.17g}") for number in numbers]
    for line, _ in call("negate", marker, data=array.array("d", numbers).tobytes()), call("negate", numbers):
        got = json.loads(line, parse_float=str)["value"]
        equal(([pair for pair in zip(got, wanted) if pair[0] != pair[1]][:3], len(got)), ([], len(wanted)))


def check_pieces():
    body = dice.randbytes(500_000)
    pieces = [body[start : start + 65536] for start in range(0, len(body), 65536)]
    wanted = b"".join(b'{"piece":%d}\n' % len(piece) + piece for piece in pieces) + b'{"value":[500000,500000]}\n'
    for size in 1000, 65536, 70_000, 200_000, MB:
        assert b"\n".join(call("pipe", BYTES, size, data=body, accept=["pieces"])) == wanted, size


with Site() as site:
    site.worker("--server", "--", fixtures.c(fixtures.TESTS / "c/large.cpp", *fixtures.WARNINGS))
    page = Page(site.listener("--wait", "30s"))
    process = Path("/proc", str(json.loads(call("pid")[0])["value"]))
    check_memory()
    check_digits()
    check_pieces()
