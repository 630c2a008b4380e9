"""A page, its calls and its wait are spans, and the access log has the ID of their trace. Traces.cs checks the spans."""
# needs: dotnet

import json
import sys
from pathlib import Path

from support import LIBRARIES, ROOT, Site, equal, eventually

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
    server = (sys.executable, "-m", "zhit.host", "shop:Shop")
    site.worker(
        "--slots", "1", "--access-log", "access.log", "--server", "--", *server, env={"PYTHONPATH": f"{site.folder}:{ROOT / 'python'}"}
    )
    page = site.run(LIBRARIES / "dotnet/compile", "--cached", LIBRARIES / "dotnet/Zhit.cs", Path(__file__).resolve().with_name("Traces.cs"))
    trace = site.run("dotnet", page.strip(), site.listener("--wait", "30s")).strip()
    eventually("the access log has the last page", lambda: traces_of("/patient"))
    equal(traces_of("/traced"), [trace, trace])
    equal(traces_of("/untraced"), [None])
