"""The Node client's options, concurrent calls and command line."""

from pathlib import Path

import fixtures
import pytest
from common import SERVER, command_reports_each_outcome, passes_with_mock, stop
from support import LIBRARIES

pytestmark = pytest.mark.needs("node")

CLIENT = LIBRARIES / "node/zhit.mjs"
PAGE = "import(process.argv[1]).then(({ Hit }) => new Hit(process.argv[2], 'timeout=100ms').ask('c'))"


def test_options_are_sanitized_and_each_call_gets_its_own_reply(site):
    passes_with_mock(site, "node", Path(__file__).with_name("basics.mjs"))


@pytest.mark.needs("cc")
def test_the_command_line_reports_each_outcome(site):
    command_reports_each_outcome(site, "node", CLIENT)
    stop(site)


@pytest.mark.needs("cc")
def test_options_can_be_given_as_text(site):
    site.worker("--slots", "1", "--grace", "1s", "--server", "--", fixtures.c(SERVER))
    address = site.listener("--wait", "30s")
    site.run("node", "-e", PAGE, CLIENT, address, code=1)
    assert "the deadline of 100ms passed" in site.log("run")
    stop(site)
