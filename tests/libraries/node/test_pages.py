"""The Node client behaves well inside a web request. pages.mjs contains the scenarios, and checks that each frees its slot."""

import re
import sys
from pathlib import Path

import pytest
from common import PLAIN_SERVER, tcp_listener

pytestmark = pytest.mark.needs("node")

SCENARIOS = Path(__file__).with_name("pages.mjs")
NAMES = re.findall(r'^  async "(.+)"\(', SCENARIOS.read_text(), re.MULTILINE)


@pytest.fixture(scope="module")
def addresses(shared_site):
    shared_site.worker("--slots", "1", "--server", "--", sys.executable, shared_site.write("server.py", PLAIN_SERVER))
    shared_site.worker("--pool", "echo", "--builtin", "echo")
    return {"unix": shared_site.listener("--wait", "30s"), "tcp": tcp_listener(shared_site, "--wait", "30s")}


def test_no_scenario_is_left_out(site):
    assert site.run("node", SCENARIOS).splitlines() == NAMES


@pytest.mark.parametrize("transport", ["unix", "tcp"])
@pytest.mark.parametrize("name", NAMES)
def test_a_web_request_passes_and_frees_its_slot(shared_site, addresses, name, transport):
    shared_site.run("node", SCENARIOS, addresses[transport], name)


@pytest.mark.needs("openssl")
@pytest.mark.usefixtures("addresses")
def test_a_last_web_request_ends_its_session_over_tls(shared_site):
    shared_site.run("node", SCENARIOS, shared_site.tls_listener("--wait", "30s"), "a last page that asks nothing ends the session")
