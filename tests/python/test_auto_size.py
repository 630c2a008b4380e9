"""The size "auto" counts the cores that the zhit binary counts."""

import contextlib
import os
import re
import sys
from pathlib import Path

import pytest
import zhit
from pools import host
from support import equal, eventually, raises
from zhit._caller import cores, serve_flags

PERIOD = 100_000  # The kernel's default period of a CPU quota, in microseconds.
CORES = 8  # The affinity in the cases with simulated cgroups.

V2 = {"proc/self/cgroup": "0::/pod/app\n"}
V1 = {
    "proc/self/cgroup": "3:cpuset:/other\n2:cpu,cpuacct:/docker/app\n0::/\n",
    "proc/self/mountinfo": "37 36 0:33 /docker/app /sys/fs/cgroup/cpu,cpuacct rw master:5 - cgroup cgroup rw,cpu,cpuacct\n",
    "sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us": "100000\n",
}


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        pytest.param({}, CORES, id="no cgroups"),
        pytest.param({**V2, "sys/fs/cgroup/pod/app/cpu.max": "max 100000\n"}, CORES, id="no quota"),
        pytest.param({**V2, "sys/fs/cgroup/pod/app/cpu.max": "290000 100000\n"}, 2, id="rounded down"),
        pytest.param({**V2, "sys/fs/cgroup/pod/app/cpu.max": "50000 100000\n"}, 1, id="at least one"),
        pytest.param({**V2, "sys/fs/cgroup/pod/app/cpu.max": "2000000 100000\n"}, CORES, id="above the affinity"),
        pytest.param({**V2, "sys/fs/cgroup/pod/app/cpu.max": "5 1\n", "sys/fs/cgroup/pod/cpu.max": "3 1\n"}, 3, id="an ancestor's"),
        pytest.param({**V1, "sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us": "350000\n"}, 3, id="v1 in a container"),
        pytest.param({**V1, "sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us": "-1\n"}, CORES, id="v1 without a quota"),
    ],
)
def test_a_quota_limits_the_count(site, monkeypatch, files, expected):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(CORES))
    for name, text in files.items():
        site.write(f"root/{name}", text)
    equal(cores.available(site.folder / "root"), expected)


def counts_under(site, *wrapper):
    """Returns the counts of the binary and of Python."""
    site.start(*wrapper, "zhit", "worker", "--slots", "auto", "--builtin", "whoami", log="worker", env={"ZHIT_LOG": "info"})
    logged = eventually("the worker logs its size", lambda: re.search(r"auto is (\d+)", site.log("worker")))
    return int(logged[1]), int(site.run(*wrapper, sys.executable, "-c", "import zhit; print(zhit.Executor('auto')._max_workers)"))


def test_python_counts_what_the_binary_counts(site):
    of_binary, of_python = counts_under(site)
    equal(of_python, of_binary)


@pytest.mark.needs("taskset")
def test_both_respect_the_affinity(site):
    equal(counts_under(site, "taskset", "-c", str(min(os.sched_getaffinity(0)))), (1, 1))


@pytest.fixture
def limited_cgroup():
    """A cgroup with a quota of 1.9 cores. Request it before `site`, whose processes must end first."""
    quota, is_v1 = PERIOD * 19 // 10, os.path.isdir("/sys/fs/cgroup/cpu")
    folder = Path("/sys/fs/cgroup/cpu" if is_v1 else "/sys/fs/cgroup", f"zhit-test-{os.getpid()}")
    with contextlib.ExitStack() as stack:
        try:
            folder.mkdir()
            stack.callback(folder.rmdir)
            stack.callback(eventually, "the cgroup is empty", lambda: not (folder / "cgroup.procs").read_text())
            (folder / ("cpu.cfs_quota_us" if is_v1 else "cpu.max")).write_text(str(quota))
        except OSError:
            pytest.skip("needs cgroups")
        yield folder


def test_both_round_a_real_quota_down(limited_cgroup, site):
    equal(counts_under(site, "sh", "-c", 'echo $$ >"$0" && exec "$@"', limited_cgroup / "cgroup.procs"), (1, 1))


@pytest.mark.modes("program", "children")
def test_a_pool_starts_one_server_per_core(here, monkeypatch):
    monkeypatch.setattr(cores, "available", lambda: 3)
    with zhit.Pool("probe:Probe", processes="auto") as pool:
        equal(len(pool.ask_all("ask", "1").results), 3)


def test_a_server_gets_one_slot_per_core(here, monkeypatch):
    monkeypatch.setattr(cores, "available", lambda: 3)
    with zhit.Pool("probe:Probe", slots="auto") as pool, pool.open() as first, pool.open() as second, pool.open() as third:
        places = [each.run("os.getpid(), threading.get_ident()") for each in (first, second, third)]
    equal([len(set(column)) for column in zip(*places)], [1, 3])


@pytest.mark.parametrize(
    ("given", "expected"), [(("auto", None, 9), (3, None, 3)), ((None, "auto", 9), (None, 3, 1)), ((2, 4, 9), (2, 4, 9))]
)
def test_only_auto_caps_the_minimum(monkeypatch, given, expected):
    monkeypatch.setattr(cores, "available", lambda: 3)
    equal(serve_flags.sizes(*given), expected)


def test_auto_caps_the_minimum_of_an_executor(here, monkeypatch):
    monkeypatch.setattr(cores, "available", lambda: 1)
    with zhit.Executor("auto", min_processes=9) as executor:
        equal(executor.submit(abs, -1).result(), 1)


@pytest.mark.parametrize(
    ("arguments", "kind", "text"),
    [
        ({"processes": "auto", "slots": 64}, ValueError, "leave out slots"),
        ({"processes": 1, "slots": "auto"}, ValueError, "leave out processes"),
        ({"processes": "all"}, TypeError, "write 'auto' or a whole number"),
    ],
)
def test_a_bad_size_is_refused(arguments, kind, text):
    with raises(kind, text):
        zhit.Pool("probe:Probe", **arguments)


@pytest.mark.parametrize("name", ["processes", "slots"])
def test_with_an_address_auto_fails_the_jobs_that_need_a_number(here, capsys, name):
    pool = zhit.Pool("probe:Probe", address=host(here, "probe", "probe:Probe"), wait=60, **{name: "auto"})
    equal(capsys.readouterr().err, "")
    with raises(ValueError, f"pass --{name} auto"):
        pool.submit("run", "1")
    with raises(ValueError, f"pass --{name} auto"):
        pool.map("run", ["1"])
    equal(pool.call("run", "1"), 1)
