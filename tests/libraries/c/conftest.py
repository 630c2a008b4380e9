"""Fixtures for the files whose cases share one server. Such a file defines the fixture `address`, which starts it in `shared_site`."""

from contextlib import closing

import pytest
import zhit
from common import Page


@pytest.fixture
def log(shared_site, address):
    """A function that returns what the worker has logged during this case. A sanitizer's report fails the case."""
    start = len(shared_site.log("worker"))
    yield lambda: shared_site.log("worker")[start:]
    assert "Sanitizer" not in shared_site.log("worker")[start:]


@pytest.fixture
def pool(address, log):
    return zhit.Pool(address=address)


@pytest.fixture
def page(pool, log):
    """An open Hit. A warning from the server fails the case, so a case that expects one opens `pool` itself."""
    with pool.open() as opened:
        yield opened
    assert "zhit: warning" not in log()


@pytest.fixture
def raw(address, log):
    """Like `page`, but the case writes the frames itself."""
    with closing(Page(address)) as opened:
        yield opened
    assert "zhit: warning" not in log()
