"""Each page gets a working connection of Django, a test never reaches the real database, and other databases get other pools."""

import contextlib
import sqlite3
import subprocess
import sys

import pytest
from pools import host
from support import equal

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


@pytest.fixture
def shop(site):
    """A site whose real database must keep its orders."""
    site.env["DJANGO_SETTINGS_MODULE"] = "settings"
    files = {"settings": SETTINGS, "pages": PAGES, "shop/__init__": "", "shop/models": MODELS, "shop/apps": APPS, "shop/tests": TESTS}
    for name, text in files.items():
        site.write(f"{name}.py", text)
    with contextlib.closing(sqlite3.connect(site.folder / "real.db", isolation_level=None)) as real:
        real.execute("create table shop_order as select 1 as id union select 2")
        yield site
        equal(real.execute("select count(*) from shop_order").fetchone(), (2,))


def run_tests(shop, **variables):
    return shop.run(sys.executable, "-m", "django", "test", "--noinput", "shop", env=variables)


def test_each_page_gets_a_working_connection(shop):
    equal(shop.run(sys.executable, "pages.py").split(), ["2", "2"])


def test_each_page_of_a_host_gets_a_working_connection(shop):
    equal(shop.run(sys.executable, "pages.py", host(shop, "shop", "shop.models:Orders")), "2\n")


def test_no_way_leads_a_test_to_the_real_database(shop):
    output = run_tests(shop, TEST_NAME="test.db")
    for text in "purged 1 left 0", "settings deletes 1", "parameters deletes 1", "alias fails: cannot use the database 'other'":
        assert text in output, output


def test_a_test_database_in_memory_is_refused(shop):
    output = run_tests(shop)
    assert "in_process=True" in output and "deletes" not in output, output


def test_a_pool_that_starts_early_gets_the_test_database(shop):
    assert "purged 1 left 0" in run_tests(shop, TEST_NAME="test.db", STARTS_EARLY="1")


def test_a_runner_without_the_command_gets_the_test_database(shop):
    assert "purged 1 left 0" in shop.run(sys.executable, "-c", RUNNER, env={"TEST_NAME": "test.db", "STARTS_EARLY": "1"})


CHOSEN = """
import os
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["DATABASE"]}}
"""
PAGE = """
import django, zhit
django.setup()
print(zhit.Pool("probe:Probe", pool="models").call("pool"), flush=True)
input()
"""


def pool_of(site, settings, database):
    variables = {"DJANGO_SETTINGS_MODULE": settings, "DATABASE": database}
    process = site.start(sys.executable, "page.py", env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    return int(process.stdout.readline())


def test_the_database_chooses_the_pool(site):
    for name, text in ("web.py", CHOSEN), ("tasks.py", CHOSEN), ("page.py", PAGE):
        site.write(name, text)
    live = pool_of(site, "web", "live.db")
    equal(pool_of(site, "tasks", "live.db"), live)
    assert pool_of(site, "web", "staging.db") != live
