"""`--new` constructs a Python class, and its `__exit__` learns whether the Hit succeeded."""

from rig import Client, serve
from support import Site, equal, eventually


def seen_by_exit(site: Site, name: str) -> str:
    path = site.folder / name
    return path.read_text() if path.exists() else ""


def check_own_hit(site: Site, client: Client) -> None:
    site.write("data", "tea")
    equal(client.run("--new", "=own", "--new", "data@data", "--call", "read")[0], b"tea")
    equal(seen_by_exit(site, "own"), "no error")
    assert b"read(" in client.run("--methods")[0]


def check_failures(site: Site, client: Client) -> None:
    client.fails("--new", "=failed", "--call", "fail", says=("Broken", "as you asked", "library.py", "in fail"))
    assert eventually("__exit__ has run", lambda: seen_by_exit(site, "failed")) != "no error"
    client.fails("--new", "=unused", "--new", "wrong:=1", "--call", "read", says=("TypeError", "wrong"))
    target = site.write("target", "old")
    client.fails("--new", "=late", "--new", "commits:=false", "--call", "read", "--into", "target", says=("cannot commit",))
    equal(target.read_text(), "old")


def check_shared_hits(site: Site, client: Client) -> None:
    with client.shared_hit() as hit:
        equal(hit.call("read", "--new", "=last", "--new", "@/dev/stdin", stdin=b"tea"), b"tea")
        equal(seen_by_exit(site, "last"), "")
        equal(hit.call("read", "--last"), b"tea")
        equal(seen_by_exit(site, "last"), "no error")
    with client.shared_hit() as hit:
        hit.call("read", "--new", "=lost")
        hit.fails("--new", "=again", "--call", "read")
    equal(eventually("__exit__ has run", lambda: seen_by_exit(site, "lost")), "Lost")


with Site() as site:
    client = serve(site, "python", "Transaction")
    check_own_hit(site, client)
    check_failures(site, client)
    check_shared_hits(site, client)
