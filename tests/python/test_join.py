"""libraries/join writes server.py from its parts."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

LIBRARIES = Path(__file__).resolve().parents[2] / "libraries"

IMPORTS = """
import os  # a comment (with a parenthesis

from .state import (  # a comment (with parentheses)
    Failed,
    thread,
)
"""
CODE = '''

def function():
    """The next line is text:
from here on, imports stay."""
    import ctypes
'''


@pytest.fixture
def libraries(tmp_path: Path) -> Path:
    """A copy of the script and the Python library."""
    copy = tmp_path / "libraries"
    shutil.copytree(LIBRARIES / "python", copy / "python")
    shutil.copy(LIBRARIES / "join", copy)
    return copy


def join(libraries: Path, *flags: str) -> tuple[int, str]:
    result = subprocess.run([libraries / "join", *flags, "python"], check=False, capture_output=True, text=True)
    return result.returncode, result.stderr


def test_the_server_is_current() -> None:
    assert join(LIBRARIES, "--check") == (0, "")


@pytest.mark.parametrize("edited", ["server.py", "source/hit.py"])
def test_an_edit_makes_the_server_stale(libraries: Path, edited: str) -> None:
    with (libraries / "python" / edited).open("a") as file:
        file.write("EDITED = True\n")
    advice = "libraries/python/server.py is stale: make your changes in libraries/python/source/, and run libraries/join\n"
    assert join(libraries, "--check") == (1, advice)


def test_a_part_loses_only_its_leading_imports(libraries: Path) -> None:
    (libraries / "python/source/example.py").write_text("# The header.\n" + IMPORTS + CODE)
    assert join(libraries) == (0, "")
    assert (libraries / "python/server.py").read_text().endswith("\n\n\n# The header.\n" + CODE)


def test_each_part_must_be_included(libraries: Path) -> None:
    (libraries / "python/source/forgotten.py").write_text("FORGOTTEN = True\n")
    code, error = join(libraries)
    assert code == 1
    assert "no file includes libraries/python/source/forgotten.py" in error
