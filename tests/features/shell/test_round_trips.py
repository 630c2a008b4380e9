"""Generated values pass through the echo method of a C and a Python server, and `zhit client --call` agrees with the Python client."""

from __future__ import annotations

import base64
import json
import math
import sys
from random import Random
from typing import Any

import pytest
import zhit
from support import PATIENCE

SEEDS = 40
KEYS = ("$", "v", "z", "a", "10", "2", "", "buffers", "ü\n", "$serde_json::private::Number")
TEXTS = ("bytes", "handle", "=", ":=", "@", '"', "\\", "\n", "\0", "\x1b", "\x7f", " ", "ü", "\u2028", "😀")
FLOATS = (0.0, -0.0, 1.0, 0.1, 1e22, 1e23, 5e-324, sys.float_info.max)


def text(random: Random) -> str:
    return "".join(random.choices(TEXTS, k=random.randrange(5)))


def integer(random: Random, widths: tuple[int, ...]) -> int:
    bits = random.choice(widths)
    return random.choice([(1 << bits) - 1, -(1 << bits), random.randrange(-(1 << bits), 1 << bits)])


def real(random: Random) -> float:
    return random.choice([random.choice(FLOATS), math.ldexp(random.uniform(-1, 1), random.randint(-1070, 1020))])


def any_value(random: Random, depth: int = 4) -> object:
    if depth == 0 or random.random() < 0.1:
        return random.choice([random.choice([None, True, False]), text(random), integer(random, (3, 53, 54, 63, 64, 300)), real(random)])
    entries = {key: any_value(random, depth - 1) for key in random.sample(KEYS, random.randrange(6))}
    return random.choice([entries, list(entries.values())])


def typed_value(random: Random) -> object:
    """Fits the signature of `echo` in library.c."""

    def row() -> list[object]:
        integers = [integer(random, (3, 53, 54, 63)) for _ in range(random.randrange(6))]
        return [text(random), random.choice([None, True, False]), integers, [real(random) for _ in range(random.randrange(6))]]

    return {key: row() for key in random.sample(KEYS, random.randrange(8))}


def exact(value: object) -> str:
    """Unlike `==`, this text distinguishes the order of keys, 1 from 1.0, and 0.0 from -0.0."""

    def convert(item: Any) -> object:
        return base64.b64encode(item).decode() if isinstance(item, bytes) else item.tolist()

    return json.dumps(value, default=convert)


@pytest.mark.parametrize("language", [pytest.param("c", marks=pytest.mark.needs("cc")), "python"])
def test_generated_values_come_back_as_they_do_in_python(client_for, language):
    client = client_for(language)
    pool = zhit.Pool(address=client.site.listener("--pool", language, "--wait", f"{PATIENCE}s", address=f"{language}.sock"))
    for seed in range(SEEDS):
        random = Random(seed)
        value = typed_value(random) if language == "c" else any_value(random)
        data = random.randbytes(random.randrange(20))
        argument = json.dumps(value, ensure_ascii=random.random() < 0.5, indent=random.choice([None, 1]))
        with pool.open() as hit:
            expected = exact(hit.echo(value, data))
        assert expected == exact([value, data])
        [line] = client.call("echo", f":={argument}", "data@/dev/stdin", stdin=data).splitlines()
        assert exact(json.loads(line)) == expected
        if language == "python":  # An echo would hide a mistake that the way back undoes.
            assert client.call("show", f":={argument}").decode() == f"(({value!a},), {{}})\n"


def test_arguments_that_look_like_markers_stay_plain_maps(client_for):
    client = client_for("python")
    assert client.call("show", ':={"$":"handle","v":1}') == b"(({'$': 'handle', 'v': 1},), {})\n"
    assert client.call("show", "v:=1", "$=handle") == b"((), {'v': 1, '$': 'handle'})\n"


def test_markers_in_a_result_are_printed_as_plain_json(client_for):
    client = client_for("python")
    texts = ["1.50", "2026-12-24", "00000000-0000-0000-0000-000000000001", "/a", "RED"]
    assert exact(json.loads(client.call("markers"))) == exact([texts, [1, [2]], {"y": 3, "x": "dGVh"}, [-4, 5]])
