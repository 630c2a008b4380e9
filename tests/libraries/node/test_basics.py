"""The Node client's options, concurrent calls and outcomes."""

from pathlib import Path

import pytest
from common import command_reports_each_outcome, passes_with_mock, stop

pytestmark = pytest.mark.needs("node")


def test_options_are_sanitized_and_each_call_gets_its_own_reply(site):
    passes_with_mock(site, "node", Path(__file__).with_name("basics.mjs"))


@pytest.mark.needs("cc")
def test_a_program_reports_each_outcome(site):
    command_reports_each_outcome(site, "node", Path(__file__).with_name("command.mjs"))
    stop(site)


def test_a_long_request_that_is_cancelled_before_its_slot_is_never_sent(site):
    assert site.run("node", Path(__file__).with_name("waiting.mjs")) == "passed\n"
