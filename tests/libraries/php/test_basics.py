"""The PHP client's options, forks and outcomes."""

from pathlib import Path

import pytest
from common import command_reports_each_outcome, passes_with_mock, stop

pytestmark = pytest.mark.needs("php")


@pytest.mark.needs("php-pcntl")
def test_options_are_sanitized_and_only_one_process_uses_a_forked_hit(site):
    passes_with_mock(site, "php", Path(__file__).with_name("basics.php"))


def test_busy_leaves_every_source_unread(site):
    assert site.run("php", Path(__file__).with_name("retries.php"), site.listener("--wait", "50ms")) == "done\n"


@pytest.mark.needs("cc")
def test_a_program_reports_each_outcome(site):
    command_reports_each_outcome(site, "php", Path(__file__).with_name("command.php"))
    stop(site)
