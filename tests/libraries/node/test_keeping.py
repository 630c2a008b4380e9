"""The Node client keeps its TCP and TLS connections between Hits. keeping.mjs contains the scenarios."""

import re
from pathlib import Path

import pytest
from common import class_worker, tcp_listener

pytestmark = pytest.mark.needs("node", "openssl")

SCENARIOS = Path(__file__).with_name("keeping.mjs")
NAMES = re.findall(r'^  async "(.+)"\(', SCENARIOS.read_text(), re.MULTILINE)


@pytest.fixture(scope="module")
def addresses(shared_site):
    class_worker(shared_site, "shop:Shop", "--processes", "1", "--slots", "1")
    return {"tcp": tcp_listener(shared_site, "--wait", "30s"), "tls": shared_site.tls_listener("--wait", "30s")}


def test_no_scenario_is_left_out(site):
    assert site.run("node", SCENARIOS).splitlines() == NAMES


@pytest.mark.parametrize(("transport", "name"), [("tls", name) for name in NAMES] + [("tcp", name) for name in NAMES if "cert" not in name])
def test_a_scenario_passes(shared_site, addresses, name, transport):
    shared_site.run("node", SCENARIOS, addresses[transport], name)
