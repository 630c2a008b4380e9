"""The build, machine and options of a run. All sections of a page share them, because other figures would not be comparable."""

from __future__ import annotations

import hashlib
import os
import platform
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from rounds import ROW_SECONDS, Plan

ROOT = Path(__file__).resolve().parent.parent
# The sources of the program and the libraries. A commit that changes only other files, such as the results, is the same build.
PRODUCT = ("Cargo.toml", "Cargo.lock", "codegen", "core", "libraries", "libzmq", "python", "src", ":!*.md")
DIGEST_DIGITS = 12
QUICK = "--quick"


@dataclass(frozen=True)
class Conditions:
    release: str  # zhit's version, and the last commit that changed the product.
    digest: str  # Of the program and of the uncommitted changes, which `release` doesn't identify.
    machine: str
    options: str  # The options of run.py that change the rounds.

    def __str__(self) -> str:
        return f"{self.release}, build {self.digest}, on {self.machine}" + (f", with `{self.options}`" if self.options else "")


def output_of(*words: str) -> bytes:
    return subprocess.run(words, cwd=ROOT, stdout=subprocess.PIPE, check=False).stdout


def release_of(program: str, has_changes: bool) -> str:
    """Between releases, the program still reports the number of the last one."""
    number = output_of(program, "--version").decode().strip()
    if "\n## Unreleased" in (ROOT / "CHANGELOG.md").read_text():
        number += " with unreleased changes"
    commit = output_of("git", "log", "-1", "--format=%h", "--", *PRODUCT).decode().strip() or "unknown commit"
    return f"{number} ({commit}{' with changes' if has_changes else ''})"


def machine() -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    cores, linux = len(os.sched_getaffinity(0)), platform.release().split("-")[0]
    return f"{model[1] if model else platform.machine()}, {cores} cores, {memory:.0f} GiB, Linux {linux}"


def options_of(plan: Plan) -> str:
    if plan.rounds == 1:
        return QUICK
    options = [f"--row-seconds {plan.row_seconds}"] if plan.row_seconds != ROW_SECONDS else []
    return " ".join([*options, f"--turn-scale {plan.scale}"] if plan.scale != 1 else options)


def of(plan: Plan) -> Conditions:
    changes = output_of("git", "diff", "HEAD", "--", *PRODUCT)
    digest = hashlib.sha256(Path(plan.program).read_bytes() + changes).hexdigest()[:DIGEST_DIGITS]
    return Conditions(release_of(plan.program, bool(changes)), digest, machine(), options_of(plan))
