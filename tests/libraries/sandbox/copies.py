"""A copy of a template cannot reach the memory and files of the template, or of another copy. Without its second sandbox, it can."""
# needs: cc landlock

import contextlib
import sys
from pathlib import Path

from common import Page
from support import Site, equal
from features.preload.twins import c_server, python_server


def probes(pool, *server):
    """The probes only open files of this test, and close them again."""
    allowed = [word for path in (site.folder / "code", sys.prefix, sys.base_prefix) for word in ("--allow-read", path)]
    site.worker("--pool", pool, "--preload", "--sandbox", *allowed, "--processes", "2", "--max-hits", "1", "--server", "--", *server)
    socket = site.listener("--pool", pool, "--wait", "60s", address=f"{pool}.sock")
    with contextlib.closing(Page(socket)) as page, contextlib.closing(Page(socket)) as neighbour:
        template, _, other = neighbour.ask(b"pids").decode().split()
        own, others = page.ask(b"tmp").decode(), neighbour.ask(b"tmp").decode()
        variables = dict(entry.partition("=")[::2] for entry in Path(f"/proc/{template}/environ").read_text().split("\0"))
        equal(len({own, others, variables["TMPDIR"]}), 3)
        equal(neighbour.ask(f"create {others}/upload".encode()), b"opened")
        equal(page.ask(f"create {own}/upload".encode()), b"opened")
        equal((page.ask(b"read"), neighbour.ask(b"read")), (b"4567", b"4567"))
        requests = (
            f"open /proc/{template}/mem",
            f"open /proc/{other}/mem",
            f"open /proc/{other}/root{others}/upload",
            f"open {others}/upload",
            f"create {others}/new",
            f"create {variables['TMPDIR']}/new",
        )
        return [page.ask(request.encode()).decode() for request in requests]


with Site() as site:
    equal(probes("c", *c_server(site)), ["denied"] * 6)
    equal(probes("c-open", *c_server(site, "-DNO_SECOND_SANDBOX")), ["opened"] * 6)
    equal(probes("python", *python_server(site)), ["denied"] * 6)
    equal(probes("python-open", *python_server(site), "no-second-sandbox"), ["opened"] * 6)
