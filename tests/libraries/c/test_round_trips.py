"""A server of zhit.hpp accepts every value that it returns, and keeps each Hit's large blocks separate."""

import enum

import fixtures
import pytest
import zhit
from support import eventually, raises

pytestmark = pytest.mark.needs("c++")

Same, Plain = enum.IntFlag("Same", {"READ": 1, "WRITE": 2, "OTHER": 8, "ALL": 3}), enum.Flag("Plain", "READ WRITE")
Swapped = enum.IntFlag("Swapped", {"WRITE": 1, "READ": 2, "FOUR": 4, "EIGHT": 8})


@pytest.fixture(scope="module")
def address(shared_site):
    shared_site.worker("--slots", "2", "--server", "--", fixtures.c(fixtures.TESTS / "c/round_trips.cpp", *fixtures.WARNINGS))
    return shared_site.listener("--wait", "30s")


def test_every_generated_value_can_be_sent_back(page):
    for seed, value in [*((seed, page.make(seed)) for seed in range(40)), *enumerate(page.make_rows(40, 40), 40)]:
        assert (seed, page.compare(seed, value)) == (seed, "")


@pytest.mark.parametrize(
    ("field", "wrong", "problem"),
    [
        ("color", 0, "a member of Color"),
        ("mode", 1 << 32, "members of Mode"),
        ("sign", 1 << 31, "between -2147483648 and 2147483647"),
        ("pointer", "a\0", "without 0 bytes"),
        ("path", "a\0", "without 0 bytes"),
        ("text", "\0\ud800", "valid UTF-8"),
        ("utf16", b"\xff", "valid UTF-8"),
    ],
    ids=["color", "mode", "sign", "pointer", "path", "text", "utf16"],
)
def test_a_value_that_its_field_cannot_hold_is_refused(page, field, wrong, problem):
    with raises(ValueError, problem):
        page.compare(0, {**page.make(0), field: wrong})


def test_a_c_string_accepts_trailing_zeros_only_as_bytes_and_never_null(page):
    assert page.length({"name": b"ab\0\0"}) == 2
    with raises(ValueError, "without 0 bytes"):
        page.length({"name": "ab\0"})
    with raises(TypeError, "not null"):  # The server never returns this record.
        page.length({"name": None})


def test_a_pointer_may_be_null_only_after_the_server_has_returned_null(site):
    """The server remembers which fields it has returned as null, so this needs a new one."""
    site.worker("--slots", "2", "--server", "--", fixtures.c(fixtures.TESTS / "c/round_trips.cpp", *fixtures.WARNINGS))
    with zhit.Pool(address=site.listener("--wait", "30s")).open() as page:
        whole = page.make(1)
        for field in "pointer", "font":
            with raises(TypeError, f"{field} must not be null"):
                page.compare(1, {**whole, field: None})
        nulls = page.make_rows(0, 1)[0]
        assert page.compare(0, nulls) == ""
        for field in "pointer", "font":
            with raises(TypeError, f"{field} is missing"):
                page.compare(0, {name: value for name, value in nulls.items() if name != field})


def test_flags_are_refused_if_their_names_and_numbers_disagree_with_the_server(page):
    right = Same.READ | Same.WRITE | Same.OTHER, Plain.READ | Plain.WRITE, Swapped.READ, Swapped.FOUR | Swapped.EIGHT, Swapped(0)
    assert [page.mode(flags) for flags in right] == [11, 3, 1, 12, 0]
    assert page.mode(Swapped.READ | Swapped.WRITE) == 3
    with raises(ValueError, "mode combines read, which is 1 in the server"):
        page.mode(Swapped.READ | Swapped.FOUR)


def test_a_hit_reuses_its_own_blocks_and_never_those_of_a_running_hit(pool, page):
    blocks = [bytes(200_000)] * 40  # More than the server keeps, so some lose their memory.
    with pool.open() as other:
        own, others = set(), set()
        for _ in range(4):
            own.update(page.addresses(blocks))
            others.update(other.addresses(blocks))
        assert min(abs(mine - theirs) for mine in own for theirs in others) >= len(blocks[0])
        assert len(own) < 3 * len(blocks), "a page reuses its addresses"


def test_the_blocks_of_an_ended_hit_are_reused(pool):
    blocks = [bytes(200_000)] * 3

    def is_reused():
        with pool.open() as first:
            ended = set(first.addresses(blocks[:1]))
        with pool.open() as second:
            return ended & set(second.addresses(blocks))

    eventually("a page gets the block of one that has ended", is_reused)
