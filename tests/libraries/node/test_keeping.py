"""The Node client keeps its TCP and TLS connections between Hits. keeping.mjs contains the scenarios."""

import re
from pathlib import Path

import pytest
from common import class_worker, tcp_listener
from quits import check_quits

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


@pytest.mark.parametrize(("is_allowed", "can_cancel"), [(True, False), (False, False), (True, True)])
def test_later_quits_with_its_request_only_if_the_listener_allows_it(shared_site, addresses, is_allowed, can_cancel):
    def run_three(proxy):
        shared_site.run("node", SCENARIOS.with_name("quits.mjs"), proxy, *["signal"] * can_cancel)

    check_quits(addresses["tcp"], run_three, is_allowed, can_cancel)
