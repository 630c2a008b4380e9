"""A process gets other servers than another process only for a reason, and the log names it."""

import os
import shutil
import socket
import sys
import zipapp

import pytest
from pools import User, pool_of, wait_for_end
from support import ROOT, equal, eventually
from zhit._keeper import folders, loop, peers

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
SAME = {"MODEL": "german", "LISTEN_PORT": "8080"}
ISOLATED = "'probe:Probe', isolated=True"
WATCHES = "'probe:Probe', watch=['rates.json', 'templates']"
TEMPLATE = """call(pool, 'run', 'open("template").read()')"""


@pytest.fixture(autouse=True)
def modules(site):
    site.write("reader.py", READER)


def test_only_the_variables_and_arguments_that_servers_read_count(site):
    user = User(site, READS, env={**SAME, "LISTEN_FDS": "7"})
    first = user()
    equal(user("""call(pool, 'run', 'os.environ["LISTEN_PORT"], os.environ["LISTEN_FDS"]')"""), ("8080", "1"))
    equal(pool_of(site, READS, **SAME, TERM="other", COLOUR="red", words=["report"], log="late"), first)
    french = pool_of(site, READS, MODEL="french", LISTEN_PORT="8080", log="french")
    assert len({first, french, pool_of(site, READS, **SAME, words=["--dry"]), pool_of(site, READS, **SAME, OMP_NUM_THREADS="1")}) == 4
    equal(pool_of(site, READS, MODEL="french", log="french"), french)
    eventually("the log has the reason", lambda: "differ in MODEL" in site.log("french"))
    assert site.log("french").count("another pool") == 1 and "german" not in site.log("french")


def test_a_variable_that_is_read_later_gives_a_warning_and_counts_from_then_on(site):
    user = User(site, READS, env=SAME)
    first = user()
    equal(pool_of(site, READS, **SAME, COLOUR="red", log="late"), first)
    user("""call(pool, 'run', 'os.getenv("COLOUR")')""")
    eventually("the log has a warning", lambda: "differ in COLOUR; pass isolated=True" in site.log("user"))
    assert pool_of(site, READS, **SAME, COLOUR="blue") != first


def test_processes_that_start_together_learn_during_the_start_that_they_differ(site):
    users = [User(site, READS, env={"MODEL": model}) for model in "abab"]
    for user in users:
        user.send("""call(pool, 'run', 'os.getppid(), __import__("reader").MODEL')""")
    answers = [user.receive() for user in users]
    equal(([model for _, model in answers], len(set(answers))), (list("abab"), 2))


def test_a_socket_appears_only_when_its_keeper_listens(site, monkeypatch):
    listen, sightings = socket.socket.listen, []

    def look_and_listen(listener, backlog):
        sightings.append(folders.has_socket(str(site.folder)))
        listen(listener, backlog)

    monkeypatch.setattr(socket.socket, "listen", look_and_listen)
    path = str(site.folder / peers.USER_SOCKET)
    with loop._listen(path):
        assert sightings == [False]
        assert peers.is_listening(path)


def test_a_server_that_copies_the_environment_depends_on_all_of_it(site):
    site.write(
        "settings.py", "import os\nfrom probe import Probe\nALL = {k.lower(): v for k, v in os.environ.items()}\nclass All(Probe): pass"
    )
    assert pool_of(site, "'settings:All'") == pool_of(site, "'settings:All'", SHLVL="9") != pool_of(site, "'settings:All'", ANY="1")


def test_isolated_pools_and_tests_get_their_own_servers(site):
    first = pool_of(site, ISOLATED)
    equal(pool_of(site, ISOLATED, SUPERVISOR_PROCESS_NAME="web2"), first)
    shared = pool_of(site, "'probe:Probe'")
    assert len({first, pool_of(site, ISOLATED, ANY="1"), pool_of(site, ISOLATED, words=["a"]), shared}) == 4
    source = "import unittest, zhit\nclass Test(unittest.TestCase):\n  def test(self):\n    with zhit.Pool('probe:Probe').open() as it: print(it.pool())"
    site.write("test_probe.py", source)
    assert int(site.run(sys.executable, "-m", "unittest", "test_probe")) != shared


def test_an_edit_of_a_watched_file_gives_a_new_pool(site):
    site.write("templates/page.html", "old")
    pools = [pool_of(site, WATCHES), pool_of(site, WATCHES)]
    for name in "rates.json", "templates/page.html":
        site.write(name, "newer")
        pools.append(pool_of(site, WATCHES))
    assert pools[0] == pools[1] and len(set(pools)) == 3


def test_a_directory_that_was_created_again_gives_a_new_pool(site):
    for text in "old", "new":
        shutil.rmtree(site.folder / "release", ignore_errors=True)
        user = User(site, cwd=site.write("release/template", text).parent)
        equal(user(TEMPLATE), text)


def test_a_new_archive_with_the_class_and_zhit_gives_a_new_pool(site):
    shutil.copytree(ROOT / "python/zhit", site.folder / "archive/zhit")
    site.write("archive/__main__.py", "import zhit\nwith zhit.Pool('lib:Lib').open() as it: print(it.version, flush=True)\ninput()")
    for version in 1, 2:
        site.write("archive/lib.py", f"class Lib: version = {version}")
        zipapp.create_archive(site.folder / "archive", site.folder / "next.pyz")
        os.replace(site.folder / "next.pyz", site.folder / "app.pyz")
        process = site.start(sys.executable, "app.pyz", env={"PYTHONPATH": ""}, stdin=-1, stdout=-1)
        equal(int(process.stdout.readline()), version)


def test_the_servers_of_an_edited_module_end_even_if_the_old_pool_exists(site):
    user = User(site, READS)
    old = user()
    site.write("reader.py", READER + "# an edit")
    new = user(f"call(zhit.Pool({READS}))")
    wait_for_end(old)
    equal(user(), new)


def test_pools_that_start_within_one_second_are_listed_oldest_first(tmp_path, monkeypatch):
    created = []
    for moment in [1_800_000_000 + tenths / 10 for tenths in range(10)]:
        monkeypatch.setattr(folders.time, "time", lambda moment=moment: moment)
        created.append(folders.create(str(tmp_path), "family"))
    equal(folders.of_family(str(tmp_path), "family"), created)
