"""Runs the tests of values and proxies with the oldest and the newest supported Python. .ci/run installs both."""

from __future__ import annotations

import subprocess
from pathlib import Path

from support import ROOT, cache

TESTS = ("values", "graphs", "attributes", "operations", "files", "strays")


def python(version: str) -> Path:
    return cache(f"python-{version}") / "bin" / f"python{version}"


def run_tests(version: str) -> None:
    for name in TESTS:
        subprocess.run([python(version), ROOT / f"tests/libraries/python/{name}.py"], check=True)
