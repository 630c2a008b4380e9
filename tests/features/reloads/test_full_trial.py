"""A trial that keeps a slot empty passes early, unless the pool has --full-trial."""

import time

from preloaded import Served
from support import PATIENCE, eventually

FLAGS = ("--pool", "p", "--processes", "2", "--slots", "4", "--stop-first", "--full-trial")
TRIAL_SECONDS = 5


def test_a_full_trial_keeps_a_slot_empty_for_its_whole_length(site):
    served = Served(site, "VERSION = 1", *FLAGS, is_preloaded=False)
    eventually("both servers run", lambda: "ready on" in served.log())
    served.edit("VERSION = 2")
    assert "on trial" in site.run("zhit", "reload", "--wait", f"{PATIENCE}s")
    began = time.monotonic()
    # One Hit tries the new server, and two fill the old one. That leaves the new server's second slot empty.
    hits = [served.hit() for _ in range(3)]
    assert sorted(hit("VERSION") for hit in hits) == [1, 1, 2]
    # The fourth Hit gets that slot only after the trial. A busy machine can only lengthen this wait.
    assert served("VERSION") == 2
    waited = time.monotonic() - began
    assert waited >= TRIAL_SECONDS, f"the trial passed after {waited:.1f} s"
    for hit in hits:
        hit.socket.close()
    served.stop()
