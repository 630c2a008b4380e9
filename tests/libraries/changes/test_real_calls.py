"""Real calls judge `zhit client --methods --compare`: what it accepts must work, and what it refuses must fail or be in the table of
docs/interface.md. Python calls by name and by position, and Java and TypeScript with code that was generated from the old release."""

import json
import re
import shutil
import sys
from collections import defaultdict
from pathlib import Path

import fixtures
import pytest
from support import LIBRARIES, ROOT, Site, Word

from . import programs
from .pairs import CPP, JAVA, PYTHON, TYPESCRIPT, Side, pairs

pytestmark = pytest.mark.needs("c++", "javac", "node")

PYTHON_PATH = f"{ROOT / 'python'}:{Path(__file__).parents[1]}"

# The refusals that these callers may not notice, each with the row of the table that orders it.
ORDERED = {
    "the result can be a B": "a result can hold what the old type could not",
    r'"x" changed from .*\] to set<': "an argument accepts less: a set drops order and duplicates",
    r'"x" changed from uint8\[': "an argument accepts less: only uint8[] takes bytes",
    " to float, which accepts less": "an argument accepts less: a float rounds large integers",
    "from (float to int|double to int64), which old": "a result can hold more: its listed type has integers that the old one cannot",
    r'"x" changed from (u?int\d*|\d+\.\.\d+) to timedelta': "an argument accepts less: a number now means seconds, whatever it meant before",
}


class Release:
    """A running server with one side of each pair."""

    def __init__(self, site: Site, name: str, language: str, sides: list[Side]) -> None:
        self.site, self.pool, self.language, self.sides = site, f"{name}-{language}", language, sides
        self.env = {"PYTHONPATH": f"{PYTHON_PATH}:{site.folder / name}"}
        site.write(f"{name}/api.py", programs.server(PYTHON, sides))
        command: list[Word] = [sys.executable, "-m", "zhit.host", "api:Api"]
        if language == CPP:
            command = [fixtures.c(programs.server(CPP, sides), name="api.cpp")]
        site.worker("--pool", self.pool, "--slots", "1", "--server", "--", *command, env=self.env)
        self.address = site.listener("--pool", self.pool, "--wait", "30s", address=f"{self.pool}.sock")

    def methods(self, *flags: str, code: int = 0) -> str:
        return self.site.run("zhit", "client", "--pool", self.pool, "--methods", *flags, code=code)


def by_pair(lines: list[str]) -> dict[int, list[str]]:
    found = defaultdict(list)
    for line in lines:
        number = re.match(r"[A-Za-z]*(\d+)", line)
        assert number, line
        found[int(number[1])].append(line)
    return found


def refusals(old: Release, new: Release) -> dict[int, list[str]]:
    saved = json.loads(old.methods("--json"))
    saved["types"]["methods"] = [each for each in saved["types"]["methods"] if not each["name"].startswith("sample")]
    old.site.write("old.json", json.dumps(saved))
    return by_pair(new.methods("--compare", "old.json", code=3).splitlines())


def command_of(language: str, source: str, old: Release) -> list[Word]:
    if language == PYTHON:
        return [sys.executable, old.site.write("caller.py", source)]
    generate = ("--interface", "Api", "--format", language)
    if language == JAVA:
        classes = old.methods(*generate) + source
        return fixtures.java("Caller", classes.replace("public interface Api", "interface Api"))
    shutil.copy(LIBRARIES / "node/zhit.mjs", old.site.folder)
    old.site.write("api.mts", old.methods(*generate, "--import-from", "./zhit.mjs"))
    return ["node", old.site.write("caller.mjs", source)]


def failures(old: Release, new: Release) -> dict[int, list[str]]:
    lines = []
    for language in PYTHON, JAVA, TYPESCRIPT:
        calls = [
            (one.number, call)
            for one, other in zip(old.sides, new.sides)
            for call in one.calls(language, old.language, other, new.language)
        ]
        command = command_of(language, programs.caller(language, calls), old)
        *failed, last = old.site.run(*command, old.address, new.address, env=old.env).splitlines()
        assert last == "done"
        lines += [f"{line} ({language})" for line in failed]
    return by_pair(lines)


def wrong_verdicts(old: Release, new: Release) -> str:
    refused, failed = refusals(old, new), failures(old, new)
    count, unnoticed = len(old.sides), refused.keys() - failed.keys()
    print(f"{old.language} to {new.language}: {count - len(refused)} accepted, {len(refused)} refused, of which {len(unnoticed)} work")
    wrong = [(number, "accepted", failed[number]) for number in failed.keys() - refused.keys()]
    wrong += [
        (number, "refused", [line])
        for number in unnoticed
        for line in refused[number]
        if not any(re.search(each, line) for each in ORDERED)
    ]
    assert 0 < len(refused) < count
    return "".join(
        f"{verdict} {old.language} to {new.language}: {lines[0]}\n  {old.sides[number]}\n  {new.sides[number]}\n"
        for number, verdict, lines in wrong
    )


def releases(site: Site, language: str, seed: int, count: int) -> tuple[Release, Release]:
    old, new = zip(*pairs(seed, count))
    return Release(site, "old", language, list(old)), Release(site, "new", language, list(new))


@pytest.mark.parametrize(("language", "count"), [(CPP, 16), (PYTHON, 80)])
def test_what_the_comparison_accepts_works(site, language, count):
    report = wrong_verdicts(*releases(site, language, 0, count))
    assert not report, report


@pytest.mark.release
@pytest.mark.parametrize("seed", [1, 2])
def test_many_changes_and_a_move_to_the_other_language(site, seed):
    both = [releases(site, language, seed, 120) for language in (CPP, PYTHON)]
    report = "".join(wrong_verdicts(old, new) for old, _ in both for _, new in both)
    assert not report, report
