"""Processes with other databases of Django do not share a pool, even if it has a name."""

# .ci/run installs tests/libraries/example/requirements.txt there.
# needs: ${XDG_CACHE_HOME:-$HOME/.cache}/zhit/examples/bin/django-admin

import subprocess

from pools import prepare
from support import Site, cache, equal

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


def pool_of(settings, database):
    variables = {"DJANGO_SETTINGS_MODULE": settings, "DATABASE": database}
    process = site.start(cache("examples") / "bin/python", "page.py", env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    return int(process.stdout.readline())


with Site() as site:
    prepare(site)
    for name, text in ("web.py", SETTINGS), ("tasks.py", SETTINGS), ("page.py", PAGE):
        site.write(name, text)
    live = pool_of("web", "live.db")
    equal(pool_of("tasks", "live.db"), live)
    assert pool_of("web", "staging.db") != live
