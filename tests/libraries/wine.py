"""A site in which `wine` runs programs for Windows."""

import contextlib
import fcntl
from collections.abc import Iterator

from support import Site, cache


@contextlib.contextmanager
def wine_site() -> Iterator[Site]:
    """Creates wine's folder once. Without mscoree and mshtml, wine does not offer to download them."""
    with (cache("wine") / "lock").open("w") as lock, Site() as site:
        fcntl.flock(lock, fcntl.LOCK_EX)  # The end of a site also ends the wineserver of this folder.
        prefix = cache("wine") / "prefix"
        site.env.update(WINEPREFIX=str(prefix), WINEDEBUG="-all", WINEDLLOVERRIDES="mscoree,mshtml,winemenubuilder.exe=", DISPLAY="")
        if not (prefix / "ready").exists():
            site.run("wine", "wineboot", "--init", seconds=300)
            site.run("wineserver", "--wait")
            (prefix / "ready").touch()
        yield site
