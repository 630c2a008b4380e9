"""Each page gets a working connection of Django, and a test never reaches the real database."""

import contextlib
import sqlite3
import sys

import pytest
from support import equal, eventually

pytestmark = pytest.mark.slow

SETTINGS = """
import os
SECRET_KEY = "x"
INSTALLED_APPS = ["shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "real.db", "TEST": {"NAME": os.environ.get("TEST_NAME")}}}
DATABASES["other"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": "real.db"}  # No test asks for it, so it gets no test database.
"""
MODELS = """
import contextlib, sqlite3, zhit
from django.conf import settings
from django.db import connection, connections, models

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
    def purge_by(self, way):
        with contextlib.closing(WAYS[way]()) as raw:
            return raw.execute("delete from shop_order").rowcount

def by_other_alias():
    connections["other"].connect()
    return connections["other"].connection

WAYS = {
    "settings": lambda: sqlite3.connect(settings.DATABASES["default"]["NAME"], isolation_level=None),
    "parameters": lambda: sqlite3.connect(**connection.get_connection_params(), isolation_level=None),
    "alias": by_other_alias,
}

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
import sqlite3
from django.test import TransactionTestCase
from shop.models import WAYS, Order, Orders, orders

class Test(TransactionTestCase):
    def test_purge(self):
        Order.objects.create()
        try:
            with orders.open() as page:
                print("purged", page.purge(), "left", Order.objects.count())
        except RuntimeError as error:
            print(error)

    def test_other_ways(self):
        for way in WAYS:
            Order.objects.create()
            try:
                print(way, "deletes", orders.call(Orders.purge_by, way))
            except (RuntimeError, sqlite3.OperationalError) as error:
                print(way, "fails:", error)
"""
RUNNER = "import django; django.setup(); from django.test.runner import DiscoverRunner; DiscoverRunner().run_tests(['shop'])"


@pytest.fixture(autouse=True)
def shop_keeps_its_orders(site):
    site.env["DJANGO_SETTINGS_MODULE"] = "settings"
    files = {"settings": SETTINGS, "pages": PAGES, "shop/__init__": "", "shop/models": MODELS, "shop/apps": APPS, "shop/tests": TESTS}
    for name, text in files.items():
        site.write(f"{name}.py", text)
    with contextlib.closing(sqlite3.connect(site.folder / "real.db", isolation_level=None)) as real:
        real.execute("create table shop_order as select 1 as id union select 2")
        yield
        equal(real.execute("select count(*) from shop_order").fetchone(), (2,))


def run_tests(site, **variables):
    return site.run(sys.executable, "-m", "django", "test", "--noinput", "shop", env=variables)


def test_each_page_gets_a_working_connection(site):
    equal(site.run(sys.executable, "pages.py").split(), ["2", "2"])


def test_each_page_of_a_host_gets_a_working_connection(site):
    site.start("zhit", "serve", "--listen", site.folder / "shop.sock", "--", sys.executable, "-m", "zhit.host", "shop.models:Orders")
    eventually("zhit listens", (site.folder / "shop.sock").exists)
    equal(site.run(sys.executable, "pages.py", site.folder / "shop.sock"), "2\n")


def test_no_way_leads_a_test_to_the_real_database(site):
    output = run_tests(site, TEST_NAME="test.db")
    for text in "purged 1 left 0", "settings deletes 1", "parameters deletes 1", "alias fails: cannot use the database 'other'":
        assert text in output, output


def test_a_test_database_in_memory_is_refused(site):
    output = run_tests(site)
    assert "in_process=True" in output and "deletes" not in output, output


def test_a_pool_that_starts_early_gets_the_test_database(site):
    assert "purged 1 left 0" in run_tests(site, TEST_NAME="test.db", STARTS_EARLY="1")


def test_a_runner_without_the_command_gets_the_test_database(site):
    assert "purged 1 left 0" in site.run(sys.executable, "-c", RUNNER, env={"TEST_NAME": "test.db", "STARTS_EARLY": "1"})
