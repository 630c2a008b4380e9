"""Builds and installs the releases of releases.c, and calls them."""

from __future__ import annotations

import shutil
from pathlib import Path

import fixtures
from support import PATIENCE, Site

WAIT = ("--wait", f"{PATIENCE}s")


def program(release: int, *flags: str) -> Path:
    return fixtures.c(Path(__file__).with_name("releases.c"), f"-DRELEASE={release}", *flags)


def install(source: Path, target: Path) -> None:
    """Replaces the file with a new one, as `install` does."""
    target.parent.mkdir(parents=True, exist_ok=True)
    target.unlink(missing_ok=True)
    shutil.copy(source, target)


def call(site: Site, method: str, code: int | None = 0) -> str:
    return site.run("zhit", "client", "--pool", "p", *WAIT, "--call", method, code=code).strip()


def reload(site: Site, *flags: str, code: int = 0) -> str:
    return site.run("zhit", "reload", *WAIT, *flags, code=code)


def ping(site: Site) -> str:
    return site.run("zhit", "ping", code=None)
