"""A chunked map has the same values and errors as in 0.12.0, which gave each result its own pickler and reply."""

from __future__ import annotations

import collections
import copyreg
import dataclasses
import datetime
import gc
import io
import pickle
import sys
import threading
import tracemalloc
import weakref
from pathlib import Path
from typing import Any

import pytest
import zhit
from support import ROOT, Site, equal
from zhit._wire import pickles, rows, values

pytestmark = pytest.mark.modes("program", "python39", "python314")

REFERENCE = "65af77db"  # 0.12.0
CURRENT = ROOT / "python"
MAPS = {
    "executor": "of_executor()",
    "class": "of_pool(Maker, processes=1)",
    "factory": "of_pool(factory, in_process=True)",
}
# Prints the replies to the requests of a 0.12.0 caller, which recordings also contain. Tracebacks would differ in zhit's own frames.
OLD_REQUESTS = """
import traceback
from zhit._serve.session import Session
from zhit._wire.messages import joined, pack
traceback.format_exception = lambda *_: []
for keys in {"key": ""}, {"key": "", "markers": True, "accept": ["bare pickles"]}, {"accept": ["bare pickles"]}:
    for seed in range(0, 200, 5):
        request = pack({"method": "result", "last": True, **keys, "do": "each", "args": [[[seed + n] for n in range(5)]]})
        reply = joined(Session(Closing, "").answer(request))
        print(seed, reply[:11], hashlib.sha256(re.sub(b"0x[0-9a-f]+", b"", reply)).hexdigest())
"""
# Under -bb, unpickling {"a", b"a"} fails. That is a cheap and portable stand-in for a caller that runs out of memory or stack.
UNREADABLE_SET = """
import warnings, zhit

class Sets:
    def with_a(self, item):
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            return {"a", item}

for outcome in zhit.Pool(Sets, in_process=True).map("with_a", ["a", b"a", "a"], chunksize=3, return_exceptions=True):
    print(repr(outcome))
"""


@pytest.fixture(scope="module")
def reference(shared_site: Site) -> Path:
    if not shared_site.run("git", "-C", ROOT, "cat-file", "-t", REFERENCE, code=None):
        pytest.skip("needs the history of git")
    shared_site.run("git", "-C", ROOT, "archive", "--output", shared_site.folder / "old.tar", REFERENCE, "python", "libraries/python")
    shared_site.run("tar", "-xf", "old.tar")
    shared_site.run(sys.executable, "-m", "compileall", "-q", "python")
    return shared_site.folder / "python"


def using(package: Path) -> dict[str, str]:
    return {"PYTHONPATH": f"{package}:{Path(__file__).parent}", "PYTHONHASHSEED": "0"}


def output(site: Site, package: Path, code: str) -> list[str]:
    start = f"from chunk_results import *\nassert zhit.__file__.startswith({str(package)!r})\n"
    return site.run(sys.executable, "-c", start + code, env=using(package)).splitlines()


def same_lines(got: list[str], expected: list[str]) -> None:
    for line, expected_line in zip(got, expected):
        equal(line, expected_line)
    equal(len(got), len(expected))


@pytest.mark.needs("git")
@pytest.mark.parametrize("outcomes", MAPS.values(), ids=MAPS)
def test_generated_results_match_the_reference(shared_site: Site, reference: Path, outcomes: str) -> None:
    expected = output(shared_site, reference, f"show({outcomes})")
    for text in "(MESSAGE_BYTES)", "cannot send a value", "cannot receive a value", "no event loop", "seen before":
        assert 0 < sum(text in line for line in expected) < len(expected) / 4, text
    same_lines(output(shared_site, CURRENT, f"show({outcomes})"), expected)


@pytest.mark.needs("git")
def test_either_side_may_be_older(shared_site: Site, reference: Path) -> None:
    outputs = []
    for name, server in ("old", reference), ("new", CURRENT):
        host = sys.executable, "-m", "zhit.host", "--pickle", "chunk_results:Closing"
        shared_site.worker("--pool", name, "--server", "--", *host, env=using(server))
        address = shared_site.listener("--pool", name, "--wait", "60s", address=f"{name}.sock")
        for caller in reference, CURRENT:
            outputs.append(output(shared_site, caller, f"show(of_pool(Closing, address={str(address)!r}, pickle=True))"))
    for lines in outputs[1:]:
        same_lines(lines, outputs[0])


@pytest.mark.needs("git")
def test_old_callers_sandboxes_and_json_get_the_same_bytes(shared_site: Site, reference: Path) -> None:
    expected = output(shared_site, reference, OLD_REQUESTS)
    assert all('{"ran":true' in line for line in expected)
    same_lines(output(shared_site, CURRENT, OLD_REQUESTS), expected)


Pair = collections.namedtuple("Pair", "left right")
created: list[weakref.ref[type]] = []
written: list[int] = []
growing: list[int] = []


@dataclasses.dataclass(frozen=True)
class Frozen:
    left: Any
    right: Any


@dataclasses.dataclass
class Slotted:
    __slots__ = ("left", "right")
    left: Any
    right: Any


class Plain:
    def __init__(self, left: Any, right: Any) -> None:
        self.left, self.right = left, right


class Jobs:
    def pair(self, number: int) -> Pair:
        return Pair(number, [number])

    def row(self, kind: str, number: int) -> Any:
        growing.append(number)
        value = globals()[kind](growing, threading.Lock() if number == 4 else growing)
        if number == 2 and kind == "Plain":
            value.extra = 1
        return value

    def dated(self, day: int) -> Frozen:
        return Frozen(day, [datetime.date.fromordinal(day)])

    def repeat(self, part: Any, count: int) -> Any:
        return part * count

    def peak_after_buffer(self, size: int) -> Any:
        return (bytearray(size),) if size else tracemalloc.get_traced_memory()

    def write(self, file: io.BytesIO, size: int) -> None:
        written.append(file.write(bytes(size)))


def count_live_classes(_: int) -> object:
    gc.collect()
    count = sum(each() is not None for each in created)

    class Temporary:
        def __reduce__(self) -> Any:
            return int, (count,)

    created.append(weakref.ref(Temporary))
    return Temporary()


def in_one_chunk(method: str, *columns: Any) -> list[Any]:
    return list(zhit.Pool(Jobs, in_process=True).map(method, *columns, chunksize=100, return_exceptions=True))


def test_a_class_is_inspected_again_only_after_a_change(monkeypatch: pytest.MonkeyPatch) -> None:
    def record(kind: type) -> set[str]:
        inspected.append(kind)
        return original(kind)

    inspected: list[type] = []
    original = pickles._packages_of_hooks
    monkeypatch.setattr(pickles, "_packages_of_hooks", record)
    pickles._copyings.clear()
    for _ in range(2):
        equal(in_one_chunk("pair", range(50)), [Pair(number, [number]) for number in range(50)])
    equal(inspected.count(Pair), 1)
    with monkeypatch.context() as patch:
        patch.setitem(copyreg.dispatch_table, Pair, lambda _: (str, ("registered",)))
        equal(in_one_chunk("pair", range(2)), ["registered"] * 2)
    equal(in_one_chunk("pair", range(2)), [Pair(0, [0]), Pair(1, [1])])
    monkeypatch.setattr(Pair, "__del__", lambda _: None, raising=False)
    assert all("it has __del__" in str(error) for error in in_one_chunk("pair", range(2)))


@pytest.mark.parametrize("kind", [Pair, Frozen, Slotted, Plain])
def test_each_row_is_a_snapshot_and_fails_alone(monkeypatch: pytest.MonkeyPatch, kind: type) -> None:
    def count(*arguments: Any) -> list[Any]:
        counts.append(len(arguments[-1]))
        return original(*arguments)

    counts: list[int] = []
    original = rows._build
    monkeypatch.setattr(rows, "_build", count)
    growing.clear()
    results = in_one_chunk("row", [kind.__name__] * 6, range(6))
    assert "cannot send a value of the type _thread.lock" in str(results.pop(4))
    equal([(type(each), each.left) for each in results], [(kind, list(range(size))) for size in (1, 2, 3, 4, 6)])
    assert all(each.left is each.right for each in results)
    equal([hasattr(each, "extra") for each in results], [False, False, kind is Plain, False, False])
    equal(counts, [3 if kind is Plain else 4])


def test_a_time_in_a_row_is_copied_unless_it_is_a_handle(monkeypatch: pytest.MonkeyPatch) -> None:
    equal(in_one_chunk("dated", [1, 2]), [Frozen(day, [datetime.date.fromordinal(day)]) for day in (1, 2)])
    monkeypatch.setattr(Jobs, "handles", (datetime.date,), raising=False)
    assert all("it stays in the server" in str(error) for error in in_one_chunk("dated", [1, 2]))


def test_rows_that_do_not_fit_the_callers_class_fail_one_by_one() -> None:
    parts = [pickle.dumps([1]), "other", pickle.dumps([2])]
    errors = dict(rows.unpack([(pickle.dumps(Slotted), "slots", ("gone",), [0, 2])], parts, pickle.loads, lambda error: error))
    equal((parts, list(errors)), ([None, "other", None], [0, 2]))
    assert str(errors[2]).startswith("cannot receive a value: AttributeError")


def test_a_length_that_ends_like_a_pickle_still_announces_a_large_value() -> None:
    stream = pickles._Stream(encoder := values.Encoder())
    stream.write(pickle.PROTO + b"\5" + pickle.BINBYTES + bytes(3) + pickle.STOP)
    stream.write(b"stands for 736 MiB")
    equal(encoder.buffers, [b"stands for 736 MiB"])


def test_a_large_result_is_copied_once_and_freed_before_the_next_item() -> None:
    size = 10_000_000
    tracemalloc.start()
    try:
        _, (held, peak) = in_one_chunk("peak_after_buffer", [size, 0])
    finally:
        tracemalloc.stop()
    equal((round(held / size), round(peak / size)), (1, 2))


def test_a_class_that_an_item_creates_is_freed_before_the_next_item(here: Site) -> None:
    with zhit.Executor(1) as executor:
        equal(list(executor.map(count_live_classes, range(3), chunksize=3)), [0, 0, 0])


@pytest.mark.parametrize("part", [b"x", "x", bytearray(b"x"), (1,)], ids=["bytes", "str", "bytearray", "tuple"])
def test_a_result_that_is_too_large_fails_alone(monkeypatch: pytest.MonkeyPatch, part: Any) -> None:
    monkeypatch.setattr(values, "MESSAGE_BYTES", 100_000)
    first, error, last = in_one_chunk("repeat", [part] * 3, [1, 100_001, 2])
    equal((first, type(error), last), (part, ValueError, part * 2))
    equal(str(error), str(in_one_chunk("repeat", [part], [100_001])[0]))


def test_a_builtin_result_that_cannot_be_received_fails_alone(site: Site) -> None:
    lines = site.run(sys.executable, "-bb", "-c", UNREADABLE_SET, env=using(CURRENT)).splitlines()
    error = TypeError("cannot receive a value: BytesWarning: Comparison between bytes and string. The method has run")
    equal(lines, ["{'a'}", repr(error), "{'a'}"])


def test_a_chunk_runs_once_if_its_files_cannot_be_sent_back(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(values, "MESSAGE_BYTES", 100_000)
    errors = in_one_chunk("write", [io.BytesIO(), io.BytesIO()], [1, 100_001])
    equal(written, [1, 100_001])
    assert all("(MESSAGE_BYTES)" in str(error) for error in errors)
