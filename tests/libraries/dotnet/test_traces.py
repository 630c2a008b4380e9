"""A Hit, its calls and its wait are OpenTelemetry spans. Traces.cs checks the spans."""

import json

import fixtures
import pytest
from common import class_worker
from support import eventually

pytestmark = pytest.mark.needs("dotnet")

SHOP = """
import zhit

class Shop:
    def label(self):
        return zhit.label()

    def fail(self):
        raise ValueError("sold out")
"""


def test_the_access_log_has_the_trace_id_of_the_spans(site):
    def traces_of(label):
        return [line.get("trace") for line in map(json.loads, site.log("access").split("\n")[:-1]) if line.get("label") == label]

    site.write("shop.py", SHOP)
    class_worker(site, "shop:Shop", "--slots", "1", "--access-log", "access.log")
    trace = site.run(*fixtures.dotnet("Traces"), site.listener("--wait", "30s")).strip()
    eventually("the access log has the last page", lambda: traces_of("/patient"))
    assert traces_of("/traced") == [trace, trace]
    assert traces_of("/untraced") == [None]
