"""Tables change how fast rows arrive, and nothing else: values, errors, handles and limits are those of 0.13.0's plain lists."""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import datetime
import decimal
import shutil
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import table_results
import zhit
from support import ROOT, Site, equal, previous_release, raises
from table_results import SEEDS, Color, Item, Kept, Pair, generated
from zhit._serve import tables
from zhit._serve.handles import Handles
from zhit._wire import guards, messages, values

pytestmark = pytest.mark.modes("program", "python39", "python314")

REFERENCE = "04009ba6"  # 0.13.0
CURRENT = ROOT / "python"
SANDBOX = "zhit.Pool(Maker, sandbox=zhit.Sandbox(types=TYPES, read=ZONES))"
# The caller has imported its package by the time that its servers find the other one in the same place.
SWAPPED = f"""
import os
pool = {SANDBOX}
os.rename("site/zhit", "site/first")
os.rename("next", "site/zhit")
assert pool.call("copy_name") == "server" and Maker().copy_name() == "caller"
show(pool, 60)
"""
OLD_REQUESTS = """
import re, traceback
from zhit._serve.session import Session
from zhit._wire.messages import joined, pack
traceback.format_exception = lambda *_: []
for seed in range(60):
    for keys in {"key": "", "markers": True}, {"accept": ["ndarray", "columns"]}:
        reply = joined(Session(Maker, "").answer(pack({"method": "make", **keys, "args": [seed]})))
        if "key" in keys:  # With pickle, the reference repeats some of `defines` as `special`, which no supported caller needs.
            reply = re.sub(rb',"special":[^]]*]', b"", reply)
        print(seed, hashlib.sha256(re.sub(rb'"id":[0-9]+', b"", reply)).hexdigest())
"""
ROWS = """
import logging

class Rows:
    def get(self, code, records=0):
        for _ in range(records):
            logging.warning("x" * 60_000)
        return eval(code)
"""
ORDINARY: dict[str, Callable[[int], Any]] = {
    "tuples": lambda n: (n, f"row {n}", n * 1.5),
    "lists": lambda n: [n, "a", True, None],
    "dicts": lambda n: {"number": n if n % 3 else None, "name": "é" if n % 2 else None},
    "dataclasses": lambda n: Item(n, Pair((0.5, 1.5), Color.RED)),
    "dates": lambda n: (datetime.date(2020, 1, 1) if n else None, decimal.Decimal(n)),
    "below a header": lambda n: (n, 1.5) if n else ("number", "price"),
    "numbers": float,
}


@pytest.fixture(scope="module")
def reference(shared_site: Site) -> Path:
    return package_at(shared_site, REFERENCE)


def package_at(site: Site, commit: str) -> Path:
    if not site.run("git", "-C", ROOT, "cat-file", "-t", commit, code=None):
        pytest.skip("needs the history of git")
    site.run("git", "-C", ROOT, "archive", f"--prefix={commit}/", "--output", site.folder / "old.tar", commit, "python", "libraries/python")
    site.run("tar", "-xf", "old.tar")
    site.run(sys.executable, "-m", "compileall", "-q", f"{commit}/python")
    return site.folder / commit / "python"


def using(package: Path) -> dict[str, str]:
    return {"PYTHONPATH": f"{package}:{Path(__file__).parent}", "PYTHONHASHSEED": "0"}


def output(site: Site, package: Path, code: str) -> list[str]:
    start = f"from table_results import *\nassert zhit.__file__.startswith({str(package)!r})\n"
    return site.run(sys.executable, "-c", start + code, env=using(package)).splitlines()


def same_lines(got: list[str], expected: list[str]) -> None:
    equal(([pair for pair in zip(got, expected) if pair[0] != pair[1]], len(got)), ([], len(expected)))


@pytest.mark.needs("git")
def test_generated_rows_match_the_reference(shared_site: Site, reference: Path) -> None:
    expected = output(shared_site, reference, f"show({SANDBOX})")
    for text in "cannot send a value", "add it to zhit.Sandbox", "(DEPTH)", "the setter refuses", "stays in the server":
        assert any(text in line for line in expected), text
    assert sum("Error" in line for line in expected) < len(expected) / 2
    same_lines(output(shared_site, CURRENT, f"show({SANDBOX})"), expected)


@pytest.mark.needs("git")
def test_either_side_of_a_sandbox_may_be_older(site: Site, reference: Path) -> None:
    expected = output(site, reference, f"show({SANDBOX}, 60)")
    previous = package_at(site, previous_release()[1])
    for caller, server in (previous, CURRENT), (CURRENT, previous):
        shutil.rmtree(site.folder / "site", ignore_errors=True)
        shutil.copytree(caller / "zhit", site.folder / "site/zhit")
        shutil.copytree(server / "zhit", site.folder / "next")
        for folder, name in ("site/zhit", "caller"), ("next", "server"):
            with (site.folder / folder / "__init__.py").open("a") as file:
                print(f"copy_name = {name!r}", file=file)
        same_lines(output(site, site.folder / "site", SWAPPED), expected)


@pytest.mark.needs("git")
def test_either_side_of_an_address_may_be_older(shared_site: Site, reference: Path) -> None:
    outputs = []
    for name, server in ("old", reference), ("new", CURRENT):
        shared_site.worker("--pool", name, "--server", "--", sys.executable, "-m", "zhit.host", "table_results:Maker", env=using(server))
        address = shared_site.listener("--pool", name, "--wait", "60s", address=f"{name}.sock")
        outputs += [output(shared_site, caller, f"show(zhit.Pool(Maker, address={str(address)!r}), 60)") for caller in (reference, CURRENT)]
    for lines in outputs[1:]:
        same_lines(lines, outputs[0])


@pytest.mark.needs("git")
def test_old_requests_get_the_same_bytes(shared_site: Site, reference: Path) -> None:
    same_lines(output(shared_site, CURRENT, OLD_REQUESTS), output(shared_site, reference, OLD_REQUESTS))


def reply_with(value: object, least_bytes: int = 0, may_grow: bool = True) -> bytes:
    handles = Handles(table_results.Maker)
    encoded, encoder = tables.encode(value, handles.refer, handles, least_bytes, may_grow)
    return messages.joined(messages.pack({"value": encoded}, encoder.buffers))


def charged(reply: bytes) -> int:
    """Returns how much of `max_reply` the reply needs, if it is too long for a single read."""
    guard = guards.Guard([*table_results.TYPES, table_results.Unlisted, table_results.Hue], 1 << 30)
    (notes := guard.new_notes()).count(len(reply) + guards._weight(reply.partition(b"\n")[0]))
    guard.decode(*guard.read(reply), lambda _: "handle", notes)
    return guard.limit - notes._left


def test_no_table_counts_more_than_its_list() -> None:
    cheapest = [0, 0.0, "", True, (0,), [0], {"": 0}, {"x" * 9000: 0}, [[0]], [0, None], [{1}], Pair(0, 0), Color.RED, Item(0, "")]
    sizes = [*range(16, 100, 6), *range(100, 700, 50)]
    with_gaps = [[[cell, cell] if n % 99 else [None, None] for n in range(size)] for cell in (0, "", datetime.date.min) for size in sizes]
    count = 0
    for value in [*map(generated, range(SEEDS // 4)), *([row] * size for row in cheapest for size in sizes), *with_gaps]:
        try:
            limit = charged(plain := reply_with(value, sys.maxsize))
        except (TypeError, ValueError):
            continue
        count += (reply := reply_with(value)) != plain
        assert charged(reply) <= limit, reply[:300]
        assert len(reply_with(value, may_grow=False)) <= len(plain), reply[:300]
    assert count > 200, count


@pytest.mark.parametrize("name", ORDINARY)
def test_ordinary_rows_need_no_json_each(name: str) -> None:
    assert reply_with(list(map(ORDINARY[name], range(1000)))).index(b"\n") < 1000


def test_each_page_of_a_document_is_a_table() -> None:
    pages = [[(n, "word", 0.5) for n in range(50 + number % 3)] for number in range(400)]
    equal(reply_with(pages).count(b'"table"'), 400)


async def awaited(pool: zhit.Pool, code: str) -> object:
    async with pool.open() as rows:
        return await rows.get(code)


@pytest.mark.parametrize("options", [{"sandbox": True}, {"pickle": False}, {"sandbox": True, "pickle": False}], ids=str)
def test_callers_ask_for_tables(here: Site, monkeypatch: pytest.MonkeyPatch, options: dict[str, Any]) -> None:
    here.write("rows.py", ROWS)
    code, counts, read = "[(n, 'a') for n in range(500)]", [], zhit._wire.tables.Table.read
    monkeypatch.setattr(zhit._wire.tables.Table, "read", lambda *arguments: counts.append(1) or read(*arguments))
    with zhit.Pool("rows:Rows", **options) as pool:
        with pool.open() as rows:
            results = [rows.get(code), next(rows.get(f"(each for each in [{code}])"))]
        results += [pool.call("get", code), asyncio.run(awaited(pool, code)), *pool.map("get", [code] * 2, chunksize=2)]
    equal((results, len(counts)), ([eval(code)] * 6, 6))


def test_short_replies_fit_a_small_limit(here: Site, caplog: pytest.LogCaptureFixture) -> None:
    """A plain reply of this size counts only by its length."""
    here.write("rows.py", ROWS)
    for options in {}, {"in_process": True}:
        with zhit.Pool("rows:Rows", sandbox=zhit.Sandbox(max_reply=30_000), **options) as pool:
            equal(pool.call("get", "[0] * 14_000"), [0] * 14_000)
    with zhit.Pool("rows:Rows", sandbox=zhit.Sandbox(max_reply="2MiB"), logging=True) as pool:
        equal((pool.call("get", "[0] * 14_000", 32), len(caplog.records)), ([0] * 14_000, 32))


def test_a_full_chunk_still_fits_and_too_many_rows_do_not(here: Site) -> None:
    here.write("rows.py", ROWS)
    with zhit.Pool("rows:Rows", sandbox=zhit.Sandbox(max_reply="2MiB")) as pool:
        equal(list(map(len, pool.map("get", ["bytes(1_950_000)", "[0] * 50_000"], chunksize=2))), [1_950_000, 50_000])
        with raises(ValueError) as caught:
            pool.call("get", "[(n,) for n in range(30_000)]")
    assert str(caught[0]).startswith("cannot receive a reply of more than 2097152 bytes")


def test_a_value_with_all_possible_buffers_still_fits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(values, "BUFFERS", 100)
    handles, rows = Handles(table_results.Maker), [Kept(0), [(n, b"") for n in range(100)]]
    _, encoder = tables.encode(rows, handles.refer, handles, 0, True)
    equal((len(encoder.buffers), len(handles._objects)), (100, 1))


@dataclasses.dataclass
class Node:
    number: int

    def nodes(self) -> list[Node]:
        return [*map(Node, range(100)), self]


def test_the_instance_is_noticed_among_rows() -> None:
    (handles := Handles(Node)).instance, handles.is_trusted = Node(0), True
    reply, rows = {}, handles.instance.nodes()
    tables.encode(rows, lambda value: handles.refer_in(reply, rows, value), handles, 0, True)
    assert "strays" in reply


def doubled(value: Any) -> Any:
    for _ in range(60):
        value = [value, value]
    return value


WIDE = [tuple(range(100)) for _ in range(1000)]
ABSURD: dict[str, Callable[[], Any]] = {
    "a list": lambda: doubled([(n, "a") for n in range(100)]),
    "numbers": lambda: doubled([0] * 1000),
    "a row": lambda: [tuple(range(10_000))] * 100_000,
    "a cube": lambda: [[[0] * 1000] * 1000] * 1000,
    "a deep row": lambda: [doubled(0)] * 1000,
    "copied lists": lambda: [WIDE[: 1000 - n % 2] for n in range(1000)],
    "a string": lambda: ["x" * 16_000] * 100_000,
}


@pytest.mark.parametrize("name", ABSURD)
def test_an_absurd_value_is_refused_after_little_work(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    work, column = collections.Counter[str](), tables._TableEncoder._column

    def counted(encoder: Any, items: Any, *rest: Any) -> Any:
        work.update(cells=len(items), columns=1)
        assert work["cells"] < 1_000_000 and work["columns"] < 3000, work
        return column(encoder, items, *rest)

    monkeypatch.setattr(tables._TableEncoder, "_column", counted)
    with raises(values.LimitError, "LINE_BYTES"):
        reply_with(ABSURD[name]())
