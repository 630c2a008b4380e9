"""`zhit ping` shows a hash of the code that each server runs."""

from __future__ import annotations

import json
import zlib

import pytest
from common import class_worker
from support import Site, eventually

from .native import call, install, ping, program, reload

SHOP = """
class Shop:
    def release(self): return {}
"""


def builds(site: Site) -> dict[str, str | None]:
    """The build of each pool's serving process."""
    workers = json.loads(site.run("zhit", "ping", "--format", "json", code=None).splitlines()[0])["workers"]
    return {worker["pool"]: one["build"] for worker in workers for one in worker["processes"] if one["state"] == "serving"}


@pytest.mark.needs("cc")
def test_a_native_build_is_the_content_that_the_process_runs(site):
    install(program(1), site.folder / "server")
    install(program(1), site.folder / "copy")
    site.worker("--pool", "wrapped", "--server", "--", "sh", "-c", "./copy; exit")
    site.worker("--pool", "p", "--server", "--", "./server")
    site.worker("--pool", "copy", "--server", "--", "sh", "-c", "exec ./copy")
    install(program(2), site.folder / "server")
    first = eventually("the copy has a build", lambda: builds(site).get("copy"))
    eventually("equal content has the same build", lambda: builds(site) == {"p": first, "copy": first, "wrapped": None})
    assert ping(site).count(first) == 2
    reload(site)
    eventually("the new release has another build", lambda: call(site, "release") == "2" and builds(site).get("p") not in (first, None))


@pytest.mark.parametrize("flags", [(), ("--preload", "--max-hits", "1")], ids=["plain", "preload"])
def test_a_python_build_is_the_module_that_was_loaded(site, flags):
    site.write("shop.py", SHOP.format(1))
    class_worker(site, "shop:Shop", "--pool", "p", "--processes", "1", *flags)
    site.write("shop.py", SHOP.format(22))
    assert call(site, "release") == "1"
    expected = f"{zlib.crc32(SHOP.format(1).encode()):08x}"
    eventually("ping shows the old module", lambda: builds(site) == {"p": expected})


def test_a_module_that_changed_while_it_was_loading_has_no_build(site):
    site.write("shop.py", SHOP.format(1) + "open(__file__, 'a').write('# edited')")
    class_worker(site, "shop:Shop", "--pool", "p")
    eventually("the server is listed", lambda: builds(site))
    assert builds(site) == {"p": None}
    assert "BUILD" not in ping(site)
