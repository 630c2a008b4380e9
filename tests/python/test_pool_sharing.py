"""A process gets other servers than another process only for a reason, and the log names it."""

import os
import shutil
import socket
import sys
import zipapp

import pytest
from pools import User, pool_of, wait_for_end
from support import ROOT, Site, equal, eventually
from zhit._keeper import folders, loop, peers

READER = """
import importlib.util, os, tempfile
from probe import Probe

MODEL = os.environ.get("MODEL")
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
ISOLATED = "'probe:Probe', pool='name', isolated=True"
WATCHES = "'probe:Probe', watch=['rates.json', 'templates']"
TEMPLATE = """call(pool, 'run', 'open("template").read()')"""


@pytest.fixture(autouse=True)
def modules(site):
    site.write("reader.py", READER)


def test_the_variables_of_process_managers_do_not_count(site: Site) -> None:
    user = User(site, READS, env={**SAME, "LISTEN_FDS": "7"})
    first = user()
    equal(user("""call(pool, 'run', 'os.environ["LISTEN_PORT"], os.environ["LISTEN_FDS"]')"""), ("8080", "1"))
    managed = {"SUPERVISOR_PROCESS_NAME": "web_01", "INVOCATION_ID": "7", "WERKZEUG_RUN_MAIN": "true", "QT_QPA_FONTDIR": "/cv2/qt/fonts"}
    equal(pool_of(site, READS, **SAME, **managed, SHLVL="17"), first)


def test_the_log_names_the_variable_that_differs_but_not_its_value(site: Site) -> None:
    first = pool_of(site, READS, MODEL="german")
    french = pool_of(site, READS, MODEL="french", log="french")
    assert first != french == pool_of(site, READS, MODEL="french", log="french")
    eventually("the log has the reason", lambda: "differ in MODEL; " in site.log("french"))
    log = site.log("french")
    assert log.count("another pool") == 1 and "a name that no other deployment uses" in log and "german" not in log, log


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ("os.environ.update(DATABASE='staging')", "the environments differ in DATABASE"),
        ("os.environ.update(TERM='other')", "the environments differ in TERM"),
        ("sys.argv.append('--dry')", "the command lines differ"),
        ("sys.argv.__setitem__(0, 'other.py')", "the command lines differ"),
        ("sys.path.insert(0, 'staging')", "sys.path differs"),
        ("sys.warnoptions.append('ignore')", "the interpreter's options differ"),
    ],
)
def test_a_difference_at_the_first_use_counts_even_if_no_server_has_read_it(site: Site, change: str, reason: str) -> None:
    first, other = pool_of(site, "'probe:Probe'"), User(site, log="other")
    other(change)
    assert isinstance(second := other(), int) and second != first, second
    eventually("the log has the reason", lambda: reason in site.log("other"))


def test_processes_that_start_together_share_only_with_their_equals(site):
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


def test_isolated_only_ignores_the_name(site: Site) -> None:
    first = pool_of(site, ISOLATED)
    equal([pool_of(site, ISOLATED), pool_of(site, "'probe:Probe'")], [first, first])
    assert pool_of(site, ISOLATED, ANY="1") != first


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
