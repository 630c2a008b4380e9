"""The old program of a C server replaces crashed processes until a new release has passed its trial."""

from __future__ import annotations

import shutil
from pathlib import Path

import fixtures
import pytest
from support import Site, eventually

from .native import call, install, ping, program, reload

pytestmark = pytest.mark.needs("cc")

SANDBOX = pytest.param(("--sandbox", "--allow-read", "lib", "--allow-read", "data"), marks=pytest.mark.needs("landlock"), id="sandbox")
each_confinement = pytest.mark.parametrize("flags", [pytest.param((), id="plain"), SANDBOX])
BROKEN = "-DSTARTS=0"
WORKER = ("--pool", "p", "--processes", "1", "--grace", "1s", "--crashes", "crashes")


def library(release: int) -> Path:
    source = f"int release_of_library(void) {{ return {release}; }}\n"
    return fixtures.c(source, "-shared", "-fPIC", "-Wl,-soname,libpart.so", name="part.c")


def install_release(folder: Path, release: int, *flags: str) -> None:
    install(library(release), folder / "lib/libpart.so")
    install(program(release, "-DHAS_LIBRARY", f"-Wl,{library(1)},-rpath,$ORIGIN/lib", *flags), folder / "server")
    (folder / "data").write_text(str(release))


def crash(site: Site) -> None:
    call(site, "crash", code=None)


@each_confinement
def test_a_refused_release_stays_refused_after_crashes(site, flags):
    install_release(site.folder, 1)
    site.worker(*WORKER, *flags, "--server", "--", "./server")
    install(program(2, BROKEN), site.folder / "server")
    assert "refused" in reload(site, code=3)
    for _ in range(2):
        crash(site)
        assert call(site, "release") == "1"
    assert "the old server stays in use" in ping(site)
    assert "program has changed" not in site.log("worker")
    install(program(3), site.folder / "server")
    eventually("the fix takes over without a reload", lambda: call(site, "release") == "3")


def test_a_file_that_is_installed_without_a_reload_gets_a_trial_at_the_next_crash(site):
    install(program(1), site.folder / "server")
    site.worker(*WORKER, "--server", "--", "./server")
    install(program(2, BROKEN), site.folder / "server")
    crash(site)
    assert call(site, "release") == "1"
    eventually("ping reports the refusal", lambda: "zhit will retry the new one" in ping(site))
    assert site.log("worker").count("program has changed") == 1


@each_confinement
def test_the_old_program_keeps_its_directory_libraries_and_arguments_after_a_link_is_switched(site, flags):
    install_release(site.folder / "r1", 1)
    install_release(site.folder / "r2", 2, BROKEN)
    current = site.folder / "current"
    current.symlink_to("r1")
    layout = "cluster: default\npools: {{p: {{handler: {{server: [./server, {}], processes: 1}}}}}}"
    path = site.write("layout.yaml", layout.format("old"))
    site.env["ZHIT_LAYOUT"] = str(path)
    site.worker("--pool", "p", *flags, cwd=current, env={"PWD": str(current)})
    current.unlink()
    current.symlink_to("r2")
    site.write("layout.yaml", layout.format("new"))
    assert "refused" in reload(site, code=3)
    crash(site)
    assert call(site, "parts") == "1 1 1 old"


@pytest.mark.parametrize("keeps_inode", [False, True])
def test_an_old_program_gets_no_hit_with_a_new_library(site, keeps_inode):
    install_release(site.folder, 1)
    site.worker(*WORKER, "--server", "--", "./server")
    install(program(2, BROKEN), site.folder / "server")
    assert "refused" in reload(site, code=3)
    # Overwriting the library of a running process may crash it, so this call need not reach the method.
    (shutil.copyfile if keeps_inode else install)(library(2), site.folder / "lib/libpart.so")
    crash(site)
    eventually("the fallback ends", lambda: "libpart.so has changed" in site.log("worker"))
    eventually("ping reports the outage", lambda: "no old server is left" in ping(site))
    assert site.run("zhit", "client", "--pool", "p", "--wait", "100ms", "--call", "parts", code=None) == ""


def test_the_fallback_ends_if_the_old_program_cannot_start_without_its_library(site):
    install_release(site.folder, 1)
    site.worker("--pool", "p", "--processes", "1", "--grace", "1h", "--server", "--", "./server")
    install(program(2), site.folder / "server")
    (site.folder / "lib/libpart.so").unlink()
    crash(site)
    # With a fallback, this exception would make the next caller wait for the grace period.
    call(site, "fail", code=None)
    assert call(site, "release") == "2"


@pytest.mark.parametrize("words", [("--", "env", "./server"), ("--stop-first", "--", "./server"), ("--watch", "data", "--", "./server")])
def test_without_a_fallback_a_crash_starts_the_installed_file(site, words):
    install_release(site.folder, 1)
    site.start("zhit", "serve", "--listen", "./s.sock", *WORKER, *words, log="serve")
    eventually("the server runs", lambda: "ready on" in site.log("serve"))
    install(program(2), site.folder / "server")
    crash(site)
    assert call(site, "release") == "2"
    assert "trial" not in site.log("serve")
