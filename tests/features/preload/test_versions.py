"""Each version of the code has its own template, which ends after its last copy."""

import os
import signal

import pytest
from preloaded import Served, runs
from support import eventually

# Only one template at a time gets this lock. Its copies open the file again, so they do not hold the lock.
LOCK = "import fcntl; lock = open('lock'); fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)\n"


def test_an_old_template_ends_after_its_last_copy(site):
    served = Served(site, "VERSION = 1", "--processes", "2")
    old = served.hit()
    template = old("TEMPLATE")
    served.edit("VERSION = 2")
    served.reload()
    eventually("the new version serves", lambda: served("VERSION") == 2)
    assert (old("VERSION"), runs(template)) == (1, True)
    old.socket.close()
    eventually("the old template has ended", lambda: served("1") and not runs(template))
    served.stop()


def test_a_version_that_fails_to_load_leaves_the_old_one_in_use(site):
    served = Served(site, "VERSION = 2", "--processes", "2")
    eventually("the pool serves", lambda: served("VERSION") == 2)
    served.edit("raise ValueError('broken')")
    served.reload()
    eventually("the new version has failed", lambda: "the old server stays in use" in served.log())
    assert served("VERSION") == 2
    served.stop()


def test_an_old_template_that_dies_after_a_refused_reload_is_not_replaced(site):
    """A new template would load the new files."""
    served = Served(site, "VERSION = 1", "--processes", "1", "--max-hits", "1", "--pool", "p")
    template = served("TEMPLATE")
    served.edit("raise ValueError('broken')")
    assert "the old server stays in use" in site.run("zhit", "reload", code=3)
    os.kill(template, signal.SIGKILL)
    eventually("the loss is logged", lambda: "no more servers of its version can start" in served.log())
    eventually("ping no longer promises the old server", lambda: "stays in use" not in site.run("zhit", "ping", code=3))
    served.edit("VERSION = 2")
    eventually("a retry succeeds", lambda: served("VERSION") == 2)
    served.stop()


def test_watch_loads_a_new_template(site):
    served = Served(site, "VERSION = 1", "--watch", "code")
    assert served("VERSION") == 1
    served.edit("VERSION = 22")
    assert served("VERSION") == 22
    served.stop()


@pytest.mark.parametrize("processes", ["1", "2"])
def test_stop_first_ends_the_old_template_before_the_new_one_loads(site, processes):
    site.write("lock", "")
    served = Served(site, LOCK + "VERSION = 1", "--stop-first", "--processes", processes)
    assert served("VERSION") == 1
    served.edit(LOCK + "VERSION = 2")
    served.reload()
    eventually("the new version serves", lambda: served("VERSION") == 2)
    served.stop()
    assert "BlockingIOError" not in served.log()
