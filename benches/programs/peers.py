"""Installs the libraries that keep exiftool alive without zhit."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

from rounds import CACHE

HERE = Path(__file__).resolve().parent
REQUIREMENTS, PACKAGE = HERE / "requirements.txt", HERE / "package.json"
PYTHON_FOLDER, NODE_FOLDER = CACHE / "benches-programs/python", CACHE / "benches-programs/node"
PYEXIFTOOL, VENDORED = "PyExifTool", "exiftool-vendored"


def _install(name: str, pins: Path, folder: Path, command: list[str]) -> bool:
    """Runs the command in a new folder with a copy of `pins`, unless that was done before. Returns whether the peer is installed."""
    installed = folder / "installed.txt"
    if installed.exists() and installed.read_bytes() == pins.read_bytes():
        return True
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    shutil.copy(pins, folder)
    try:
        subprocess.run(command, cwd=folder, stdout=sys.stderr, check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        print(f"cannot install {name}: {error}; the table omits it", file=sys.stderr)
        return False
    shutil.copy(pins, installed)
    return True


def install() -> dict[str, str]:
    """Returns the peers that could be installed, each with its version."""
    versions = {}
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--target", ".", "-r", REQUIREMENTS.name]
    if _install(PYEXIFTOOL, REQUIREMENTS, PYTHON_FOLDER, pip):
        versions[PYEXIFTOOL] = REQUIREMENTS.read_text().strip().partition("==")[2]
    # The optional packages contain other copies of exiftool.
    npm = ["npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", "--omit=optional"]
    if _install(VENDORED, PACKAGE, NODE_FOLDER, npm):
        shutil.copy(HERE / "vendored.mjs", NODE_FOLDER)
        pins = json.loads(PACKAGE.read_text())["dependencies"]
        versions[VENDORED] = f"{pins[VENDORED]} with batch-cluster {pins['batch-cluster']}"
    return versions
