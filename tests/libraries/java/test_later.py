"""`later` runs a block as a whole Hit. The Java classes contain the checks."""

import fixtures
import pytest

pytestmark = pytest.mark.needs("javac")


def test_a_block_is_one_request_and_each_placeholder_knows_its_fate(site):
    assert site.run(*fixtures.java("Plans")) == "done\n"
