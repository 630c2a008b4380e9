"""A sandbox's rules belong to inodes, so a process that has lost an allowed file must not serve another Hit."""

from __future__ import annotations

import sys

import pytest
from preloaded import SANDBOX, Served
from support import ROOT, Site, eventually

pytestmark = pytest.mark.needs("landlock")

READ = "open('prices').read()"
SHELL = ("--request-end", "echo {mark}", "--", "sh")
PRICES = """
class Prices:
    def read(self, path):
        return open(path).read()

    @classmethod
    def refresh(cls, path):
        return open(path).read()
"""
CALLER = """
import os, pathlib, zhit
from shop import Prices

def replace(text):
    pathlib.Path("new").write_text(text)
    os.rename("new", path)

path = os.path.abspath("prices")
replace("1")
with zhit.Pool(Prices, processes=1, sandbox=zhit.Sandbox(read=[path])) as pool:
    pool.start()
    replace("2")
    print(*pool.ask_all(Prices.refresh, path).results.values())
    replace("3")
    print(pool.call(Prices.read, path))
"""


def replace(site: Site, name: str, text: str) -> None:
    site.write("new", text).rename(site.folder / name)


def point(site: Site, name: str, target: str) -> None:
    (site.folder / "new").symlink_to(target)
    (site.folder / "new").rename(site.folder / name)


def ask(site: Site, request: str) -> str:
    return site.run("zhit", "client", "--wait", "60s", request).strip()


def advice(site: Site) -> str:
    eventually("ping reports the path", lambda: "was replaced" in site.run("zhit", "ping", code=None))
    return " ".join(site.run("zhit", "ping", code=3).split())


@pytest.mark.parametrize("flags", [("--processes", "2"), ("--processes", "1", "--max-hits", "1")], ids=["lasting", "one Hit"])
def test_a_server_retires_before_its_next_hit(site, flags):
    site.write("prices", "1")
    served = Served(site, "", *SANDBOX, "--allow-read", "prices", *flags, is_preloaded=False)
    assert served(READ) == "1"
    replace(site, "prices", "2")
    assert served(READ) == "2"
    site.write("third", "3")
    point(site, "prices", "third")
    assert [served(READ) for _ in range(2)] == ["3", "3"]
    assert "prices was replaced" in served.log()
    served.stop()


def test_a_python_pool_gets_the_new_file_in_calls_and_broadcasts(site):
    site.write("shop.py", PRICES)
    site.env["PYTHONPATH"] = str(ROOT / "python")
    assert site.run(sys.executable, site.write("caller.py", CALLER)).split() == ["2", "3"]


@pytest.mark.parametrize("flags", [("--reset", ""), ("--warm", "1")], ids=["reused", "warm"])
def test_a_program_that_waits_for_hits_is_replaced(site, flags):
    site.write("prices", "1\n")
    site.worker("--slots", "1", "--sandbox", "--allow-read", "prices", *flags, *SHELL)
    for price in "123":
        replace(site, "prices", f"{price}\n")
        assert ask(site, "cat prices") == price


def test_a_template_needs_a_reload(site):
    site.write("prices", "1")
    served = Served(site, "", *SANDBOX, "--allow-read", "prices", "--pool", "p", "--processes", "1")
    assert served(READ) == "1"
    replace(site, "prices", "2")
    assert "/prices was replaced, and the sandbox cannot read the new one; run zhit reload" in advice(site)
    assert "/prices was replaced" in served.log()
    served.reload()
    eventually("the new template serves", lambda: served("__import__('os').popen('cat prices').read()") == "2")
    eventually("ping is content", lambda: "was replaced" not in site.run("zhit", "ping", code=None))
    served.stop()


def test_a_reused_program_keeps_its_release_until_another_one_has_started(site):
    for release, init in [("1", "true"), ("2", "exit"), ("3", "true")]:
        site.write(f"{release}/app/init", init)
        site.write(f"{release}/app/name", f"{release}\n")
    point(site, "current", "1")
    current = site.folder / "current"
    flags = ("--slots", "1", "--sandbox", "--allow-read", "app", "--reset", "", "--init", ". app/init")
    site.worker(*flags, *SHELL, cwd=current, env={"PWD": str(current)})
    assert ask(site, "cat app/name") == "1"
    for release, code, serving in [("2", 3, "1"), ("3", 0, "3")]:
        point(site, "current", release)
        assert ask(site, "cat app/name") == "1"
        site.run("zhit", "reload", code=code)
        assert ask(site, "cat app/name") == serving
    (current / "app").rename(current / "old")
    (site.folder / "1/app").rename(current / "app")
    assert "/3/app was replaced" in advice(site)
