"""With a pool of connections, too, a test of Django never reaches the real database, and its runner can drop the test database."""

import os
import pwd
import signal
import sys
import tempfile
from pathlib import Path

import pytest
from support import equal, eventually

# Connection pools came with Django 5.1, which requires Python 3.10.
pytestmark = [pytest.mark.needs("psql", "pg_ctlcluster"), pytest.mark.since(3, 10)]

PROGRAMS = max(Path("/usr/lib/postgresql").glob("*/bin"), default=Path())  # Debian keeps them out of PATH.
SETTINGS = """
SECRET_KEY = "x"
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "shop", "OPTIONS": {"pool": True}}}
"""
SHOP = """
import zhit
from django.db import connection

class Shop:
    def database(self):
        with connection.cursor() as cursor:
            return cursor.execute("select current_database()").fetchone()[0]

shop = zhit.Pool(Shop)
"""
TESTS = """
from django.test import SimpleTestCase, TransactionTestCase
from shop import Shop, shop

class With(TransactionTestCase):
    def test(self):
        self.assertEqual([shop.call(Shop.database) for _ in range(2)], 2 * ["test_shop"])

class Without(SimpleTestCase):
    def test(self):
        self.assertRaisesMessage(RuntimeError, "no test database", shop.call, Shop.database)
"""


@pytest.fixture(scope="module")
def site(shared_site):
    site = shared_site
    with tempfile.TemporaryDirectory() as folder:
        site.env.update(DJANGO_SETTINGS_MODULE="settings", PGHOST=folder, PGUSER="shop", PGPORT="5432")
        for name, text in {"settings": SETTINGS, "shop": SHOP, "tests": TESTS}.items():
            site.write(f"{name}.py", text)
        owner = {"cwd": folder}
        if os.getuid() == 0:  # PostgreSQL refuses to run as root.
            owner["user"] = pwd.getpwnam("nobody").pw_uid
            os.chown(folder, owner["user"], -1)
        site.run(PROGRAMS / "initdb", "--no-sync", "--auth=trust", "--username=shop", "data", **owner)
        postgres = site.start(PROGRAMS / "postgres", "-F", "-D", "data", "-h", "", "-k", folder, **owner)
        try:
            eventually("PostgreSQL works", lambda: site.run("psql", "-XAtc", "select 1", "postgres", code=None) == "1\n")
            site.run("psql", "-Xc", "create database shop", "postgres")
            yield site
        finally:
            postgres.send_signal(signal.SIGINT)
            postgres.wait()


@pytest.mark.parametrize("case", ["tests.With", "tests.Without"])
def test_a_test_avoids_the_real_database_and_leaves_no_other(site, case):
    site.run(sys.executable, "-m", "django", "test", "--noinput", case)
    equal(site.run("psql", "-XAtc", "select datname from pg_database where datname like '%shop'", "postgres"), "shop\n")


def test_other_programs_reach_the_real_database(site):
    equal(site.run(sys.executable, "-c", "from shop import *; print(shop.call(Shop.database))"), "shop\n")
