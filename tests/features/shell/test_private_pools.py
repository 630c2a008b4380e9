"""A `--pool` with a slash selects the private pool that currently serves that socket."""

import json
import subprocess
import sys

import pytest
from support import PATIENCE, Site, eventually

from .rig import PYTHON_PATH, Client, host


def serve(site: Site, socket: str, version: str, *flags: str) -> subprocess.Popen:
    command = "zhit", "serve", "--listen", socket, "--grace", f"{PATIENCE}s", *flags, "--", *host("Library")
    process = site.start(*command, log=version, env={**PYTHON_PATH, "VERSION": version})
    eventually("the server is ready", lambda: "ready on" in site.log(version))
    return process


def test_any_path_to_a_socket_selects_its_pool_and_not_a_namesake(site):
    serve(site, "app.sock", "old")
    (site.folder / "other").mkdir()
    serve(site, "other/app.sock", "namesake")
    for path in "./app.sock", "other/../app.sock", str(site.folder / "app.sock"):
        assert Client(site, "--pool", path).call("version") == b"old\n"
    assert Client(site, "--pool", "other/app.sock").call("version") == b"namesake\n"


def test_hold_accepts_the_path(site):
    serve(site, "app.sock", "old")
    client = Client(site, "--pool", "./app.sock")
    assert client.run("--hold", "--", *client.command, "--call", "version")[0] == b"old\n"


def test_the_path_selects_the_new_pool_while_the_old_one_drains(site):
    old = serve(site, "app.sock", "old")
    client = Client(site, "--pool", "./app.sock")
    with client.shared_hit() as hit:  # Keeps the old pool alive during the restart.
        assert hit.call("version") == b"old\n"
        old.terminate()
        eventually("the old server has released the socket", lambda: not (site.folder / "app.sock").exists())
        serve(site, "app.sock", "new")
        assert [client.call("version"), hit.call("version")] == [b"new\n", b"old\n"]
    assert old.wait(PATIENCE) == 0
    assert client.call("version") == b"new\n"


@pytest.mark.parametrize("path", ["./shared.sock", "./missing.sock"])
def test_a_path_without_a_private_pool_is_explained(site, path):
    serve(site, "shared.sock", "shared", "--pool", "shared")
    Client(site, "--pool", path).fails("--wait", "50ms", "--call", "version", code=5, says=("no private pool", path[2:]))


APPLICATION = """
import sys, zhit
with zhit.Pool("collections:Counter", processes=1) as pool:
    pool.start()
    print("started", flush=True)
    sys.stdin.read()
"""


@pytest.mark.parametrize("has_hosts", [False, True])
def test_strict_commands_name_a_pool_of_python_but_do_not_fail(site, has_hosts):
    """On a host of a cluster, Python's pools have a broker of their own, which no reload concerns."""
    hosts = "hosts: {alpha: {}}\n" if has_hosts else ""
    env = {**PYTHON_PATH, "ZHIT_HOST": "alpha", "ZHIT_LAYOUT": str(site.write("layout.yaml", f"cluster: default\n{hosts}"))}
    site.start("zhit", "worker", env=env)
    site.run("zhit", "ping", "--wait-ready", f"{PATIENCE}s", env=env)
    application = site.start(sys.executable, "-c", APPLICATION, log="application", env=env, stdin=subprocess.PIPE)
    eventually("the pool has started", lambda: "started" in site.log("application"))
    for command in [["drain", "--force"]] if has_hosts else [["reload"], ["drain", "--force"]]:
        (entry,) = json.loads(site.run("zhit", *command, "--strict", "--json", env=env).splitlines()[-1])["omitted"]
        assert (entry["what"], "Python application" in entry["why"]) == ("private_pool", True)
    if not has_hosts:
        assert not site.run("zhit", "reload", "--pool", entry["name"], env=env, code=5)
    application.communicate(timeout=PATIENCE)
