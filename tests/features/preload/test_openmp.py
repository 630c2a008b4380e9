"""Templates that have used OpenMP."""

import shutil
from pathlib import Path

import fixtures
import pytest
from preloaded import Served
from support import LIBRARIES, eventually

pytestmark = pytest.mark.needs("gcc")

MODEL = """
#include <omp.h>
int work(void) {
    int threads = 0;
#pragma omp parallel reduction(+ : threads)
    threads++;
    return threads;
}
int warm_up(void) { omp_set_num_threads(3); return work(); }
"""
SERVER = """
#include <dlfcn.h>
#include "zhit.h"
static int (*work)(void);
static char threads;
static int setup(void *context, void **own) { threads = '0' + work(); return 0; }
static void call(void *state, zhit_hit *hit) { zhit_write(hit, &threads, 1); }
int main(int count, char **words) {
    void *model = dlopen(words[1], RTLD_NOW);
    ((int (*)(void))dlsym(model, "warm_up"))();
    work = dlsym(model, "work");
    zhit_server server = {.size = sizeof server, .call = call, .setup = setup};
    return zhit_serve(&server, NULL);
}
"""
# The main thread is the one that has a team.
PYTHON = """
import ctypes
model = ctypes.CDLL({!r})
model.warm_up()
os.register_at_fork(after_in_child=lambda: globals().update(threads=model.work()))
"""
OLD_RUNTIME = """
#include <pthread.h>
#include <unistd.h>
static void *idle(void *unused) { for (;;) pause(); }
int warm_up(void) { pthread_t thread; return pthread_create(&thread, 0, idle, 0); }
int work(void) { return 3; }
"""
LINKED = """
#include "zhit.h"
static void call(void *state, zhit_hit *hit) {}
int main(void) {
    zhit_server server = {.size = sizeof server, .call = call};
    return zhit_serve(&server, NULL);
}
"""


def serve(site, pool, model):
    """Checks that a C and a Python server each have three threads, and returns the names of their logs."""
    server = fixtures.c(SERVER, "-ldl", name="openmp.c")
    site.start("zhit", "worker", "--pool", pool, "--preload", "--processes", "1", "--server", "--", server, model, log=pool)
    assert site.run("zhit", "client", "--pool", pool, "--wait", "60s", "x") == "3\n"
    served = Served(site, PYTHON.format(str(model)), "--processes", "1")
    assert served("threads") == 3
    return pool, served.name


def test_a_copy_gets_a_team_of_the_same_size(site):
    # As in a wheel, the runtime's file has another name.
    runtime = Path(site.run("gcc", "-print-file-name=libgomp.so.1").strip())
    (site.folder / "libgomp.so.1").symlink_to(shutil.copy(runtime, site.folder / "libgomp-a34b3233.so.1"))
    site.env["LD_LIBRARY_PATH"] = str(site.folder)
    for log in serve(site, "new", fixtures.c(MODEL, "-fopenmp", "-shared", "-fPIC", name="model.c", compiler="gcc")):
        assert "OpenMP" not in site.log(log)


def test_a_runtime_that_cannot_be_paused_causes_a_warning_with_the_remedy(site):
    old = shutil.copy(fixtures.c(OLD_RUNTIME, "-shared", "-fPIC", name="old.c"), site.folder / "libgomp-old.so")
    for log in serve(site, "old", old):
        eventually("the log has the remedy", lambda log=log: "OpenMP" in site.log(log) and "OMP_NUM_THREADS=1" in site.log(log))


def test_the_search_for_runtimes_adds_no_warning_to_a_static_link(site):
    site.run("gcc", "-static", "-pthread", f"-I{LIBRARIES}/c", site.write("linked.c", LINKED))
    assert "dlopen" not in site.log("run")
