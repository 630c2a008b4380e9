"""The server of examples/glpk moves large arrays, and survives when GLPK aborts."""
# needs: cc /usr/include/glpk.h

import sys
from array import array

import fixtures
from support import PATIENCE, ROOT, Site, equal, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit

EXAMPLE = ROOT / "examples/glpk"
BAKERY = (EXAMPLE / "bakery.lp").read_bytes()
LINES_MAX = 110
GLP_OPT = 5
SIDE = 500
MODEL_MAX = 64 << 20


def read_bakery(page):
    lp = page.create()
    lp.read_lp(BAKERY)
    return lp


def check_abort(page, other):
    kept, freed = read_bakery(other), read_bakery(page)
    with raises(zhit.Raised, "glp_get_col_name: j = 99; column number out of range") as caught:
        freed.get_col_name(99)
    equal(caught[0].name, "GlpkError")
    with raises((TypeError, ValueError), "handle"):
        freed.get_num_cols()
    equal([read_bakery(page).simplex(), kept.simplex()], [[GLP_OPT, 360]] * 2)


def check_large_matrix(page):
    """Sends 4 MB, and reads the last column back."""
    lp, items = page.create(), range(-1, SIDE * SIDE)  # GLPK ignores item 0.
    equal([lp.add_rows(SIDE), lp.add_cols(SIDE), lp.get_col_name(1)], [1, 1, ""])
    rows, columns = array("i", (1 + i % SIDE for i in items)), array("i", (1 + i // SIDE for i in items))
    lp.load_matrix(rows, columns, array("d", (1 + i for i in items)))
    equal(sorted(zip(*lp.get_mat_col(SIDE))), [(row, SIDE * (SIDE - 1) + row) for row in range(1, SIDE + 1)])
    with raises(ValueError, "columns"):
        lp.load_matrix([0, 1], [0], [0, 1])


assert len((EXAMPLE / "server.c").read_text().splitlines()) <= LINES_MAX

with Site() as site:
    site.worker("--slots", "2", "--server", "--", fixtures.c(EXAMPLE / "server.c", "-Wall", "-Wextra", "-Werror", "-lglpk", "-pthread"))
    pool = zhit.Pool(address=site.listener("--wait", f"{PATIENCE}s"))
    with pool.open() as page, pool.open() as other:
        check_abort(page, other)
        check_large_matrix(page)
        with raises(zhit.Raised, "keyword missing"):
            page.create().read_lp(b"not a model\n")
        with raises(zhit.Raised, f"limit: {MODEL_MAX} bytes"):
            page.create().read_lp(bytes(MODEL_MAX + 1))
