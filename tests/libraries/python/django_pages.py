"""Each page gets a working connection of Django, and a test never reaches the real database."""

# .ci/run installs tests/libraries/example/requirements.txt there.
# needs: ${XDG_CACHE_HOME:-$HOME/.cache}/zhit/examples/bin/django-admin

import contextlib
import sqlite3

from pools import prepare
from support import Site, cache, equal, eventually

PYTHON = cache("examples") / "bin/python"
SETTINGS = """
import os
SECRET_KEY = "x"
INSTALLED_APPS = ["shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "real.db", "TEST": {"NAME": os.environ.get("TEST_NAME")}}}
"""
MODELS = """
import zhit
from django.db import connection, models

class Order(models.Model):
    id = models.AutoField(primary_key=True)

class Orders:
    @classmethod
    def count(cls):
        return Order.objects.count()
    @classmethod
    def drop(cls):
        cls.count()
        connection.connection.close()  # As after a restart of the database.
    def purge(self):
        return Order.objects.all().delete()[0]

orders = zhit.Pool(Orders)
"""
APPS = """
import os
from django.apps import AppConfig

class Shop(AppConfig):
    name = "shop"
    def ready(self):
        if "STARTS_EARLY" in os.environ:
            from shop.models import orders
            orders.start()
"""
PAGES = """
import django, sys, zhit
django.setup()
from shop.models import Orders, orders
pool = zhit.Pool(Orders, address=sys.argv[1], wait=60) if sys.argv[1:] else orders
with pool.open() as page:
    page.drop()
with pool.open() as page:
    print(page.count())
if pool is orders:
    pool.ask_all(Orders.drop)
    print(*pool.ask_all(Orders.count).results.values())
"""
TESTS = """
from django.test import TransactionTestCase
from shop.models import Order, orders

class Test(TransactionTestCase):
    def test_purge(self):
        Order.objects.create()
        try:
            with orders.open() as page:
                print("purged", page.purge(), "left", Order.objects.count())
        except RuntimeError as error:
            print(error)
"""

with Site() as site, contextlib.closing(sqlite3.connect(site.folder / "real.db", isolation_level=None)) as real:
    prepare(site)
    site.env["DJANGO_SETTINGS_MODULE"] = "settings"
    files = {"settings": SETTINGS, "pages": PAGES, "shop/__init__": "", "shop/models": MODELS, "shop/apps": APPS, "shop/tests": TESTS}
    for name, text in files.items():
        site.write(f"{name}.py", text)
    real.execute("create table shop_order as select 1 as id union select 2")

    equal(site.run(PYTHON, "pages.py").split(), ["2", "2"])
    site.start("zhit", "serve", "--listen", site.folder / "shop.sock", "--", PYTHON, "-m", "zhit.host", "shop.models:Orders")
    eventually("zhit listens", (site.folder / "shop.sock").exists)
    equal(site.run(PYTHON, "pages.py", site.folder / "shop.sock"), "2\n")

    def test(**variables: str) -> str:
        output = site.run(PYTHON, "-m", "django", "test", "--noinput", "shop", env=variables)
        equal(real.execute("select count(*) from shop_order").fetchone(), (2,))
        return output

    assert "purged 1 left 0" in test(TEST_NAME="test.db")
    assert "in_process=True" in test()
    assert "purged 1 left 0" in test(TEST_NAME="test.db", STARTS_EARLY="1")
    RUNNER = "import django; django.setup(); from django.test.runner import DiscoverRunner; DiscoverRunner().run_tests(['shop'])"
    assert "purged 1 left 0" in site.run(PYTHON, "-c", RUNNER, env={"TEST_NAME": "test.db", "STARTS_EARLY": "1"})
