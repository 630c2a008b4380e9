"""The peak memory that `zhit ping` reports for a preloaded pool."""

import re
import sys

from preloaded import Served
from support import Site, eventually

MODEL = 100 << 20
# Each new copy stays a descendant of the template for longer than the pause between two measurements.
CODE = f"import time; model = b'x' * {MODEL}; os.register_at_fork(after_in_child=lambda: time.sleep(0.3))"
DEBUGGER = f"#!{sys.executable}\nimport os; symbols = b'x' * {3 * MODEL}; print('debugger', os.getpid())"


def peak(site: Site) -> int:
    """Returns the peak from a heartbeat that is newer than this call."""
    site.run("zhit", "reload")
    return int(re.findall(r'"peak_memory":(\d+)', site.run("zhit", "ping", "--format", "json", code=None))[0])


def test_the_template_counts_once(site):
    served = Served(site, CODE, "--pool", "p", "--kill-memory", "1GiB")
    served("1")
    assert MODEL <= peak(site) < 2 * MODEL
    served.stop()


def test_the_debugger_that_writes_a_crash_report_does_not_count(site):
    site.write("bin/gdb", DEBUGGER).chmod(0o755)
    served = Served(site, "", "--pool", "p", "--kill-memory", "1GiB", "--slots", "2", "--grace", "200ms")
    served("1")
    with served.hit().socket as hung:
        request = b"print('hangs', flush=True) or signal.pause()"
        hung.sendall(b"E" + len(request).to_bytes(4, "big") + request)
        eventually("the request hangs", lambda: ": hangs" in served.log())
    reports = site.folder / "crashes"
    eventually("the debugger has run", lambda: any(re.search(r"debugger \d", one.read_text()) for one in reports.rglob("*.txt")))
    eventually("the hung server has ended", lambda: "was killed" in served.log() or "has ended" in served.log())
    assert peak(site) < MODEL
