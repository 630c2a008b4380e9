"""Each version of the code has its own template, which ends after its last copy."""

import os
import signal

from preloaded import Served, runs
from support import Site, equal, eventually

# Only one template at a time gets this lock. Its copies open the file again, so they do not hold the lock.
LOCK = "import fcntl; lock = open('lock'); fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)\n"

with Site() as site:
    served = Served(site, "VERSION = 1", "--processes", "2")
    old = served.hit()
    template = old("TEMPLATE")
    served.edit("VERSION = 2")
    served.process.send_signal(signal.SIGHUP)
    eventually("the new version serves", lambda: served("VERSION") == 2)
    equal((old("VERSION"), runs(template)), (1, True))
    old.socket.close()
    eventually("the old template has ended", lambda: served("1") and not runs(template))

    served.edit("raise ValueError('broken')")
    served.process.send_signal(signal.SIGHUP)
    eventually("the new version has failed", lambda: "the old server stays in use" in served.log())
    equal(served("VERSION"), 2)
    served.stop()

    # A template that starts after the reload would load the new files, so the old one is never replaced.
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

    served = Served(site, "VERSION = 1", "--watch", "code")
    equal(served("VERSION"), 1)
    served.edit("VERSION = 22")
    equal(served("VERSION"), 22)
    served.stop()

    site.write("lock", "")
    for processes in "1", "2":
        served = Served(site, LOCK + "VERSION = 1", "--stop-first", "--processes", processes)
        equal(served("VERSION"), 1)
        served.edit(LOCK + "VERSION = 2")
        served.process.send_signal(signal.SIGHUP)
        eventually("the new version serves", lambda served=served: served("VERSION") == 2)
        served.stop()
        assert "BlockingIOError" not in served.log()
