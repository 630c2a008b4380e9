"""The PHP client's options, forks and command line."""

from pathlib import Path

import fixtures
import pytest
from common import SERVER, command_reports_each_outcome, passes_with_mock, stop
from support import LIBRARIES

pytestmark = pytest.mark.needs("php")

CLIENT = LIBRARIES / "php/zhit.php"
PAGE = "require $argv[1]; try { (new Hit($argv[2], 'timeout=100ms'))->ask('c'); } catch (Failed $why) { echo $why->getMessage(); }"


@pytest.mark.needs("php-pcntl")
def test_options_are_sanitized_and_only_one_process_uses_a_forked_hit(site):
    passes_with_mock(site, "php", Path(__file__).with_name("basics.php"))


def test_busy_rewinds_only_plain_files_and_memory_streams(site):
    assert site.run("php", Path(__file__).with_name("retries.php"), site.listener("--wait", "50ms")) == "done\n"


@pytest.mark.needs("cc")
def test_the_command_line_reports_each_outcome(site):
    command_reports_each_outcome(site, "php", CLIENT)
    stop(site)


@pytest.mark.needs("cc")
def test_options_can_be_given_as_text(site):
    site.worker("--slots", "1", "--grace", "1s", "--server", "--", fixtures.c(SERVER))
    address = site.listener("--wait", "30s")
    assert "the deadline of 100ms passed" in site.run("php", "-r", PAGE, CLIENT, address)
    stop(site)
