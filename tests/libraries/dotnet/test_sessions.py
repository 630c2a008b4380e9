"""A resumed session can use its handles. Sessions.cs contains the scenario."""

import hashlib
import re

import fixtures
import pytest
from support import free_port

from .shops import LANGUAGES, log, serve

pytestmark = pytest.mark.needs("dotnet")

RUNTIMES = ["dotnet", pytest.param("mono", marks=[pytest.mark.release, pytest.mark.needs("mono")])]


@pytest.mark.parametrize("runtime", RUNTIMES)
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_saved_handle_works_only_in_its_session(site, language, runtime):
    serve(site, language)
    address = "tcp://" + site.listener("--wait", "30s", address=f"127.0.0.1:{free_port()}")
    first, *lines = site.run(*fixtures.dotnet("Sessions", runtime), address).splitlines()
    key, text = first.split()
    module = "shop" if language == "python" else "native"
    assert re.fullmatch(rf"{hashlib.sha256(key.encode()).hexdigest()[:32]}\.\d+\.{module}:Cart", text)
    assert lines == [
        "Cart 2 True",
        "2 2",
        *["cannot restore the handle: it belongs to another Hit", "cannot send this handle: it belongs to another Hit"] * 3,
        *["cannot restore the handle: the text is malformed"] * 2,
        "3 3",
        "raised",
        "cannot save this handle: its object ends with this Hit",
    ]
    assert log(site)[0] == ("committed" if language == "python" else "destroyed")


def end(site, ending):
    return site.run(*fixtures.dotnet("Sessions"), site.listener("--wait", "30s"), ending)


@pytest.mark.parametrize("ending", ["empty", "restore", "list"])
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_block_commits_a_session_without_a_last_call(site, language, ending):
    serve(site, language)
    end(site, ending)
    assert log(site)[:2] == ["committed" if language == "python" else "destroyed", "next"]


def test_closing_a_session_without_a_call_rolls_back_quietly(site):
    serve(site, "python")
    assert end(site, "nothing") == ""
    assert log(site)[:2] == ["rolled back", "next"]


def test_a_restored_handle_is_refused_outside_a_block(site):
    serve(site, "python")
    assert end(site, "outside").startswith("cannot use a class with __exit__ outside hit.With")
    assert log(site)[:2] == ["rolled back", "next"]


def test_a_block_does_not_wait_for_a_first_call_that_has_timed_out(site):
    serve(site, "python")
    assert end(site, "timeout").startswith("124\ncannot commit: the last call timed out")
    assert log(site)[:2] == ["rolled back", "next"]


@pytest.mark.needs("c++")
def test_the_last_hit_reports_the_destructor_of_an_earlier_handle(site):
    serve(site, "c++")
    assert end(site, "spoilt") == "raised\n"
