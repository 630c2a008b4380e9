"""With a pool of connections, too, a test of Django never reaches the real database, and its runner can drop the test database."""

# .ci/run installs tests/libraries/example/requirements.txt there.
# needs: ${XDG_CACHE_HOME:-$HOME/.cache}/zhit/examples/bin/django-admin psql

import os
import pwd
import signal
import tempfile
from pathlib import Path

from pools import prepare
from support import Site, cache, equal, eventually

PYTHON = cache("examples") / "bin/python"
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

with Site() as site, tempfile.TemporaryDirectory() as folder:
    prepare(site)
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
        for case in "tests.With", "tests.Without":
            site.run(PYTHON, "-m", "django", "test", "--noinput", case)
        equal(site.run("psql", "-XAtc", "select datname from pg_database where datname like '%shop'", "postgres"), "shop\n")
        equal(site.run(PYTHON, "-c", "from shop import *; print(shop.call(Shop.database))"), "shop\n")
    finally:
        postgres.send_signal(signal.SIGINT)
        postgres.wait()
