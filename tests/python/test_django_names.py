"""Processes with other databases of Django do not share a pool, even if it has a name."""

import subprocess
import sys

import pytest
from support import equal

pytestmark = pytest.mark.slow

SETTINGS = """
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
    for name, text in ("web.py", SETTINGS), ("tasks.py", SETTINGS), ("page.py", PAGE):
        site.write(name, text)
    live = pool_of(site, "web", "live.db")
    equal(pool_of(site, "tasks", "live.db"), live)
    assert pool_of(site, "web", "staging.db") != live
