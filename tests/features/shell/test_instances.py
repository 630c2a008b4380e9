"""`--new` constructs a Python class, and its `__exit__` learns whether the Hit succeeded."""

import json

import pytest
from support import Site, eventually

from .rig import PYTHON_PATH, Client, host, serve


@pytest.fixture(scope="module")
def site(shared_site):
    return shared_site


@pytest.fixture(scope="module")
def client(site):
    return serve(site, "python", "Transaction")


def seen_by_exit(site: Site, name: str) -> str:
    path = site.folder / name
    return path.read_text() if path.exists() else ""


def test_new_passes_arguments_to_the_constructor_and_a_success_commits(site, client):
    site.write("data", "tea")
    assert client.run("--new", "=own", "--new", "data@data", "--call", "read")[0] == b"tea"
    assert seen_by_exit(site, "own") == "no error"


def test_methods_needs_no_constructor_arguments(client):
    assert b"read(" in client.run("--methods")[0]


def test_an_exception_prints_its_traceback_and_rolls_back(site, client):
    client.fails("--new", "=failed", "--call", "fail", says=("Broken", "as you asked", "library.py", "in fail"))
    assert eventually("__exit__ has run", lambda: seen_by_exit(site, "failed")) != "no error"


def test_a_wrong_constructor_argument_is_named(client):
    client.fails("--new", "=unused", "--new", "wrong:=1", "--call", "read", says=("TypeError", "wrong"))


def test_a_failed_commit_leaves_the_destination_unchanged(site, client):
    target = site.write("target", "old")
    client.fails("--new", "=late", "--new", "commits:=false", "--call", "read", "--into", "target", says=("cannot commit",))
    assert target.read_text() == "old"


@pytest.mark.parametrize(
    ("name", "words", "code", "seen"),
    [
        ("stored", ("--call", "read", "--into", "stored.out"), 0, "no error"),
        ("unwritten", ("--new", "@/dev/stdin", "--call", "read", "--into", "/dev/full"), 2, "Lost"),
        ("unwanted", ("--call", "read", "--into", "unwanted.out", "--no-empty"), 1, "RuntimeError"),
    ],
)
def test_a_download_commits_only_if_it_is_stored(site, client, name, words, code, seen):
    client.run("--new", f"={name}", *words, stdin=b"tea", code=code)
    assert eventually("__exit__ has run", lambda: seen_by_exit(site, name)) == seen


def test_a_session_commits_only_with_last(site, client):
    with client.shared_hit() as hit:
        assert hit.call("read", "--new", "=last", "--new", "@/dev/stdin", stdin=b"tea") == b"tea"
        assert seen_by_exit(site, "last") == ""
        assert hit.call("read", "--last") == b"tea"
        assert seen_by_exit(site, "last") == "no error"


def test_close_rolls_back_and_says_so(site, client):
    key = client.run("--open")[0].decode().strip()
    Client(site, "--hit", key).call("read", "--new", "=lost")
    Client(site, "--hit", key).fails("--new", "=again", "--call", "read")
    Client(site).fails("--close", key, says=("may roll back", "--last"))
    assert eventually("__exit__ has run", lambda: seen_by_exit(site, "lost")) == "Lost"


KILLED_CALL = "mkfifo in; zhit client -v --call read @- <>in 2>log & until grep -qs 'got slot' log; do sleep 0.01; done; kill -9 $!"

# Opening the pipe returns once the call is reading its argument.
UNSENT_CALL = "rm -f json; mkfifo json; zhit client --call read :=@json >/dev/null 2>&1 & exec 3>json"

# The first call succeeds, but keeps the Hit until its result is read.
BUSY_CALL = """mkfifo out; zhit client --call large --into out & exec 3<out; head -c 1 <&3
    zhit client --wait 100ms --call read; [ $? = 5 ] || exit 9
    cat <&3 >/dev/null; wait $! || exit 8"""

# The second call cannot even print that it is busy, because its pipe has no reader.
BUSY_UNREAD_CALL = """mkfifo held unread; zhit client --call large --into held & exec 3<held; head -c 1 <&3
    exec 4<>unread 5>unread 4<&-; zhit client --json --wait 100ms --call read >&5
    cat <&3 >/dev/null; wait $! || exit 8"""


@pytest.mark.parametrize(
    ("name", "rest", "code", "seen"),
    [
        ("success", "zhit client --call read", 0, "no error"),
        ("listed", "zhit client --methods", 0, "no error"),
        ("last-call", "zhit client --last --call read", 0, "no error"),
        ("failed-script", "exit 9", 9, "Lost"),
        ("failed-call", "zhit client --call fail; zhit client --call read", 1, "Lost"),
        ("plain-request", """printf '{"method":"fail"}\\n' | zhit client""", 1, "Lost"),
        ("refused-download", "zhit client --call read --into file --no-empty; true", 1, "Lost"),
        ("killed-call", KILLED_CALL, 1, "Lost"),
        ("missing-file", "zhit client --call read :=@missing; true", 1, "Lost"),
        ("bad-json", "zhit client --call read :={; true", 1, "Lost"),
        ("unknown-flag", "zhit client --call read --unknown; true", 1, "Lost"),
        ("unwritable", "zhit client --call read --into missing/file; true", 1, "Lost"),
        ("explicit-hit", 'env -u ZHIT_HIT zhit client --hit "$ZHIT_HIT" --call read :={; true', 1, "Lost"),
        ("busy", BUSY_CALL, 1, "Lost"),
        ("busy-unread", BUSY_UNREAD_CALL, 1, "Lost"),
        ("constructor", "zhit client --new :=@missing --methods; true", 1, "Lost"),
        ("killed-early", f"{UNSENT_CALL}; kill -9 $!; wait", 1, "Lost"),
        ("outliving", UNSENT_CALL, 1, "Lost"),
        ("help", "zhit client --call read --help", 0, "no error"),
        ("failed-listing", "zhit client --methods >/dev/full; zhit client --methods --unknown; true", 0, "no error"),
        ("other-hit", "ZHIT_HIT= zhit client --call read :={; true", 0, "no error"),
        ("last-after-failure", "zhit client --call fail; zhit client --last --call read; true", 1, "Lost"),
        ("last-after-unsent", "zhit client --call read :={; zhit client --last --call read || exit 7", 7, "Lost"),
        ("last-listing", "zhit client --call read :={; zhit client --last --methods || exit 7", 7, "Lost"),
        ("last-after-plain", """printf '{"method":"fail"}\\n' | zhit client; zhit client --last --call read""", 1, "Lost"),
    ],
)
def test_hold_commits_only_if_the_script_and_all_its_calls_succeed(site, client, name, rest, code, seen):
    client.run("--hold", "--", "sh", "-c", f"zhit client --new ={name} --call read; {rest}", code=code)
    assert eventually("__exit__ has run", lambda: seen_by_exit(site, name)) == seen


def test_a_failed_call_spoils_only_its_own_hold(site, client):
    site.worker("--pool", "inner", "--server", "--", *host("Transaction"), env=PYTHON_PATH)
    inner = "zhit client --pool inner --hold -- sh -c 'zhit client --new =inner --call read; zhit client --call read :={; true'"
    client.run("--hold", "--", "sh", "-c", f"zhit client --new =outer --call read; {inner}; true")
    assert seen_by_exit(site, "outer") == "no error"
    assert eventually("__exit__ has run", lambda: seen_by_exit(site, "inner")) == "Lost"


@pytest.mark.parametrize(
    ("name", "rest"),
    [
        ("stopped-holder", "kill -STOP $PPID; zhit client --call read; kill -CONT $PPID"),
        ("head", "zhit client --call large | { head -c 1; zhit client --call read; }"),
        ("loop", "zhit client --call large | { head -c 1; zhit client --call read; cat; }"),
        ("loop-with-last", "zhit client --call large | { head -c 1; zhit client --last --call read; cat; }"),
    ],
)
def test_hold_commits_although_a_process_is_slow_or_stops_reading(site, client, name, rest):
    client.run("--hold", "--", "sh", "-ec", f"zhit client --new ={name} --call read; {rest}")
    assert seen_by_exit(site, name) == "no error"


def test_last_commits_after_a_handled_failure_in_a_hit_from_open(site, client):
    with client.shared_hit() as hit:
        hit.fails("--new", "=handled", "--call", "fail")
        hit.call("read", "--last")
    assert seen_by_exit(site, "handled") == "no error"


@pytest.mark.parametrize("into", ["", "--into -"])
@pytest.mark.parametrize(("name", "stdout", "seen"), [("file", "result", "no error"), ("full-disk", "/dev/full", "Lost")])
def test_a_call_commits_only_after_it_has_written_to_stdout(site, client, into, name, stdout, seen):
    # Without the wait, the commit races with the write.
    for attempt in range(5):
        path = f"{name}-{len(into)}-{attempt}"
        site.run("sh", "-c", f"{' '.join(client.command)} --new ={path} --call large {into} >{stdout}; true")
        assert eventually("__exit__ has run", lambda path=path: seen_by_exit(site, path)) == seen


def test_hold_commits_after_a_reload_has_replaced_a_program_with_a_server():
    with Site() as site:

        def write_layout(handler: object) -> str:
            return str(site.write("layout.yaml", json.dumps({"cluster": "shop", "pools": {"default": {"handler": handler}}})))

        site.env.update(PYTHON_PATH, ZHIT_LAYOUT=write_layout(["cat"]))
        site.worker()
        write_layout({"server": host("Transaction")})
        site.run("zhit", "reload")
        Client(site).run("--hold", "--", "zhit", "client", "--new", "=reloaded", "--call", "read")
        assert eventually("__exit__ has run", lambda: seen_by_exit(site, "reloaded")) == "no error"


def test_hold_fails_if_its_commit_fails(client):
    client.fails("--hold", "--", "sh", "-c", "zhit client --new =refused --new commits:=false --call read", says=("cannot commit",))


def test_hold_reports_a_failed_close_after_a_call_that_was_never_sent(site):
    site.worker("--pool", "unsaved", "--server", "--", *host("Unsaved"), env=PYTHON_PATH)
    script = "zhit client --call edit; zhit client --call edit :=@missing || true"
    Client(site, "--pool", "unsaved").fails("--hold", "--", "sh", "-c", script, says=("cannot save",))


def test_hold_accepts_a_handled_failure_if_no_instance_can_roll_back(client):
    client.run("--hold", "--", "sh", "-c", "zhit client --new wrong:=1 --call read || true")


def test_hold_rolls_back_if_a_download_cannot_be_written(site, client):
    script = "printf tea | zhit client --new =full --new @/dev/stdin --call read --into /dev/full; true"
    client.run("--hold", "--", "sh", "-c", script, code=1)
    assert eventually("__exit__ has run", lambda: seen_by_exit(site, "full")) == "Lost"


def test_hold_accepts_a_generator_that_is_cut_short_if_its_class_has_no_exit(site):
    script = "zhit client --call countdown start:=100000000 | head -n 1"
    site.worker("--pool", "plain", "--server", "--", *host("Library"), env=PYTHON_PATH)
    assert Client(site, "--pool", "plain").run("--hold", "--", "sh", "-ec", script)[0] == b"100000000\n"
