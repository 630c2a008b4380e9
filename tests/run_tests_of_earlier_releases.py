#!/usr/bin/env python3
"""Runs what was written for earlier releases with this checkout's libraries: the examples and manuals of every release, and the previous
release's tests of Python, C++, .NET and Java. It needs the history of git, root, and the programs that .ci/install installs."""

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
from collections.abc import Iterator
from dataclasses import dataclass
from fnmatch import fnmatch
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent / "support/python"))
from support import LIBRARIES, ROOT, Site, cache, equal

# The previous release comes first.
RELEASES = {
    "0.16.0": "8c933098",
    "0.15.0": "eb2af701",
    "0.14.0": "fd691bf0",
    "0.13.0": "04009ba6",
    "0.12.0": "65af77db",
    "0.11.0": "40459572",
    "0.10.0": "2a2b32f3",
    "0.9.0": "e4e5c994",
    "0.8.0": "cb570006",
    "0.7.0": "c59304d7",
    "0.6.0": "3307851f",
    "0.5.0": "884339da",
    "0.4.0": "f3f2e052",
    "0.3.0": "94a00897",
}
PREVIOUS = next(iter(RELEASES))
# Up to 0.10.0, tests/system was called tests/surroundings.
DOCUMENTS = ("README.md", "docs/*.md", "libraries/python/README.md", "tests/surroundings/recipes.md", "tests/system/recipes.md")
# The files in tests/ that run a release's examples. Up to 0.14.0, they were scripts in tests/libraries.
EXAMPLES = ("examples/test_*.py", "libraries/example/*.py", "libraries/old*/*.py", "libraries/c/tcl.py")
# These files in tests/ run only for the previous release. Older ones mostly repeat them, and test private names that have since changed.
TESTS = (
    "libraries/c/test_bindings.py",
    "libraries/dotnet/test_calls.py",
    "libraries/dotnet/test_native.py",
    "libraries/java/test_cpp_servers.py",
    "python/test_*.py",
)
# Today's release tier repeats the tests of Python with other interpreters.
PYTEST = ("-m", "pytest", "-q", "--tb=short", "--show-capture=no", "-m", "not (gevent or eventlet or python39 or python314)")
NO_CASES = 5  # pytest's exit code if these modes are all that a file has.
CASE_SECONDS = 600

EXCLUDED = {
    "0.4.0/example/values": "it tests the private module messages",
}


def lacks_warnings(*names: str) -> tuple[str, str, str]:
    return "set(names_in_source())))", f"set(names_in_source()) - set({names})))", "it lists all warnings"


# These tests run with a change: their name, the old text, the new text, and the reason.
CHANGED = [
    (
        "0.16.0/python/package",
        '[*ROOT.glob("*.toml"), *ROOT.glob("LICENSE-*")]',
        '[path for name in ("*.toml", "LICENSE-*", "README.md") for path in (ROOT / "python").resolve().parent.glob(name)]',
        "its partial clone needs today's version and README, which the wheel now contains",
    ),
    ("0.16.0/python/warnings", *lacks_warnings("destructor-failed", "directory-left", "rolled-back", "upload-resent")),
]

# Messages that earlier tests expect word for word, and their wording today.
REWORDED = {
    '"the page has ended"': '"the Hit has ended"',
    '"the page has disconnected': '"the caller disconnected',
    'TypeError, "another page"': 'TypeError, "another Hit"',
    "another page's instance": "another Hit's instance",
    "the page has ended without Close": "the Hit has ended without Close",
    "has got only the text": "received only the text",
    "because it has raised": "because it raised",
}

# Private names that earlier tests use, and their names since 0.11.0.
RENAMED = {
    "._page": "._caller",
    '"_page"': '"_caller"',
    "seat import Seat": "membership import Membership as Seat",
    "._seat.": "._membership.",
    "folders.has_door": "folders.has_socket",
    "peers.DOOR": "peers.USER_SOCKET",
}


@dataclass
class Case:
    name: str
    tree: Path
    source: str
    test: Path | None = None  # Without it, `source` is a script of bash.
    prints: str = ""

    def content(self) -> tuple[str | bytes, ...]:
        """Cases with the same content run only once. It includes the examples and documents that the source names."""
        named = [self.tree / name for name in re.findall(r"\b(?:examples|docs|README)[\w./-]*", self.source)]
        files = sorted(file for path in named for file in (path, *path.rglob("*")) if file.is_file())
        return (self.source, self.prints, *(file.read_bytes() for file in files))

    def run(self) -> str:
        """Returns pytest's counts, which include the skipped cases."""
        with Site() as site:
            if self.test:
                del site.env["ZHIT_LOG"]
                site.env["PYTHONPATH"] = str(self.tree / "tests/libraries")
                if not self.test.name.startswith("test_"):
                    site.run(sys.executable, self.test, seconds=CASE_SECONDS)
                    return ""
                printed = site.run(sys.executable, *PYTEST, self.test, cwd=self.tree, code=None, seconds=CASE_SECONDS)
                assert site.processes[-1].returncode in (0, NO_CASES), printed
                return printed.splitlines()[-1].partition(" in ")[0]
            room = site.folder / "room"
            room.mkdir()
            for name in "examples", "examples.yaml", "libraries":
                (room / name).symlink_to(self.tree / name)
            printed = site.run("bash", "-c", self.source, env={"PYTHONPATH": str(ROOT / "python")}, cwd=room, seconds=CASE_SECONDS)
            equal(printed, self.prints)
            return ""

    def apply_changes(self) -> None:
        """Call this even if the case is not selected, because other tests may run its file."""
        source = self.source
        for pattern, old, new, _ in CHANGED:
            if self.test and fnmatch(self.name, pattern):
                assert old in source, f"cannot change {self.name}: it lacks {old!r}; correct CHANGED"
                source = source.replace(old, new)
                self.test.write_text(source, encoding="utf-8")


def unpack(commit: str, tree: Path) -> None:
    archive = subprocess.run(["git", "-C", ROOT, "archive", commit], stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        sys.exit(f"cannot read the commit {commit}: git does not have it; run: git fetch --unshallow")
    tree.mkdir()
    subprocess.run(["tar", "-xC", tree], input=archive.stdout, check=True)
    (tree / ".git").symlink_to(ROOT / ".git")  # A test reads the release before its own.


def reword(tree: Path) -> None:
    for file in *tree.glob("tests/**/*.py"), *tree.glob("tests/**/*.cs"):
        text = file.read_text(encoding="utf-8")
        for old, new in {**REWORDED, **RENAMED}.items():
            text = text.replace(old, new)
        file.write_text(text, encoding="utf-8")


def replace_libraries(tree: Path) -> None:
    for folder in ROOT / "python", LIBRARIES:
        shutil.rmtree(tree / folder.name)
        (tree / folder.name).symlink_to(folder)
    (tree / "tests/environment").unlink(missing_ok=True)  # It would install its own packages in the same folder.
    (tree / "tests/environment").symlink_to(ROOT / "tests/environment")


def blocks(document: Path) -> Iterator[tuple[str, str, str]]:
    """Yields each fenced block: the last heading before it, the words behind its fence, and its text."""
    heading = ""
    for found in re.finditer(r"^```(.*)\n((?s:.*?))^```$|^#.*", document.read_text(encoding="utf-8"), re.MULTILINE):
        if found[1] is None:
            heading = "_".join(re.findall(r"\w+", found[0].lower()))
        else:
            yield heading, found[1], found[2]


def scripts(tree: Path) -> Iterator[Case]:
    """A script is a block `sh`, and its output is the next block `text`."""
    preamble = next(text for _, kind, text in blocks(tree / "docs/shell.md") if kind == "sh preamble")
    for document in (path for pattern in DOCUMENTS for path in sorted(tree.glob(pattern))):
        found = list(blocks(document))
        for (heading, kind, script), (next_heading, next_kind, prints) in zip(found, found[1:]):
            if {"session", "continued"} & set(kind.split()):
                continue  # Their output has pids and times, which only tests/system can compare.
            if kind.split()[:1] == ["sh"] and (next_heading, next_kind) == (heading, "text"):
                yield Case(f"{tree.name}/manual/{document.stem}/{heading}", tree, preamble + script, prints=prints)


def tests(tree: Path) -> Iterator[Case]:
    patterns = (*EXAMPLES, *TESTS) if tree.name == PREVIOUS else EXAMPLES
    for test in (path for pattern in patterns for path in sorted((tree / "tests").glob(pattern))):
        yield Case(f"{tree.name}/{test.parent.name}/{test.stem.removeprefix('test_')}", tree, test.read_text(encoding="utf-8"), test)


def select(folder: Path, releases: str, names: list[str]) -> list[Case]:
    selected: dict[object, Case] = {}
    for release, commit in RELEASES.items():
        tree = folder / release
        unpack(commit, tree)
        reword(tree)
        cases = [*scripts(tree), *tests(tree)]
        replace_libraries(tree)
        for case in cases:
            case.apply_changes()
            if not names or any(name in case.name for name in names):
                selected.setdefault(case.content(), case)
    # Filter last, so that `older` omits the cases that `previous` has unchanged.
    return [case for case in selected.values() if releases in ("all", "previous" if case.tree.name == PREVIOUS else "older")]


def judge(case: Case, only_lists: bool) -> tuple[str, str]:
    """Returns the result, and a remark."""
    for pattern, reason in EXCLUDED.items():
        if fnmatch(case.name, pattern):
            return "excluded", reason
    changes = [f"changed, because {reason}" for pattern, _, _, reason in CHANGED if fnmatch(case.name, pattern)]
    if only_lists:
        return "listed", "; ".join(changes)
    began = time.monotonic()
    try:
        counts = case.run()
    except (AssertionError, subprocess.TimeoutExpired) as error:
        return "FAILED", str(error).strip()
    return "passed", "; ".join([f"{time.monotonic() - began:.0f} s", *filter(None, [counts]), *changes])


def use_packages_of_tests() -> None:
    """Starts this program again in the environment of the tests. Earlier releases look for it under the name `examples`."""
    made = subprocess.check_output([sys.executable, ROOT / "tests/environment"], text=True).strip()
    if not (examples := cache("") / "examples").exists():
        examples.unlink(missing_ok=True)
        examples.symlink_to(made)
    if sys.prefix != made:
        os.execv(f"{made}/bin/python", [f"{made}/bin/python", *sys.argv])
    os.environ["PATH"] = f"{made}/bin:{os.environ['PATH']}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the path of this checkout's zhit")
    parser.add_argument("names", nargs="*", default=[], help="run only cases whose name contains one of these, such as 0.6.0/manual")
    parser.add_argument("--releases", choices=("all", "previous", "older"), default="all", help="whose cases to run (default: all)")
    parser.add_argument("--list", action="store_true", help="print the cases, and run none")
    arguments = parser.parse_args()
    if not (program := shutil.which(arguments.program)):
        parser.error(f"cannot run {arguments.program}: not a program; name one, such as target/release/zhit")
    os.environ["ZHIT"] = os.path.abspath(program)
    os.environ["PATH"] += f":{cache('') / 'dotnet/bin'}:{cache('') / 'dotnet/lib/dotnet'}"
    use_packages_of_tests()
    os.environ["DOTNET_CLI_TELEMETRY_OPTOUT"] = "1"
    os.environ.pop("PYTHONOPTIMIZE", None)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # After `&` in a script, the tests would inherit that it is ignored.
    results = []
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)  # A test runs as other users.
        for case in select(Path(folder), arguments.releases, arguments.names):
            result, remark = judge(case, arguments.list)
            print(f"{result:8} {case.name}  {remark}".rstrip(), flush=True)
            results.append(result)
    if not results:
        parser.error("cannot select cases: none has such a name; see --list")
    print(", ".join(f"{results.count(result)} {result}" for result in sorted(set(results))))
    sys.exit("FAILED" in results)


if __name__ == "__main__":
    main()
