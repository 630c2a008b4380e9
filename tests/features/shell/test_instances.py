"""`--new` constructs a Python class, and its `__exit__` learns whether the Hit succeeded."""

import pytest
from support import Site, eventually

from .rig import serve


@pytest.fixture(scope="module")
def site(shared_site):
    return shared_site


@pytest.fixture(scope="module")
def client(site):
    return serve(site, "python", "Transaction")


def seen_by_exit(site: Site, name: str) -> str:
    path = site.folder / name
    return path.read_text() if path.exists() else ""


def test_new_passes_arguments_to_the_constructor_and_a_success_commits(site, client):
    site.write("data", "tea")
    assert client.run("--new", "=own", "--new", "data@data", "--call", "read")[0] == b"tea"
    assert seen_by_exit(site, "own") == "no error"


def test_methods_needs_no_constructor_arguments(client):
    assert b"read(" in client.run("--methods")[0]


def test_an_exception_prints_its_traceback_and_rolls_back(site, client):
    client.fails("--new", "=failed", "--call", "fail", says=("Broken", "as you asked", "library.py", "in fail"))
    assert eventually("__exit__ has run", lambda: seen_by_exit(site, "failed")) != "no error"


def test_a_wrong_constructor_argument_is_named(client):
    client.fails("--new", "=unused", "--new", "wrong:=1", "--call", "read", says=("TypeError", "wrong"))


def test_a_failed_commit_leaves_the_destination_unchanged(site, client):
    target = site.write("target", "old")
    client.fails("--new", "=late", "--new", "commits:=false", "--call", "read", "--into", "target", says=("cannot commit",))
    assert target.read_text() == "old"


def test_a_session_commits_only_with_last(site, client):
    with client.shared_hit() as hit:
        assert hit.call("read", "--new", "=last", "--new", "@/dev/stdin", stdin=b"tea") == b"tea"
        assert seen_by_exit(site, "last") == ""
        assert hit.call("read", "--last") == b"tea"
        assert seen_by_exit(site, "last") == "no error"


def test_a_session_refuses_a_second_instance_and_rolls_back_without_last(site, client):
    with client.shared_hit() as hit:
        hit.call("read", "--new", "=lost")
        hit.fails("--new", "=again", "--call", "read")
    assert eventually("__exit__ has run", lambda: seen_by_exit(site, "lost")) == "Lost"
