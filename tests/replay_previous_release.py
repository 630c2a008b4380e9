#!/usr/bin/env python3
"""Replays the manual and examples of the previous release with this checkout's program and libraries.

It needs the history of git, root, and the programs that .ci/install installs. If a result has changed on purpose, add the upgrade step to
UPGRADE_STEPS in this script."""

from __future__ import annotations

import argparse
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent / "support/python"))
from support import LIBRARIES, ROOT, Site, cache, equal, previous_release


@dataclass(frozen=True)
class Edit:
    """Replaces text in a file of the previous release: a script or its output in the manual, an example, or an example's test."""

    file: str
    old: str
    new: str
    times: int = 1  # How often `old` occurs, so that an edit changes no more than its author saw.


# The exceptions for changed results. Each key quotes an upgrade step from the sections of CHANGELOG.md above the previous release's, with
# any line breaks, and its edits do what that step tells users to do.
UPGRADE_STEPS: dict[str, list[Edit]] = {}

# Edits to the previous release's tests, where they rely on something that its manual doesn't show. These edits change no result.
FIXTURE_EDITS: list[Edit] = []

DOCUMENTS = ("README.md", "docs/*.md", "libraries/python/README.md", "tests/system/recipes.md")
# The tests that run the examples, and the manual's `pycon` blocks.
TESTS = ("tests/examples/test_*.py", "tests/python/test_manual.py")
PYTEST = ("-m", "pytest", "-q", "--tb=short", "--show-capture=no", "-m", "not python39")
CASE_SECONDS = 600


class Refusal(Exception):
    """The replay cannot start. The message says why."""


@dataclass(frozen=True)
class Script:
    """An `sh` block of the manual, and the output that the manual shows."""

    name: str
    source: str
    prints: str

    def run(self, site: Site, tree: Path) -> str:
        room = site.folder / "room"
        room.mkdir()
        for name in "examples", "examples.yaml", "libraries":
            (room / name).symlink_to(tree / name)
        printed = site.run("bash", "-c", self.source, env={"PYTHONPATH": str(ROOT / "python")}, cwd=room, seconds=CASE_SECONDS)
        equal(printed, self.prints)
        return ""


@dataclass(frozen=True)
class PytestFile:
    name: str

    def run(self, site: Site, tree: Path) -> str:
        """Returns pytest's counts, which include the skipped cases."""
        del site.env["ZHIT_LOG"]
        printed = site.run(sys.executable, *PYTEST, self.name, cwd=tree, seconds=CASE_SECONDS)
        return printed.splitlines()[-1].partition(" in ")[0]


def check_quotes(steps: Iterable[str], changelog: str, release: str) -> None:
    """Refuses a step that the changelog doesn't tell the users of `release`."""
    newer = " ".join(changelog.partition(f"\n## {release} ")[0].split())
    for step in steps:
        if not step.strip() or " ".join(step.split()) not in newer:
            raise Refusal(f"cannot accept the upgrade step {step!r}: CHANGELOG.md lacks it above {release}; quote it word for word")


def apply(edit: Edit, tree: Path) -> None:
    file = tree / edit.file
    text = file.read_text(encoding="utf-8") if file.is_file() else ""
    if (found := text.count(edit.old)) != edit.times:
        raise Refusal(f"cannot edit {edit.file}: it has {edit.old!r} {found} times, not {edit.times}; correct or delete the edit")
    file.write_text(text.replace(edit.old, edit.new), encoding="utf-8")


def unpack(commit: str, tree: Path) -> None:
    archive = subprocess.run(["git", "-C", ROOT, "archive", commit], stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        raise Refusal(f"cannot read the commit {commit}: git does not have it; run: git fetch --unshallow")
    subprocess.run(["tar", "-xC", tree], input=archive.stdout, check=True)


def replace_libraries(tree: Path) -> None:
    """Puts today's code in place of the release's. The libraries' pages stay, because they are part of its manual."""
    for file in [file for file in (tree / "libraries").rglob("*") if file.is_file() and file.suffix != ".md"]:
        file.unlink()
    shutil.copytree(LIBRARIES, tree / "libraries", ignore=shutil.ignore_patterns("*.md"), dirs_exist_ok=True)
    shutil.rmtree(tree / "python")
    (tree / "python").symlink_to(ROOT / "python")
    (tree / "tests/environment").unlink()  # It would install its own packages in the same folder.
    (tree / "tests/environment").symlink_to(ROOT / "tests/environment")


def prepare(tree: Path) -> None:
    release, commit = previous_release()
    check_quotes(UPGRADE_STEPS, (ROOT / "CHANGELOG.md").read_text(encoding="utf-8"), release)
    unpack(commit, tree)
    for edits in FIXTURE_EDITS, *UPGRADE_STEPS.values():
        for edit in edits:
            apply(edit, tree)
    replace_libraries(tree)  # This comes last, so that no edit can follow a link into the checkout.
    print(f"replaying {release}")
    for step, edits in UPGRADE_STEPS.items():
        print(f"edited   {' '.join(sorted({edit.file for edit in edits}))}  {step}")


def blocks(document: Path) -> Iterator[tuple[str, str, str]]:
    """Yields each fenced block: the last heading before it, the words after its fence, and its text."""
    heading = ""
    for found in re.finditer(r"^```(.*)\n((?s:.*?))^```$|^#.*", document.read_text(encoding="utf-8"), re.MULTILINE):
        if found[1] is None:
            heading = "_".join(re.findall(r"\w+", found[0].lower()))
        else:
            yield heading, found[1], found[2]


def files(tree: Path, patterns: Iterable[str]) -> list[str]:
    return [str(path.relative_to(tree)) for pattern in patterns for path in sorted(tree.glob(pattern))]


def cases(tree: Path) -> Iterator[Script | PytestFile]:
    preamble = next(text for _, kind, text in blocks(tree / "docs/shell.md") if kind == "sh preamble")
    for document in files(tree, DOCUMENTS):
        found = list(blocks(tree / document))
        for (heading, kind, script), (next_heading, next_kind, prints) in zip(found, found[1:]):
            if {"session", "continued"} & set(kind.split()):
                continue  # Their output has pids and times, which only tests/system can compare.
            if kind.split()[:1] == ["sh"] and (next_heading, next_kind) == (heading, "text"):
                yield Script(f"{document}#{heading}", preamble + script, prints)
    yield from map(PytestFile, files(tree, TESTS))


def judge(case: Script | PytestFile, tree: Path) -> tuple[str, str]:
    """Returns the result, and a remark."""
    began = time.monotonic()
    try:
        with Site() as site:
            counts = case.run(site, tree)
    except (AssertionError, subprocess.TimeoutExpired) as error:
        return "FAILED", str(error).strip()
    return "passed", "; ".join(filter(None, [f"{time.monotonic() - began:.0f} s", counts]))


def enter_test_environment(program: str) -> None:
    """Starts this script again with the Python of tests/environment, unless it already runs there."""
    made = subprocess.check_output([sys.executable, ROOT / "tests/environment"], text=True).strip()
    if sys.prefix != made:
        os.execv(f"{made}/bin/python", [f"{made}/bin/python", *sys.argv])
    os.environ["ZHIT"] = os.path.abspath(program)
    os.environ["PATH"] = f"{made}/bin:{os.environ['PATH']}:{cache('') / 'dotnet/bin'}:{cache('') / 'dotnet/lib/dotnet'}"
    os.environ["DOTNET_CLI_TELEMETRY_OPTOUT"] = "1"
    os.environ.pop("PYTHONOPTIMIZE", None)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # After `&` in a script, the tests would inherit that it is ignored.


def replay(names: list[str], only_lists: bool) -> list[str]:
    """Returns the result of each selected case."""
    results = []
    with tempfile.TemporaryDirectory() as folder:
        tree = Path(folder)
        tree.chmod(0o755)  # A test runs as other users.
        prepare(tree)
        for case in cases(tree):
            if not names or any(name in case.name for name in names):
                result, remark = ("listed", "") if only_lists else judge(case, tree)
                print(f"{result:8} {case.name}  {remark}".rstrip(), flush=True)
                results.append(result)
    if not results:
        raise Refusal("cannot select cases: none has such a name; see --list")
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the path of this checkout's zhit")
    parser.add_argument("names", nargs="*", default=[], help="run only cases whose name contains one of these, such as docs/shell.md")
    parser.add_argument("--list", action="store_true", help="check the upgrade steps and print the cases, but run none")
    arguments = parser.parse_args()
    if not (program := shutil.which(arguments.program)):
        parser.error(f"cannot run {arguments.program}: not a program; name one, such as target/release/zhit")
    if not arguments.list:
        enter_test_environment(program)
    try:
        results = replay(arguments.names, arguments.list)
    except Refusal as refusal:
        print(refusal, file=sys.stderr)
        return 2
    print(", ".join(f"{results.count(result)} {result}" for result in sorted(set(results))))
    return 1 if "FAILED" in results else 0


if __name__ == "__main__":
    sys.exit(main())
