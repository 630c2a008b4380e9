"""In .NET, a retry, a close or a release of the server never changes data silently. Safeguards.cs contains the scenarios."""

import fixtures
import pytest
from common import class_worker

pytestmark = pytest.mark.needs("dotnet")

CLASSES = """
import hashlib, os

class Doc:
    def crop(self, width, height): return width - height

class First:
    handles = (Doc,)
    def load(self): return Doc()
    def render(self, page, dpi=72, spare=0): return f"{page} {dpi} {spare}"
    def scale(self, page, dpi, spare=0): return f"{page} {dpi} {spare}"
    def print(self, page, dpi=72, copies=1): return f"{page} {dpi} {copies}"
    def digest(self, data): return hashlib.sha256(data.read()).hexdigest().upper()
    def mix(self, values, array, colours): return f"{values[0]:g} {array[0]} {colours[0]!r}"
    def note(self, text): return text
    def crash(self): os._exit(1)

class NextDoc:
    def crop(self, height, width): return height - width

NextDoc.__name__ = "Doc"

class Next(First):
    handles = (NextDoc,)
    def load(self): return NextDoc()
    def render(self, page, rotate=0, dpi=72): return f"{page} {rotate} {dpi}"
    def scale(self, page, resolution, spare=0): return f"{page} {resolution} {spare}"
    def print(self, page, copies=1, spare=0): return f"{page} {copies} {spare}"
"""


def serve(site, language, release="first", slots="1"):
    """Returns the address of a new pool."""
    if language == "python":
        site.write("classes.py", CLASSES)
        class_worker(site, f"classes:{release.title()}", "--pool", release, "--slots", slots)
    else:
        program = [fixtures.c(fixtures.TESTS / "dotnet/safeguards.cpp"), *([release] if release == "next" else [])]
        site.worker("--pool", release, "--slots", slots, "--server", "--", *program)
    return site.listener("--pool", release, "--wait", "30s", address=f"{release}.sock")


def run(site, *words):
    return site.run(*fixtures.dotnet("Safeguards"), *words).splitlines()


def test_a_retry_after_busy_sends_the_whole_upload(site):
    busy = site.listener("--pool", "none", "--wait", "100ms", address="busy.sock")
    assert run(site, "retry", serve(site, "python"), busy) == [
        *(f"{kind}: whole" for kind in ["file", "memory", "subclass", "gzip"] * 2),
        "the subclass was read 0 times",
        "a raw request was read 0 times",
    ]


def test_cancelling_an_upload_does_not_wait_for_a_slot(site):
    assert run(site, "cancel") == ["0 more bytes"]


def test_a_large_first_request_that_is_cancelled_before_its_slot_is_never_sent(site):
    assert run(site, "cancel-waiting") == ["0 more bytes"]


@pytest.mark.needs("c++")
def test_close_throws_if_a_crash_took_objects_that_were_still_alive(site):
    assert run(site, "destroy", serve(site, "c++", slots="4")) == ["alive: Lost", "released: returned", "told: returned"]


@pytest.mark.needs("c++")
def test_dispose_waits_for_destructors_but_closing_after_a_timeout_does_not(site):
    assert run(site, "finish", serve(site, "c++")) == ["whole", "whole", "124", "after a timeout: returned"]


@pytest.mark.parametrize(("language", "blue"), [("python", 0), pytest.param("c++", 7, marks=pytest.mark.needs("c++"))])
def test_call_sends_an_enum_by_name_only_where_a_c_server_expects_one(site, language, blue):
    assert run(site, "enums", serve(site, language)) == [f"5 6 {blue}, a", "5 6 1", "1 72 0", "4 answered"]


@pytest.mark.needs("c++")
def test_the_first_interface_calls_keep_their_order_and_arguments(site):
    assert run(site, "order", serve(site, "c++")) == ["5 6 7", "abc", "2"]


@pytest.mark.parametrize("language", ["python", pytest.param("c++", marks=pytest.mark.needs("c++"))])
def test_an_interface_fails_once_its_parameters_have_moved(site, language):
    lines = run(site, "release", serve(site, language), serve(site, language, "next"))
    moved = "its parameter {} has moved from position {} to {}; update the caller's interface"
    assert lines[0] == "1 300 0"
    assert [line.partition("its ")[1] + line.partition("its ")[2] for line in lines[1:6]] == [
        *[moved.format("dpi", 2, 3)] * 3,
        moved.format("width", 1, 2),
        moved.format("copies", 3, 2),
    ]
    assert lines[6:8] == ["omitted: 1 0 72", "renamed: 1 300 0"]
    assert lines[8].endswith(moved.format("dpi", 2, 3))
    assert lines[9].startswith("IPartlyNamed.Render, parameter dpi: it has another position in render(")
    assert lines[10:] == ["rolled back: 1 300 0"]
