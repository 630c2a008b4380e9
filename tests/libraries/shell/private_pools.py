"""A `--pool` with a slash selects the private pool that currently serves that socket."""

from rig import PYTHON_PATH, Client, host
from support import PATIENCE, Site, equal, eventually


def serve(site: Site, socket: str, version: str, *flags: str) -> None:
    command = "zhit", "serve", "--listen", socket, "--grace", f"{PATIENCE}s", *flags, "--", *host("Library")
    site.start(*command, log=version, env={**PYTHON_PATH, "VERSION": version})
    eventually("the server is ready", lambda: "ready on" in site.log(version))


with Site() as site:
    serve(site, "app.sock", "old")
    old = site.processes[-1]
    (site.folder / "other").mkdir()
    serve(site, "other/app.sock", "namesake")
    for path in "./app.sock", "other/../app.sock", str(site.folder / "app.sock"):
        equal(Client(site, "--pool", path).call("version"), b"old\n")
    equal(Client(site, "--pool", "other/app.sock").call("version"), b"namesake\n")

    client = Client(site, "--pool", "./app.sock")
    equal(client.run("--hold", "--", *client.command, "--call", "version")[0], b"old\n")

    with client.shared_hit() as hit:  # Keeps the old pool alive during the restart.
        equal(hit.call("version"), b"old\n")
        old.terminate()
        eventually("the old server has released the socket", lambda: not (site.folder / "app.sock").exists())
        serve(site, "app.sock", "new")
        equal([client.call("version"), hit.call("version")], [b"new\n", b"old\n"])
    equal(old.wait(PATIENCE), 0)
    equal(client.call("version"), b"new\n")

    serve(site, "shared.sock", "shared", "--pool", "shared")
    for path in "./shared.sock", "./missing.sock":
        Client(site, "--pool", path).fails("--wait", "50ms", "--call", "version", code=5, says=("no private pool", path[2:]))
