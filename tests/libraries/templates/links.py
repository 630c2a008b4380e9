"""The sandbox of a copy uses the paths that its template resolved, so a link can move before the reload."""
# needs: landlock

import signal

from preloaded import SANDBOX, Served
from support import Site, equal, eventually

with Site() as site:
    old = site.write("one/prices", "one")
    site.write("two/prices", "two")
    current = site.folder / "current"
    current.symlink_to("one")
    served = Served(site, "", *SANDBOX, "--allow-read", "current", "--processes", "1", "--max-hits", "1")
    read = "open('current/prices').read()"
    equal(served(read), "one")
    current.unlink()
    current.symlink_to("two")
    for _ in range(3):
        equal(served(f"{read}, open('{old}').read()"), ("one", "one"))
    served.process.send_signal(signal.SIGHUP)
    eventually("the new release serves", lambda: served(read) == "two")
    served.stop()

    # If the sandbox allows both targets anyway, even a running copy follows the link.
    for day in ("monday", "tuesday"):
        site.write(f"days/{day}", day)
    today = site.folder / "today"
    today.symlink_to("days/monday")
    served = Served(site, "", *SANDBOX, "--allow-read", "days", "--allow-read", "today", "--processes", "1")
    equal(served("open('today').read()"), "monday")
    today.unlink()
    today.symlink_to("days/tuesday")
    equal(served("open('today').read()"), "tuesday")
    served.stop()

    # Every sandbox may read the system's paths, so the same holds for them.
    today.unlink()
    today.symlink_to("/proc/sys/kernel/osrelease")
    served = Served(site, "", *SANDBOX, "--allow-read", "today", "--processes", "1")
    equal(served("open('today').read().strip()"), today.read_text().strip())
    today.unlink()
    today.symlink_to("/proc/sys/kernel/ostype")
    equal(served("open('today').read().strip()"), "Linux")
    served.stop()

    # If only the new target is allowed anyway, the next copy follows the link.
    today.unlink()
    today.symlink_to("days/monday")
    served = Served(site, "", *SANDBOX, "--allow-read", "today", "--processes", "1", "--max-hits", "1")
    equal(served("open('today').read()"), "monday")
    today.unlink()
    today.symlink_to("/proc/sys/kernel/ostype")
    eventually("a copy follows the link", lambda: served("open('today').read().strip()") == "Linux")
    served.stop()
