"""The PHP client behaves well inside a web request. pages.php contains the scenarios."""

import re
import sys
from pathlib import Path

import pytest
from common import PLAIN_SERVER, tcp_listener

pytestmark = pytest.mark.needs("php")

SCENARIOS = Path(__file__).with_name("pages.php")
PHP = ("php", "-d", "display_errors=stderr", "-d", "default_socket_timeout=0", SCENARIOS)
NAMES = re.findall(r"'([\w-]+)' => function", SCENARIOS.read_text())
SIGNALS_AND_FORKS = [pytest.param(name, marks=pytest.mark.needs("php-pcntl")) for name in ("alarm", "fork-in-a-reply")]


@pytest.fixture(scope="module")
def addresses(shared_site):
    shared_site.worker("--slots", "1", "--server", "--", sys.executable, shared_site.write("server.py", PLAIN_SERVER))
    shared_site.worker("--pool", "echo", "--builtin", "echo")
    return {"unix": shared_site.listener("--wait", "30s"), "tcp": tcp_listener(shared_site, "--wait", "30s")}


def test_no_scenario_is_left_out(site):
    assert set(site.run(*PHP).split()) <= {*NAMES, *(case.values[0] for case in SIGNALS_AND_FORKS)}


@pytest.mark.parametrize("transport", ["unix", "tcp"])
@pytest.mark.parametrize("case", [*NAMES, *SIGNALS_AND_FORKS])
def test_a_web_request_passes_and_frees_its_slot(shared_site, addresses, case, transport):
    assert shared_site.run(*PHP, case, addresses[transport], code=255 if case.startswith("fatal") else 0) == "passed"
    assert shared_site.run("zhit", "client", "--wait", "30s", "count").strip() == "1"


@pytest.mark.needs("openssl")
@pytest.mark.usefixtures("addresses")
def test_a_last_web_request_ends_its_session_over_tls(shared_site):
    assert shared_site.run(*PHP, "last-page-asks-nothing", shared_site.tls_listener("--wait", "30s")) == "passed"
    assert shared_site.run("zhit", "client", "--wait", "30s", "count").strip() == "1"
