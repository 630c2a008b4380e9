"""`later`, and handles in sessions, with the same shop in Python and in C. The Java classes contain the checks."""

from pathlib import Path

import fixtures
import pytest
from common import class_worker

pytestmark = pytest.mark.needs("javac")

SHOP = """
import os, time

class Cart:
    sum = puts = 0
    def put(self, prices):
        self.sum, self.puts = self.sum + float(sum(prices)), self.puts + 1
        return self.sum
    def count(self):
        return self.puts

class Shop:
    handles = [Cart]
    def cart(self):
        return Cart()
    def total(self, cart):
        return cart.sum
    def refuse(self):
        raise KeyError("no tea")
    def crash(self):
        os.abort()
    def hang(self):
        while not os.path.exists("release"):
            time.sleep(0.01)

class Transaction(Shop):
    def __enter__(self):
        return self
    def __exit__(self, kind, *_):
        with open("endings", "a") as file:
            file.write("rollback" if kind else "commit")
"""
KINDS = ["class", pytest.param("native", marks=pytest.mark.needs("cc"))]


def start_shop(site, kind: str, name: str, slots: str) -> None:
    if kind == "class":
        site.write("carts.py", SHOP)
        class_worker(site, f"carts:{name}", "--slots", slots)
    else:
        site.worker("--slots", slots, "--server", "--", fixtures.c(Path(__file__).with_name("shop.c")))


def test_a_block_is_one_request_and_each_placeholder_knows_its_fate(site):
    assert site.run(*fixtures.java("Plans")) == "done\n"


@pytest.mark.needs("openssl")
@pytest.mark.parametrize("kind", KINDS)
def test_a_block_commits_only_if_every_call_returns(site, kind):
    start_shop(site, kind, "Transaction", "1")
    assert site.run(*fixtures.java("Blocks"), kind, site.tls_listener("--wait", "30s")) == "done\n"


@pytest.mark.parametrize("kind", KINDS)
def test_only_its_own_session_accepts_a_handle(site, kind):
    start_shop(site, kind, "Shop", "3")
    assert site.run(*fixtures.java("Sessions"), site.listener("--wait", "30s")) == "done\n"
