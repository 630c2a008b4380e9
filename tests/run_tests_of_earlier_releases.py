#!/usr/bin/env python3
"""Runs what was written for earlier releases with this checkout's libraries: their examples, the scripts of their manuals, and their tests
of Python, C++, .NET and Java. It needs the history of git, root, and the programs that .ci/install installs."""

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

RELEASES = {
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
# Up to 0.10.0, tests/system was called tests/surroundings.
DOCUMENTS = ("README.md", "docs/*.md", "libraries/python/README.md", "tests/surroundings/recipes.md", "tests/system/recipes.md")
# Up to 0.14.0, these were scripts in tests/libraries. The first three run the examples.
SCRIPTS = ("example/*.py", "old*/*.py", "c/tcl.py", "c/bindings.py", "dotnet/calls.py", "dotnet/native.py", "java/native.py", "python/*.py")
# The pytest files in tests/. Those of Python exist since 0.6.0, and the others replace the scripts after 0.14.0.
PYTEST_FILES = (
    "examples/test_*.py",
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
    "0.9.0/python/cycles": "it tests that servers freeze their heap, which leaked memory; today's test compares them with 0.8.0",
    "0.[34].0/python/values": "it tests the private modules values, messages and session",
    "0.4.0/example/values": "it tests the private module messages",
    "0.4.0/python/frames": "it tests the private parser of frames",
    "0.4.0/python/life": "it tests the private module life",
}

COMPARES_IDENTITIES = "the refusal of == without a server broke programs of 0.4.0, and is a warning now"
RAISES_WITH_NOTE = 'sizes.call(Sizes.measure, b"a much longer upload")'
RAISES_WITHOUT_NOTE = f"try: {RAISES_WITH_NOTE}\n... except Exception as error: del error.__notes__; raise"


def lacks_arguments(*names: str) -> tuple[str, str, str]:
    return '{"self", "target"}', str({"self", "target", *names}), "it lists all arguments of Pool"


def lacks_warnings(*names: str) -> tuple[str, str, str]:
    return "set(names_in_source())))", f"set(names_in_source()) - set({names})))", "it lists all warnings"


# These tests run with a change: their name, the old text, the new text, and the reason.
CHANGED = [
    ("0.14.0/python/api", "*zhit._LATER}", '*zhit._LATER} - {"ProcessPoolExecutor"}', "it lists all names, and `import *` omits a new one"),
    ("0.?.0/python/warnings", *lacks_warnings("copied-struct", "fork-ignored")),
    ("0.1[0-4].0/python/warnings", *lacks_warnings("copied-struct", "fork-ignored")),
    ("0.15.0/python/warnings", *lacks_warnings("fork-ignored")),
    ("0.15.0/python/failed_copies", 'sandbox=True)")[2], [True])', 'sandbox=True)")[2], [])', "the note would expose a script's secrets"),
    ("0.10.0/python/cycles", "MANY_ROWS, 3,", "MANY_ROWS, 0,", "an instance that leaves nothing behind no longer causes a collection"),
    (
        "0.8.0/python/manual",
        '"\\n".join(examples)',
        f'"\\n".join(examples).replace({RAISES_WITH_NOTE!r}, {RAISES_WITHOUT_NOTE!r})',
        "the doctest of Debian's Python 3.11.2 mistakes an exception's note for its message",
    ),
    ("0.7.0/python/arguments", *lacks_arguments("preload", "min_processes", "shrink_after", "max_waiting", "output_in_errors")),
    ("0.[89].0/python/arguments", *lacks_arguments("max_waiting", "output_in_errors")),
    ("0.1[0-3].0/python/arguments", *lacks_arguments("max_waiting", "output_in_errors")),
    ("0.1[45].0/python/arguments", *lacks_arguments("output_in_errors")),
    (
        "0.7.0/python/sandbox_lies",
        '(guards, "DECODE_SECONDS", -1)\n    with raises(ValueError, "DECODE_SECONDS")',
        '(guards, "LEAST_SECONDS", -100)\n    with raises(ValueError, "CPU time")',
        "a private limit has another name",
    ),
    (
        "0.7.0/python/sandbox_lies",
        "(*answers.results, *answers.failed)], list(pids))",
        "(*answers.failed, *answers.results)], list(pids))",
        "a forged answer now fails the liar, and not the server that it names",
    ),
    ("0.[67].0/python/executor_scripts", "service._REWORDED", "()", "it tests a private list, and the keeper no longer rewords texts"),
    ("0.5.0/c/bindings", ": the record Word", ": parameter word: the record Word", "the refusal of a wrong binding names its parameter"),
    (
        "0.5.0/python/operations",
        "        elif other is None and source.endswith(",
        (
            '        elif got != expected and source.endswith(("a == b", "a != b", "b == a", "b != a")) and kind != "pickle":\n'
            '            assert other is None or "compare identities" in printed.getvalue(), where\n'
            '            equal(got, state("!=" in source))\n'
            "        elif other is None and source.endswith("
        ),
        COMPARES_IDENTITIES,
    ),
    ("0.5.0/python/attributes", 'with raises(zhit.Lost, "the Hit has ended"):\n    assert full !=', "assert full !=", COMPARES_IDENTITIES),
    ("0.[345].0/python/hints", '(LIBRARIES / "python/check").read_text()', '"mypy==2.5.0"', "the pin of mypy has moved"),
    ("0.[34].0/python/classes", "zhit.errors import read_failure", "zhit._wire.failures import read_failure", "a private name has moved"),
    ("0.4.0/python/trust", "_place._launcher.", "_place.", "a private name has moved"),
    ("0.[34].0/python/classes", '"setup": lambda self:', '"setup": lambda cls:', "an ordinary method `setup` is no longer refused"),
    ("0.3.0/python/package", '"--no-index",', '"--no-index", "--no-deps",', "the wheel depends on cloudpickle since 0.4.0"),
    ("0.3.0/python/pool_start", "assert advice in site.run(", "continue  # ", "classes that servers cannot import work since 0.4.0"),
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
    found = [path for pattern in SCRIPTS for path in sorted((tree / "tests/libraries").glob(pattern))]
    found += [path for pattern in PYTEST_FILES for path in sorted((tree / "tests").glob(pattern))]
    for test in found:
        yield Case(f"{tree.name}/{test.parent.name}/{test.stem.removeprefix('test_')}", tree, test.read_text(encoding="utf-8"), test)


def select(folder: Path, names: list[str]) -> list[Case]:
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
    return list(selected.values())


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
        for case in select(Path(folder), arguments.names):
            result, remark = judge(case, arguments.list)
            print(f"{result:8} {case.name}  {remark}".rstrip(), flush=True)
            results.append(result)
    if not results:
        parser.error("cannot select cases: none has such a name; see --list")
    print(", ".join(f"{results.count(result)} {result}" for result in sorted(set(results))))
    sys.exit("FAILED" in results)


if __name__ == "__main__":
    main()
