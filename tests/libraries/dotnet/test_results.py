"""A result reaches .NET whole, or the call throws. Results.cs contains the scenarios."""

import fixtures
import pytest
from common import class_worker, tcp_listener
from support import Site

pytestmark = pytest.mark.needs("dotnet")

RUNTIMES = ["dotnet", pytest.param("mono", marks=pytest.mark.needs("mono"))]

SOURCE = """
import math, random, struct

class Source:
    def keys(self, record): return " ".join(sorted(record))
    def repeat(self, value, count): return [value] * count
    def subtract(self, left, right): return left - right
    def rows(self): yield from (1, 2, 3)

    def floats(self):
        dice = random.Random(1)
        powers = [2.0**exponent for exponent in range(-1074, 1024)]
        edges = [*powers, *(math.nextafter(power, 0) for power in powers), 1.7976931348623157e308, 1e23, -0.0]
        anywhere = struct.unpack("<10000d", dice.randbytes(80000))
        floats = [*edges, *(dice.random() * 1000 for _ in range(20000)), *(one if math.isfinite(one) else 0.0 for one in anywhere)]
        return floats, struct.pack(f"<{len(floats)}d", *floats)
"""


@pytest.fixture(scope="module")
def address(shared_site: Site) -> str:
    shared_site.write("source.py", SOURCE)
    class_worker(shared_site, "source:Source")
    return tcp_listener(shared_site, "--wait", "30s")


def run(site: Site, runtime: str, scenario: str, address: str) -> list[str]:
    return site.run(*fixtures.dotnet("Results", runtime), scenario, address).splitlines()


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_collections_without_a_setter_travel_in_both_directions(shared_site: Site, address: str, runtime: str) -> None:
    assert run(shared_site, runtime, "Collections", address) == [
        "counts sizes steps tags text",
        *["tea [new shop] True [1] 3", "milk [new] False [] 4", "4"] * 2,
        "10",
    ]


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_a_queue_is_filled_and_other_collections_are_refused(shared_site: Site, address: str, runtime: str) -> None:
    assert run(shared_site, runtime, "Queues", address) == ["first ann", "first ann", " declare it as an array or a List"]


def test_a_second_loop_over_a_generator_throws(shared_site: Site, address: str) -> None:
    error = "cannot loop over this generator: it has ended; keep its items in a list, or call its method again"
    assert run(shared_site, "dotnet", "Loops", address) == ["6", error] * 2


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_floats_from_python_keep_every_bit(shared_site: Site, address: str, runtime: str) -> None:
    assert run(shared_site, runtime, "Floats", address) == ["0 of 34199 differ"]


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_a_call_with_crossed_parameter_names_throws_mismatch(shared_site: Site, address: str, runtime: str) -> None:
    assert run(shared_site, runtime, "Crossed", address) == ["2"]
