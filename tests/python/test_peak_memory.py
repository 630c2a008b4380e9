"""`zhit ping` shows the peak of a pool with `--kill-memory`. The sizes grow, because it shows only the largest one."""

import json
import sys

import pytest
import zhit
from support import equal, eventually

MIB = 1 << 20
BASE = 40 * MIB  # More than an interpreter needs.

PEAKS = """
import mmap, os, subprocess, sys

POPULATE = 0x8000  # Python 3.9 lacks mmap.MAP_POPULATE.

def touch(mebibytes):
    mmap.mmap(-1, mebibytes << 20, mmap.MAP_PRIVATE | POPULATE).close()

def touch_and_exit(mebibytes):
    block = mmap.mmap(-1, mebibytes << 20, mmap.MAP_PRIVATE | POPULATE)
    os._exit(0)

def touch_in_child(mebibytes):
    subprocess.run([sys.executable, "-c", f"import peaks; peaks.touch_and_exit({mebibytes})"], check=True)

def keep_children(mebibytes):
    code = f"import peaks, signal; peaks.touch({mebibytes}); signal.pause()"
    for _ in range(2):
        subprocess.Popen([sys.executable, "-c", code])
"""


def peak(site):
    workers = json.loads(site.run("zhit", "ping", "--format=json").splitlines()[0])["workers"]
    return workers[0]["peak_memory"]


def check_peak(site, mebibytes, processes=1):
    shown = eventually(f"the peak is {mebibytes} MiB", lambda: (size := peak(site) or 0) >= mebibytes * MIB and size)
    print(f"{mebibytes} MiB are shown as {shown / MIB:.1f} MiB")
    assert shown < mebibytes * MIB + processes * BASE, shown / MIB


def wait_for_successor(executor):
    """`zhit ping` reports a slow start as trouble."""
    executor.submit(abs, 0).result()


def test_a_peak_counts_although_it_is_short_or_its_process_has_ended(here):
    here.write("peaks.py", PEAKS)
    import peaks

    with zhit.Executor(1, kill_memory="100GiB") as executor:  # With so much room, zhit measures only four times a second.
        executor.submit(peaks.touch, 50).result()
        check_peak(here, 50)
        with pytest.raises(zhit.Lost):
            executor.submit(peaks.touch_and_exit, 100).result()
        wait_for_successor(executor)
        check_peak(here, 100)
        executor.submit(peaks.touch_in_child, 150).result()
        executor.submit(zhit.retire).result()
        wait_for_successor(executor)
        check_peak(here, 150, processes=2)
        executor.submit(peaks.keep_children, 125).result()
        check_peak(here, 250, processes=3)
        assert "STATE  PEAK MEMORY" in here.run("zhit", "ping")


@pytest.mark.parametrize("flags", [[], ["--kill-memory=100GiB"]])
def test_an_ordinary_program_has_a_peak_only_with_a_limit(site, flags):
    site.write("peaks.py", PEAKS)
    site.worker(*flags, "--", sys.executable, "-c", "import peaks; peaks.touch_and_exit(60)")
    site.run("zhit", "client", "x")
    if flags:
        check_peak(site, 60)
    else:
        eventually(
            "the request has counted",
            lambda: '\nzhit_hits_total{pool="default",worker="w1"} 1' in site.run("zhit", "ping", "--format=prometheus"),
        )
        equal((peak(site), "PEAK" in site.run("zhit", "ping")), (None, False))
