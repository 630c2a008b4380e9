"""A process gets other servers than another process only for a reason, and the log names it."""

# needs: python3

import os
import shutil
import sys
import zipapp

from pools import User, prepare, wait_for_end
from support import ROOT, Site, equal, eventually

READER = """
import importlib.util, os, subprocess, sys, tempfile, urllib.request
from probe import Probe

MODEL, IS_DRY, PROGRAM = os.environ.get("MODEL"), "--dry" in sys.argv, sys.argv[0]
os.environ.get("TERM"), urllib.request.getproxies()
with tempfile.TemporaryDirectory() as folder:
    with open(f"{folder}/generated.py", "w") as file:
        file.write("pass")
    spec = importlib.util.spec_from_file_location("generated", file.name)
    spec.loader.exec_module(importlib.util.module_from_spec(spec))

class Reader(Probe):
    pass
"""
READS = "'reader:Reader'"


def pool_of(arguments=READS, words=(), log="user", **env):
    """The user stays, and so does its pool."""
    user = User(site, arguments, log=log, env=env, words=words)
    users.append(user)
    pool = user()
    assert isinstance(pool, int), pool
    return pool


def end_all():
    while users:
        users.pop().kill()


with Site() as site:
    prepare(site)
    site.write("reader.py", READER)
    users = []

    first = pool_of(MODEL="german", LISTEN_PORT="8080", LISTEN_FDS="7")
    equal(users[0]("""call(pool, 'run', 'os.environ["LISTEN_PORT"], os.environ["LISTEN_FDS"]')"""), ("8080", "1"))
    SAME = {"MODEL": "german", "LISTEN_PORT": "8080"}
    equal(pool_of(**SAME, TERM="other", COLOUR="red", words=["report"], log="late"), first)
    french = pool_of(MODEL="french", LISTEN_PORT="8080", log="french")
    assert len({first, french, pool_of(**SAME, words=["--dry"]), pool_of(**SAME, OMP_NUM_THREADS="1")}) == 4
    equal(pool_of(MODEL="french", log="french"), french)
    eventually("the log has the reason", lambda: "differ in MODEL" in site.log("french"))
    assert site.log("french").count("another pool") == 1 and "german" not in site.log("french")

    # A variable that is read later gives a warning, and counts from then on.
    users[0]("""call(pool, 'run', 'os.getenv("COLOUR")')""")
    eventually("the log has a warning", lambda: "differ in COLOUR; pass isolated=True" in site.log("user"))
    assert pool_of(**SAME, COLOUR="blue") != first
    end_all()

    # Processes that start together learn only during the start that they differ.
    users = [User(site, READS, env={"MODEL": model}) for model in "abab"]
    for user in users:
        user.send("""call(pool, 'run', 'os.getppid(), __import__("reader").MODEL')""")
    answers = [user.receive() for user in users]
    equal(([model for _, model in answers], len(set(answers))), (list("abab"), 2))
    end_all()

    # A server that copies the environment depends on all of it.
    site.write(
        "settings.py", "import os\nfrom probe import Probe\nALL = {k.lower(): v for k, v in os.environ.items()}\nclass All(Probe): pass"
    )
    assert pool_of("'settings:All'") == pool_of("'settings:All'", SHLVL="9") != pool_of("'settings:All'", ANY="1")
    end_all()

    ISOLATED = "'probe:Probe', isolated=True"
    first = pool_of(ISOLATED)
    equal(pool_of(ISOLATED, SUPERVISOR_PROCESS_NAME="web2"), first)
    assert len({first, pool_of(ISOLATED, ANY="1"), pool_of(ISOLATED, words=["a"]), pool_of("'probe:Probe'")}) == 4
    TEST = "import unittest, zhit\nclass Test(unittest.TestCase):\n  def test(self):\n    with zhit.Pool('probe:Probe').open() as it: print(it.pool())"
    site.write("test_probe.py", TEST)
    assert int(site.run(sys.executable, "-m", "unittest", "test_probe")) != users[-1]()
    end_all()

    # Files of `watch`, and a directory that was created again.
    WATCHES = "'probe:Probe', watch=['rates.json', 'templates']"
    site.write("templates/page.html", "old")
    pools = [pool_of(WATCHES), pool_of(WATCHES)]
    for name in "rates.json", "templates/page.html":
        site.write(name, "newer")
        pools.append(pool_of(WATCHES))
    assert pools[0] == pools[1] and len(set(pools)) == 3
    TEMPLATE = """call(pool, 'run', 'open("template").read()')"""
    for text in "old", "new":
        shutil.rmtree(site.folder / "release", ignore_errors=True)
        users.append(User(site, cwd=site.write("release/template", text).parent))
        equal(users[-1](TEMPLATE), text)
    end_all()

    # An archive with the class and with zhit.
    shutil.copytree(ROOT / "python/zhit", site.folder / "archive/zhit")
    site.write("archive/__main__.py", "import zhit\nwith zhit.Pool('lib:Lib').open() as it: print(it.version, flush=True)\ninput()")
    for version in 1, 2:
        site.write("archive/lib.py", f"class Lib: version = {version}")
        zipapp.create_archive(site.folder / "archive", site.folder / "next.pyz")
        os.replace(site.folder / "next.pyz", site.folder / "app.pyz")
        process = site.start(sys.executable, "app.pyz", env={"PYTHONPATH": ""}, stdin=-1, stdout=-1)
        equal(int(process.stdout.readline()), version)

    # In one process, the servers of an edited module end, even if the old Pool still exists.
    user = User(site, READS)
    old = user()
    site.write("reader.py", READER + "# an edit")
    new = user(f"call(zhit.Pool({READS}))")
    wait_for_end(old)
    equal(user(), new)
