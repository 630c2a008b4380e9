"""Values and proxies work with Python 3.14, and zhit evaluates none of its lazy annotations."""

# needs: ${XDG_CACHE_HOME:-$HOME/.cache}/zhit/python-3.14/bin/python3.14

from support import ROOT, Site, equal
from versions import python, run_tests

SHOP = """
import zhit
from zhit._serve.session import Session

class Shop:
    def price(self, net: NotImported, tax: missing.Rate = 0) -> NotImported:
        return net

print(Session(Shop).answer(b'{"do":"list"}\\n').decode(), end="")
"""
SERVER = """
import zhit

def begin(resource: NotImported) -> NotImported:
    return resource

zhit.serve(begin, lambda state, request: state, setup=lambda: b"ready")
"""

run_tests("3.14")
with Site() as site:
    site.env["PYTHONPATH"] = str(ROOT / "python")
    equal(site.run(python("3.14"), "-c", SHOP), '{"value":["price(net, tax=...)"]}\n')
    site.worker("--server", "--", python("3.14"), site.write("shop.py", SERVER))
    equal(site.run("zhit", "client", "state"), "ready\n")
