"""The command in a crash report repeats the crash, with handles and large streams. After a repair, it succeeds."""

import json
import re
from pathlib import Path

import pytest
import zhit
from support import eventually, raises

from .documents import all_of, report_of, servers, without_core_files

pytestmark = pytest.mark.needs("cc")

MIB = 1 << 20


@pytest.fixture
def address(site, pool):
    """Starts the pool, which records failed Hits, and a repaired twin. The pool `small` has a low limit, and also records exceptions."""
    command = servers(site)["c" if pool == "small" else pool]
    flags = ["--record-max", "1MiB", "--record-raised"] if pool == "small" else []
    site.worker("--pool", pool, "--slots", "1", "--record-failed", pool, *flags, "--server", "--", *command, preexec_fn=without_core_files)
    site.worker("--pool", "repaired", "--server", "--", *command, env={"REPAIRED": "1"})
    return site.listener("--pool", pool, "--wait", "60s")


def call(hit, method, *args, stream=b"", **keys):
    request = {"method": method, "args": [{"$": "stream", "v": 0}] if stream else args, **keys}
    return json.loads(hit.ask(json.dumps(request).encode() + b"\n" + stream)).get("value")


def report_of_page(site, address, document):
    with zhit.Hit(address) as hit, raises(zhit.Lost) as caught:
        other, doc = call(hit, "create"), call(hit, "load", stream=document)
        assert call(hit, "size", object=doc["v"]) == len(document)
        call(hit, "fail", "why")
        call(hit, "merge", other, object=doc["v"])
    return report_of(site, caught[0])


def replay(site, pool, report, code):
    """Returns the methods and their outcomes."""
    file = re.search(r"--replay (\S+)", report)[1]
    eventually("the record is written", lambda: Path(file).exists() and b".zhit.txt on " in Path(file).read_bytes())
    before = len(site.log("run"))
    site.run("zhit", "client", "--pool", pool, "--wait", "60s", "--replay", file, code=code)
    return re.findall(r"client: request \d+, ([^;\n]+)", site.log("run")[before:])


def labels_in(folder):
    labels = set()
    for path in folder.iterdir():
        try:
            labels.update(re.findall(rb"label=/([a-z]+)", path.read_bytes()[:500]))
        except FileNotFoundError:  # Its Hit has not failed.
            continue
    return labels


@pytest.mark.parametrize(("pool", "size"), [("c", 64 * MIB), ("python", 3 * MIB)])
def test_a_replay_repeats_handles_streams_and_exceptions_up_to_the_crash(site, address, pool, size):
    report = report_of_page(site, address, bytes(size))
    first = ["create: ok", "load: ok", "Doc.size: ok", "fail: raised Broken"]
    assert replay(site, pool, report, 6) == [*first, "Doc.merge: no reply"]
    assert replay(site, "repaired", report, 0) == [*first, "Doc.merge: ok"]


@pytest.mark.parametrize("pool", ["c", "python"])
def test_a_replay_repeats_a_crash_in_the_middle_of_an_upload(site, address, pool):
    report = report_of_page(site, address, b"!" + bytes(3 * MIB))  # The server crashes while the page still sends.
    assert replay(site, pool, report, 6) == ["create: ok", "load: no reply"]
    assert replay(site, "repaired", report, 0) == ["create: ok", "load: ok"]


@pytest.mark.parametrize("pool", ["c", "python"])
def test_a_replay_repeats_a_crash_in_the_middle_of_all(site, address, pool):
    with zhit.Hit(address) as hit, raises(zhit.Lost) as caught:
        hit.ask(all_of({"method": "create"}, {"method": "merge", "of": 0, "args": [call(hit, "create")]}))
    report = report_of(site, caught[0])
    assert replay(site, pool, report, 6) == ["create: ok", "all(create, merge): no reply"]
    assert replay(site, "repaired", report, 0) == ["create: ok", "all(create, merge): ok"]


@pytest.mark.parametrize("pool", ["small"])
def test_all_is_recorded_for_an_exception_and_replays_with_other_handles(site, address):
    with zhit.Hit(address) as hit:
        hit.ask(all_of({"method": "create"}, {"method": "fail", "args": ["why"]}))
    with zhit.Hit(address, label="/die") as hit, raises(zhit.Lost):
        call(hit, "die")
    eventually("the next record is written", lambda: b"die" in labels_in(site.folder / "small"))
    (record,) = [path for path in (site.folder / "small").iterdir() if b"label=/die" not in path.read_bytes()]
    site.run("zhit", "client", "--pool", "repaired", "--wait", "60s", "--replay", record)
    assert "request 1, all(create, fail): raised Broken\n" in site.log("run")


@pytest.mark.parametrize("pool", ["c"])
def test_a_replay_repeats_a_crash_in_a_destructor(site, address):
    with zhit.Hit(address, label="destructor") as hit:
        call(hit, "load", stream=bytes(13))
    reports = eventually(
        "a report has the page", lambda: [text for path in site.folder.rglob("*.zhit.txt") if ": destructor" in (text := path.read_text())]
    )
    assert replay(site, "c", reports[0], 6) == ["load: ok", "close: no reply"]
    assert replay(site, "repaired", reports[0], 0) == ["load: ok", "close: ok"]


@pytest.mark.parametrize("pool", ["small"])
def test_a_report_offers_no_replay_of_a_hit_that_exceeds_record_max(site, address):
    report = report_of_page(site, address, bytes(3 * MIB))
    assert "raise --record-max" in report and "--replay" not in report, report


@pytest.mark.parametrize(("pool", "kept"), [("small", {b"fail", b"die"}), ("c", {b"die"})], ids=["record-raised", "default"])
def test_only_failed_hits_are_kept_and_exceptions_count_only_on_request(site, address, pool, kept):
    for method, *args in ["create"], ["fail", "why"]:
        with zhit.Hit(address, label=f"/{method}") as hit:
            call(hit, method, *args)
    with zhit.Hit(address, label="/die") as hit, raises(zhit.Lost):
        call(hit, "die")
    eventually("the last record is written", lambda: b"die" in labels_in(site.folder / pool))
    assert labels_in(site.folder / pool) == kept
