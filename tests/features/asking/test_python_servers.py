"""`zhit broadcast --call` with a Python class, and `ask_all` of this release and the previous one."""

import json
import sys

import pytest
from support import PATIENCE, ROOT, previous_release

SHOP = """
class Shop:
    def total(self): return 0

    @classmethod
    def echo(cls, value, times: int = 1): return value

    @staticmethod
    def refuse(): raise KeyError("basket")
"""
ASK = """
import shop, zhit
pool = zhit.Pool(shop.Shop, address="shop.sock", pool="shop")
for answers in pool.ask_all(shop.Shop.echo, 5), pool.ask_all(shop.Shop.refuse):
    print(*answers.results.values(), *(f"{name.split('/')[0]}:{type(error).__name__}" for name, error in sorted(answers.failed.items())))
"""
# Most JSON libraries would round, reorder or refuse these.
EXACT = '{"z":1208925819614629174706176,"a":["\\ud800",1.0,-0.0]}'


@pytest.fixture
def shop(cluster):
    site = cluster.site
    site.write("shop.py", SHOP)
    site.env.update(ZHIT_HOST="alpha", PYTHONPATH=f"{ROOT / 'python'}:{site.folder}")
    for host in ("alpha", "beta"):
        place = ["--layout", "cluster.yaml", "--host", host, "--pool", "shop"]
        site.start("zhit", "worker", *place, "--broadcast-to-server", "--server", "--", sys.executable, "-m", "zhit.host", "shop:Shop")
        site.run("zhit", "ping", host, *place, "--wait-ready", f"{PATIENCE}s")
    cluster.await_route("beta")
    return site


def broadcast(shop, *words, code=0):
    return shop.run("zhit", "broadcast", "--layout", "cluster.yaml", "--pool", "shop", "--to", "alpha", *words, code=code)


def test_json_has_each_value_and_error_as_the_client_prints_it(shop):
    for form in ("json", "jsonl"):
        assert f'"value":{EXACT}}}]' in broadcast(shop, "--format", form, "--call", "echo", f"value:={EXACT}")
    assert broadcast(shop, "--no-names", "--call", "echo", f"value:={EXACT}") == f"{EXACT}\n"
    (worker,) = json.loads(broadcast(shop, "--json", "--call", "refuse", code=1))["members"]
    error = worker["servers"][0]["error"]
    assert (worker["verdict"], error["class"], 'raise KeyError("basket")' in error["traceback"]) == ("failed", "KeyError", True)


def test_only_class_methods_are_listed(shop):
    assert broadcast(shop, "--methods") == "alpha/w1 (1)\n  echo(value, int64 times=...)\n  refuse()\n"
    broadcast(shop, "reload", code=1)


def test_ask_all_reports_a_host_that_its_layout_lacks(shop):
    assert shop.run(sys.executable, "-c", ASK) == "5 beta:Lost\nalpha:KeyError beta:Lost\n"


@pytest.mark.needs("git")
def test_ask_all_of_the_previous_release_gets_values_and_exceptions(shop):
    _, commit = previous_release()
    if not shop.run("git", "-C", ROOT, "cat-file", "-t", commit, code=None):
        pytest.skip("needs the history of git")
    shop.run("git", "-C", ROOT, "archive", "--output", shop.folder / "released.tar", commit, "python", "libraries/python")
    shop.run("tar", "xf", "released.tar")
    env = {"PYTHONPATH": str(shop.folder / "python"), "ZHIT_LAYOUT": "cluster.yaml"}
    assert shop.run(sys.executable, "-c", ASK, env=env) == "5 5\nalpha:KeyError beta:KeyError\n"
