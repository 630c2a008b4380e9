"""The replay of the previous release accepts an exception only with its upgrade step, and only for the text that it names."""

import os
import runpy
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from support import ROOT, previous_release, raises

SCRIPT = ROOT / "tests/replay_previous_release.py"
CHANGELOG = "# Changelog\n\n## Unreleased\n\n- Add `--batch 1`, or\n  `--batch 100%`.\n\n## 1.2.3 (2027-01-04)\n\n- Recompile.\n"


@pytest.fixture(scope="module")
def replay() -> dict[str, Any]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "path", list(sys.path))
        patch.setattr(sys, "dont_write_bytecode", True)
        return runpy.run_path(str(SCRIPT))


@pytest.mark.needs("git")
def test_every_step_is_in_the_changelog_and_every_edit_fits() -> None:
    if subprocess.run(["git", "-C", ROOT, "cat-file", "-e", previous_release()[1]], check=False).returncode:
        pytest.skip("needs the history of git")
    listed = subprocess.check_output([sys.executable, SCRIPT, os.environ["ZHIT"], "--list"], text=True)
    assert "listed   docs/shell.md#" in listed and "listed   tests/examples/" in listed, listed


@pytest.mark.parametrize("step", ["Add `--batch 2`", "Recompile.", " "], ids=["misquoted", "of the previous release", "empty"])
def test_a_step_must_quote_the_changes_since_the_previous_release(replay: dict[str, Any], step: str) -> None:
    replay["check_quotes"](["Add `--batch 1`, or `--batch 100%`"], CHANGELOG, "1.2.3")
    with raises(replay["Refusal"], "CHANGELOG.md lacks it above 1.2.3"):
        replay["check_quotes"]([step], CHANGELOG, "1.2.3")


def test_an_edit_changes_only_as_many_places_as_it_expects(replay: dict[str, Any], tmp_path: Path) -> None:
    (page := tmp_path / "page.md").write_text("old old")
    for file, old, found in ("page.md", "old", 2), ("page.md", "other", 0), ("missing.md", "old", 0):
        with raises(replay["Refusal"], f"{found} times, not 1"):
            replay["apply"](replay["Edit"](file, old, "new"), tmp_path)
    replay["apply"](replay["Edit"]("page.md", "old", "new", times=2), tmp_path)
    assert page.read_text() == "new new"
