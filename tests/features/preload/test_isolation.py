"""The C and Python libraries put each copy of a template into a second sandbox."""

import contextlib
import sys
from pathlib import Path

import pytest
from common import Page

from .twins import c_server, python_server

pytestmark = pytest.mark.needs("cc", "landlock")


def probes(site, *server):
    """The probes only open files of this test, and close them again."""
    allowed = [word for path in (site.folder / "code", sys.prefix, sys.base_prefix) for word in ("--allow-read", path)]
    site.worker("--preload", "--sandbox", *allowed, "--processes", "2", "--max-hits", "1", "--server", "--", *server)
    socket = site.listener("--wait", "60s")
    with contextlib.closing(Page(socket)) as page, contextlib.closing(Page(socket)) as neighbour:
        template, _, other = neighbour.ask(b"pids").decode().split()
        own, others = page.ask(b"tmp").decode(), neighbour.ask(b"tmp").decode()
        variables = dict(entry.partition("=")[::2] for entry in Path(f"/proc/{template}/environ").read_text().split("\0"))
        assert len({own, others, variables["TMPDIR"]}) == 3
        assert neighbour.ask(f"create {others}/upload".encode()) == b"opened"
        assert page.ask(f"create {own}/upload".encode()) == b"opened"
        assert (page.ask(b"read"), neighbour.ask(b"read")) == (b"4567", b"4567")
        requests = (
            f"open /proc/{template}/mem",
            f"open /proc/{other}/mem",
            f"open /proc/{other}/root{others}/upload",
            f"open {others}/upload",
            f"create {others}/new",
            f"create {variables['TMPDIR']}/new",
        )
        return [page.ask(request.encode()).decode() for request in requests]


@pytest.mark.parametrize("server", [c_server, python_server])
def test_a_copy_cannot_reach_the_memory_and_files_of_the_template_or_another_copy(site, server):
    assert probes(site, *server(site)) == ["denied"] * 6


def test_the_probes_succeed_in_c_without_the_second_sandbox(site):
    assert probes(site, *c_server(site, "-DNO_SECOND_SANDBOX")) == ["opened"] * 6


def test_the_probes_succeed_in_python_without_the_second_sandbox(site):
    assert probes(site, *python_server(site), "no-second-sandbox") == ["opened"] * 6
