"""The server of examples/glpk."""

from array import array

import fixtures
import pytest
import zhit
from support import PATIENCE, ROOT, raises

pytestmark = pytest.mark.needs("cc", "/usr/include/glpk.h")

EXAMPLE = ROOT / "examples/glpk"
BAKERY = (EXAMPLE / "bakery.lp").read_bytes()
LINES_MAX = 110
GLP_OPT = 5
SIDE = 500
MODEL_MAX = 64 << 20


@pytest.fixture(scope="module")
def pool(shared_site):
    program = fixtures.c(EXAMPLE / "server.c", "-Wall", "-Wextra", "-Werror", "-lglpk", "-pthread")
    shared_site.worker("--slots", "2", "--server", "--", program)
    return zhit.Pool(address=shared_site.listener("--wait", f"{PATIENCE}s"))


@pytest.fixture
def page(pool):
    with pool.open() as opened:
        yield opened


def read_bakery(page):
    lp = page.create()
    lp.read_lp(BAKERY)
    return lp


def test_the_server_stays_short():
    assert len((EXAMPLE / "server.c").read_text().splitlines()) <= LINES_MAX


def test_an_abort_in_glpk_frees_only_the_problems_of_its_own_hit(pool, page):
    with pool.open() as other:
        kept, freed = read_bakery(other), read_bakery(page)
        with raises(zhit.Raised, "glp_get_col_name: j = 99; column number out of range") as caught:
            freed.get_col_name(99)
        assert caught[0].name == "GlpkError"
        with raises((TypeError, ValueError), "handle"):
            freed.get_num_cols()
        assert [read_bakery(page).simplex(), kept.simplex()] == [[GLP_OPT, 360]] * 2


def test_a_large_matrix_arrives_exactly(page):
    """Sends 4 MB, and reads the last column back."""
    lp, items = page.create(), range(-1, SIDE * SIDE)  # GLPK ignores item 0.
    assert [lp.add_rows(SIDE), lp.add_cols(SIDE), lp.get_col_name(1)] == [1, 1, ""]
    rows, columns = array("i", (1 + i % SIDE for i in items)), array("i", (1 + i // SIDE for i in items))
    lp.load_matrix(rows, columns, array("d", (1 + i for i in items)))
    assert sorted(zip(*lp.get_mat_col(SIDE))) == [(row, SIDE * (SIDE - 1) + row) for row in range(1, SIDE + 1)]


def test_arrays_of_different_lengths_are_refused(page):
    with raises(ValueError, "columns"):
        page.create().load_matrix([0, 1], [0], [0, 1])


def test_an_invalid_model_raises_glpks_message(page):
    with raises(zhit.Raised, "keyword missing"):
        page.create().read_lp(b"not a model\n")


def test_an_oversized_model_is_refused(page):
    with raises(zhit.Raised, f"limit: {MODEL_MAX} bytes"):
        page.create().read_lp(bytes(MODEL_MAX + 1))
