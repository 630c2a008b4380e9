"""The command of a report repeats a crash, with handles and large streams. After a repair, it succeeds."""
# needs: cc

import json
import re
import sys
from pathlib import Path

from documents import report_of, servers
from support import ROOT, Site, equal, eventually, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit

MIB = 1 << 20


def call(hit, method, *args, stream=b"", **keys):
    request = {"method": method, "args": [{"$": "stream", "v": 0}] if stream else args, **keys}
    return json.loads(hit.ask(json.dumps(request).encode() + b"\n" + stream)).get("value")


def report_of_page(pool, document):
    with zhit.Hit(address, pool=pool) as hit, raises(zhit.Lost) as caught:
        other, doc = call(hit, "create"), call(hit, "load", stream=document)
        equal(call(hit, "size", object=doc["v"]), len(document))
        call(hit, "fail", "why")
        call(hit, "merge", other, object=doc["v"])
    return report_of(site, caught[0])


def replay(pool, report, code):
    """Returns the methods and their outcomes."""
    file = re.search(r"--replay (\S+)", report)[1]
    eventually("the record is written", lambda: Path(file).exists() and Path(file).read_bytes().endswith(b".zhit.txt"))
    before = len(site.log("run"))
    site.run("zhit", "client", "--pool", pool, "--wait", "60s", "--replay", file, code=code)
    return re.findall(r"client: request \d+, ([^;\n]+)", site.log("run")[before:])


def labels_in(folder):
    labels = set()
    for path in (site.folder / folder).iterdir():
        try:
            labels.update(re.findall(rb"label=/([a-z]+)", path.read_bytes()[:500]))
        except FileNotFoundError:  # Its Hit has not failed.
            continue
    return labels


with Site() as site:
    commands = servers(site)
    for pool, command in commands.items():
        site.worker("--pool", pool, "--slots", "1", "--record-failed", pool, "--server", "--", *command)
        site.worker("--pool", f"repaired-{pool}", "--server", "--", *command, env={"REPAIRED": "1"})
    flags = "--record-failed", "small", "--record-max", "1MiB", "--record-raised"
    site.worker("--pool", "small", "--slots", "1", *flags, "--server", "--", *commands["c"])
    address = site.listener("--wait", "60s")

    for pool, size in ("c", 64 * MIB), ("python", 3 * MIB):
        report = report_of_page(pool, bytes(size))
        first = ["create: ok", "load: ok", "Doc.size: ok", "fail: raised Broken"]
        equal(replay(pool, report, 6), [*first, "Doc.merge: no reply"])
        equal(replay(f"repaired-{pool}", report, 0), [*first, "Doc.merge: ok"])
        report = report_of_page(pool, b"!" + bytes(3 * MIB))  # The server crashes while the page still sends.
        equal(replay(pool, report, 6), ["create: ok", "load: no reply"])
        equal(replay(f"repaired-{pool}", report, 0), ["create: ok", "load: ok"])

    with zhit.Hit(address, pool="c", label="destructor") as hit:
        call(hit, "load", stream=bytes(13))
    reports = eventually(
        "a report has the page", lambda: [text for path in site.folder.rglob("*.zhit.txt") if ": destructor" in (text := path.read_text())]
    )
    equal(replay("c", reports[0], 6), ["load: ok", "close: no reply"])
    equal(replay("repaired-c", reports[0], 0), ["load: ok", "close: ok"])

    report = report_of_page("small", bytes(3 * MIB))
    assert "raise --record-max" in report and "--replay" not in report, report

    for pool, kept in ("small", {b"fail", b"die"}), ("c", {b"die"}):
        for method, *args in ["create"], ["fail", "why"]:
            with zhit.Hit(address, pool=pool, label=f"/{method}") as hit:
                call(hit, method, *args)
        with zhit.Hit(address, pool=pool, label="/die") as hit, raises(zhit.Lost):
            call(hit, "die")
        eventually("the last record is written", lambda pool=pool: b"die" in labels_in(pool))
        equal(labels_in(pool), kept)
