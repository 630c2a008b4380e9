"""One table of every client against every ending: only a block that ends normally, and whose last call finished, commits.

Each program in callers/ takes a timeout and a list of scenes, `ADDRESS,LABEL,PLACE,ENDING`, and prints what it saw in each. A scene calls
`pay` and then ends in its way. In a session, an earlier Hit has paid too. `pytest -s` prints the tables.

The servers of the previous release run under $ZHIT_OF_WORKERS if it is set, which tests/system/upgrade.rs does."""

from __future__ import annotations

import contextlib
import functools
import itertools
import json
import os
import shutil
import sys
from collections import Counter
from pathlib import Path
from typing import NamedTuple

import fixtures
import pytest
from common import Page
from plugin import reported_site
from support import ROOT, eventually, limits, previous_release

pytestmark = pytest.mark.needs("dotnet", "javac", "node", "php")

HERE = Path(__file__).parent
CALLERS = HERE / "callers"
CLIENTS = ("Python", "asyncio", ".NET", ".NET async", "Java", "Node", "PHP")
CLASSES = ("Bank", "FullBank", "FullFile", "Plain")


class Scene(NamedTuple):
    place: str
    ending: str
    cls: str


def parse(table):
    """Returns what the ledger must contain in each scene, and what the caller must see."""
    rows = [[cell.strip() for cell in line.split("|")] for line in table.strip().splitlines()]
    return {Scene(*row[:3]): (row[3], row[4]) for row in rows}


# `opened` and `unopened` are outside a block, with and without an explicit `open`. `session` is a session's last Hit outside a block.
# The callers catch a `timeout` or `cancel` inside the block. Other errors leave it: the caller's (`throw`), a method's (`fail`), a `crash`.
# `restore` and `as` make no call, but show that the server has methods. `gone` does the former in a session that has already ended.
# `ttl-block` resumes a session with a `ttl`. After it, a last Hit commits whatever the session holds.
EXPECTED = parse("""
    block         | normal  | Bank     | pay commit       | ok
    block         | throw   | Bank     | pay rollback     | own error
    block         | fail    | Bank     | pay rollback     | KeyError
    block         | timeout | Bank     | pay rollback     | Lost
    block         | cancel  | Bank     | pay rollback     | Lost
    block         | crash   | Bank     | pay              | Lost
    block         | normal  | FullBank | pay commit       | OSError
    block         | normal  | FullFile | pay close        | OSError
    block         | normal  | Plain    | pay              | ok
    session-block | normal  | Bank     | pay pay commit   | ok
    session-block | no-call | Bank     | pay commit       | ok
    session-block | throw   | Bank     | pay pay rollback | own error
    session-block | fail    | Bank     | pay pay rollback | KeyError
    session-block | timeout | Bank     | pay pay rollback | Lost
    session-block | cancel  | Bank     | pay pay rollback | Lost
    session-block | crash   | Bank     | pay pay          | Lost
    session-block | normal  | FullBank | pay pay commit   | OSError
    session-block | normal  | FullFile | pay pay close    | OSError
    session-block | normal  | Plain    | pay pay          | ok
    opened        | normal  | Bank     |                  | refused
    opened        | throw   | Bank     |                  | refused
    opened        | normal  | FullFile | pay close        | OSError
    opened        | normal  | Plain    | pay              | ok
    unopened      | normal  | Bank     |                  | refused
    unopened      | throw   | Bank     |                  | refused
    unopened      | normal  | FullFile | pay close        | OSError
    unopened      | normal  | Plain    | pay              | ok
    session       | normal  | Bank     | pay rollback     | refused
    session       | no-call | Bank     | pay rollback     | ok
    session       | throw   | Bank     | pay rollback     | refused
    session       | normal  | FullFile | pay pay close    | OSError
    session       | normal  | Plain    | pay pay          | ok
    session       | restore | Bank     | pay rollback     | ok
    session       | restore | FullFile | pay close        | OSError
    session       | as      | Bank     | pay rollback     | ok
    session       | as      | FullFile | pay close        | OSError
    session       | gone    | Bank     | pay rollback     | ok
    ttl-block     | normal  | Bank     | pay commit       | refused
    ttl-block     | no-call | Bank     | pay commit       | refused
""")

# Needed by: 0.18.0, which runs a marked call, and announces `close` only in its reply to `open`.
WITH_PREVIOUS_SERVER = EXPECTED | parse("""
    unopened      | normal  | Bank     | pay rollback     | refused
    unopened      | throw   | Bank     | pay rollback     | refused
    unopened      | normal  | FullFile | pay close        | ok
    session       | normal  | Bank     | pay pay rollback | refused
    session       | throw   | Bank     | pay pay rollback | refused
""")
# Node and PHP send `close` at the end of every session, so only these clients depend on the announcement there.
UNANNOUNCED = {
    (client, Scene(place, "normal", "FullFile")): ("pay pay close", "ok")
    for client in (".NET", ".NET async", "Java")
    for place in ("session-block", "session")
}
# Only Node lets a block with a `ttl` begin, and relies on the server to refuse its first call.
UNREFUSED = {("Node", Scene("ttl-block", "normal", "Bank")): ("pay pay commit", "refused")}


def can_play(client, scene):
    if client in ("Python", "asyncio"):  # A pool has no sessions, and no instance outside a block.
        return scene.place == "block"
    if client in ("Node", "PHP") and (scene.place == "unopened" or scene.ending == "gone"):  # They always open, which checks a session.
        return False
    if scene.ending == "as":
        return client.startswith(".NET")
    return not (client == "PHP" and scene.ending == "cancel")


def is_old(scene):
    """Needed by: 0.18.0, whose clients cannot all end a session in a block or wait for its end, which these scenes do to clean up."""
    return scene.place != "ttl-block" and scene.ending != "gone"


def command_of(client, tree):
    """Returns the command of a caller that uses the library in this checkout, or in this copy of the previous release."""
    libraries = tree / "libraries"
    mode = "async" if "async" in client else "blocking"
    if client in ("Python", "asyncio"):
        return ["env", f"PYTHONPATH={tree / 'python'}", sys.executable, CALLERS / "caller.py", mode]
    if client == "Node":
        return ["node", CALLERS / "caller.mjs", libraries / "node/zhit.mjs"]
    if client == "PHP":
        return ["php", CALLERS / "caller.php", libraries / "php/zhit.php"]
    if client == "Java":
        return fixtures.java_program("Caller", libraries / "java/Zhit.java", CALLERS / "Caller.java")
    flags = ["-define:ZHIT_NO_MAIN", *([] if tree == ROOT else ["-define:PREVIOUS"])]
    return [*fixtures.csharp((libraries / "dotnet/Zhit.cs").read_text(encoding="utf-8"), CALLERS / "Caller.cs", flags=flags), mode]


class Result(NamedTuple):
    outcomes: dict[Scene, tuple[str, str]]
    labels: dict[Scene, str]


class Servers:
    """A pool for each class. Each has one slot, so a Hit starts only when the previous one has written its last word to the ledger."""

    def __init__(self, site, tree, program):
        self.site, self.labels = site, map(str, itertools.count())
        self._last_label = ""
        self.play = functools.cache(self._play)  # Several cases judge the same run.
        (site.folder / "bin/zhit").unlink()
        (site.folder / "bin/zhit").symlink_to(program)
        shutil.copy(HERE / "ledger.py", site.folder)
        site.write("ledger", "")
        env = {"PYTHONPATH": f"{site.folder}:{tree / 'python'}", "ZHIT": program}
        for cls in CLASSES:
            flags = "--pool", cls, "--processes", "1", "--kill-after", "1m", "--grace", "1m", "--access-log", f"{cls}.json"
            site.worker(*flags, "--server", "--", sys.executable, "-m", "zhit.host", f"ledger:{cls}", env=env)
            site.listener("--pool", cls, "--wait", "1m", address=f"{cls}.sock")

    def _play(self, client, tree):
        """Runs all scenes of a client in one process."""
        command = command_of(client, tree)
        for seconds in limits(0.25):
            labels = {scene: next(self.labels) for scene in EXPECTED if can_play(client, scene) and (tree == ROOT or is_old(scene))}
            scenes = [f"{scene.cls}.sock,{label},{scene.place},{scene.ending}" for scene, label in labels.items()]
            seen = self.site.run(*command, f"{seconds}s", *scenes).splitlines()
            if "Failed 124" not in seen:  # The callers catch the timeout of the call that is meant to hang.
                break
        assert len(seen) == len(labels), seen
        self._last_label = next(self.labels)
        for cls in CLASSES:
            self._wait_for_earlier_hits(cls)
        ledger = [line.split() for line in (self.site.folder / "ledger").read_text().splitlines()]
        events = {scene: " ".join(event for owner, event in ledger if owner == label) for scene, label in labels.items()}
        return Result({scene: (events[scene], saw) for scene, saw in zip(labels, seen)}, labels)

    def count_requests(self, label):
        """Returns how many requests Plain's server has received with this label."""

        def counts():
            lines = (self.site.folder / "Plain.json").read_text().split("\n")[:-1]
            found = Counter(json.loads(line).get("label") for line in lines)
            return found if found[self._last_label] else None

        return eventually("the access log has the last request", counts)[label]

    def _wait_for_earlier_hits(self, cls):
        with contextlib.closing(Page(str(self.site.folder / f"{cls}.sock"))) as page:
            page.send(f"label={self._last_label}".encode(), b"H")
            page.ask(b'{"do":"list"}\n')


@pytest.fixture(scope="module")
def previous_tree(shared_site):
    _, commit = previous_release()
    if not shared_site.run("git", "-C", ROOT, "cat-file", "-t", commit, code=None):
        pytest.skip("needs the history of git")
    shared_site.run("git", "-C", ROOT, "archive", "--output", shared_site.folder / "previous.tar", commit, "python", "libraries")
    shared_site.run("tar", "-xf", "previous.tar")
    return shared_site.folder


@pytest.fixture(scope="module")
def servers():
    with reported_site() as site:
        yield Servers(site, ROOT, os.environ["ZHIT"])


@pytest.fixture(scope="module")
def previous_servers(previous_tree):
    with reported_site() as site:
        yield Servers(site, previous_tree, os.environ.get("ZHIT_OF_WORKERS", os.environ["ZHIT"]))


def table_of(servers, tree):
    return {client: servers.play(client, tree).outcomes for client in CLIENTS}


def differences(title, table, expected):
    """Prints the table, and returns the cells that differ from `expected`."""

    def cell(client, scene):
        if scene not in table[client]:
            return "-"
        return "yes" if table[client][scene] == expected[scene] else "NO: {}; {}".format(*table[client][scene])

    rows = [["place", "ending", "class", "ledger", "caller sees", *CLIENTS]]
    rows += [[*scene, *expected[scene], *(cell(client, scene) for client in CLIENTS)] for scene in expected]
    widths = [max(map(len, column)) for column in zip(*rows)]
    print(f"\n{title}", *(" | ".join(map(str.ljust, row, widths)).rstrip() for row in rows), sep="\n")
    return {(client, scene): got for client in CLIENTS for scene, got in table[client].items() if got != expected[scene]}


def test_every_client_commits_by_the_same_rule(servers):
    assert not differences("this release", table_of(servers, ROOT), EXPECTED)


@pytest.mark.needs("git")
def test_every_client_commits_by_the_same_rule_with_the_previous_servers(previous_servers):
    assert differences("with the previous servers", table_of(previous_servers, ROOT), WITH_PREVIOUS_SERVER) == UNANNOUNCED | UNREFUSED


@pytest.mark.needs("git")
def test_the_previous_clients_get_the_same_results_from_both_releases(servers, previous_servers, previous_tree):
    table = table_of(servers, previous_tree)
    differences("the previous clients, against today's rule", table, EXPECTED)
    assert table == table_of(previous_servers, previous_tree)


@pytest.mark.needs("git")
@pytest.mark.parametrize("client", CLIENTS)
def test_a_class_without_close_or_exit_costs_no_new_request(servers, previous_servers, previous_tree, client):
    now, before = servers.play(client, ROOT), previous_servers.play(client, previous_tree)
    scenes = [scene for scene, (_, saw) in before.outcomes.items() if scene.cls == "Plain" and saw == "ok"]
    counts = {
        scene.place: (previous_servers.count_requests(before.labels[scene]), servers.count_requests(now.labels[scene])) for scene in scenes
    }
    print(f"\nrequests of {client}, before and now: {counts}")
    assert "block" in counts and all(0 < new <= old for old, new in counts.values())
