"""A site that can run Windows programs with `wine`."""

import contextlib
import fcntl
from collections.abc import Iterator

from support import Site, cache


@contextlib.contextmanager
def wine_site() -> Iterator[Site]:
    """Creates the Wine prefix on first use. Disabling mscoree and mshtml stops Wine from offering to download them."""
    with (cache("wine") / "lock").open("w") as lock, Site() as site:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Closing a site kills the prefix's wineserver, so sites must take turns.
        prefix = cache("wine") / "prefix"
        site.env.update(WINEPREFIX=str(prefix), WINEDEBUG="-all", WINEDLLOVERRIDES="mscoree,mshtml,winemenubuilder.exe=", DISPLAY="")
        if not (prefix / "ready").exists():
            site.run("wine", "wineboot", "--init", seconds=300)
            site.run("wineserver", "--wait")
            (prefix / "ready").touch()
        yield site
