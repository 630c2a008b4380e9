"""A page, its calls and its wait are spans, and the access log has the ID of their trace. Traces.cs checks the spans."""
# needs: dotnet

import json

import fixtures
from common import class_worker
from support import Site, equal, eventually

SHOP = """
import zhit

class Shop:
    def label(self):
        return zhit.label()

    def fail(self):
        raise ValueError("sold out")
"""


def traces_of(label):
    return [line.get("trace") for line in map(json.loads, site.log("access").split("\n")[:-1]) if line.get("label") == label]


with Site() as site:
    site.write("shop.py", SHOP)
    class_worker(site, "shop:Shop", "--slots", "1", "--access-log", "access.log")
    trace = site.run(*fixtures.dotnet("Traces"), site.listener("--wait", "30s")).strip()
    eventually("the access log has the last page", lambda: traces_of("/patient"))
    equal(traces_of("/traced"), [trace, trace])
    equal(traces_of("/untraced"), [None])
