"""zhit evaluates none of the lazy annotations of Python 3.14."""

import sys

import pytest
from support import equal

pytestmark = pytest.mark.modes("python314")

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


def test_the_list_of_methods_evaluates_no_annotation(site):
    equal(site.run(sys.executable, "-c", SHOP), '{"value":["price(net, tax=...)"]}\n')


def test_serve_evaluates_no_annotation(site):
    site.worker("--server", "--", sys.executable, site.write("shop.py", SERVER))
    equal(site.run("zhit", "client", "state"), "ready\n")
