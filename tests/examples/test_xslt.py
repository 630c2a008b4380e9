"""The server of examples/xslt."""

import io
import subprocess

import fixtures
import pytest
import zhit
from support import PATIENCE, ROOT, raises

pytestmark = pytest.mark.needs("cc", "pkg-config", "/usr/include/libxslt/xslt.h")

EXAMPLE = ROOT / "examples/xslt"
STYLESHEET = (EXAMPLE / "invoice.xsl").read_bytes()
ORDER = (EXAMPLE / "order.xml").read_bytes()


@pytest.fixture(scope="module")
def pool(shared_site):
    flags = subprocess.check_output(["pkg-config", "--cflags", "--libs", "libxslt"], text=True).split()
    program = fixtures.c(EXAMPLE / "server.c", "-Wall", "-Wextra", "-Werror", *flags)
    shared_site.worker("--slots", "2", "--server", "--", program)
    return zhit.Pool(address=shared_site.listener("--wait", f"{PATIENCE}s"))


def transform(pool: zhit.Pool, stylesheet: bytes, document: bytes) -> str:
    with pool.open() as hit:
        hit.compile(stylesheet).apply(document, zhit.Into(result := io.BytesIO()))
    return result.getvalue().decode()


def test_an_order_becomes_an_invoice(pool):
    assert transform(pool, STYLESHEET, ORDER) == "4 x Tea: 1.00\n2 x Crème brûlée: 7.00\n"
    assert transform(pool, STYLESHEET, b"<order/>") == ""


def test_invalid_input_raises_the_librarys_message(pool):
    with raises(zhit.Raised, "cannot parse line 1") as caught:
        transform(pool, STYLESHEET, b"<order>")
    assert caught[0].name == "InvalidXml"
    with raises(zhit.Raised, "not a stylesheet"):
        transform(pool, ORDER, ORDER)


def test_a_stylesheet_cannot_read_files(pool, shared_site):
    path = shared_site.write("other.xml", ORDER.decode())
    with raises(zhit.Raised, "refused"):
        transform(pool, STYLESHEET.replace(b"order/item", f"document('{path}')/order/item".encode()), ORDER)
