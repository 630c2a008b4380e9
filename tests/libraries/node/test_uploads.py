"""What happens to an upload's source when its call ends early. uploads.mjs generates the scenarios."""

from pathlib import Path

import pytest

pytestmark = pytest.mark.needs("node")


def test_a_call_that_ends_early_releases_a_web_servers_streams_and_destroys_all_others(site):
    assert site.run("node", Path(__file__).with_name("uploads.mjs")) == "passed\n"
