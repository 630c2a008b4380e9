"""A sandbox ends with all its processes and files, and cannot make zhit say or do something false."""
# needs: cc landlock

import json
import os
import shutil
import signal
import sys
from pathlib import Path

import fixtures
from support import ROOT, Site, equal, eventually, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit

SERVER = fixtures.c(fixtures.TESTS / "sandbox/server.c", "-g")
CHILDREN = """
    ZHIT_KEEP=1 sleep 1000 >/dev/null 2>&1 & echo $!
    env -i timeout 1000 sleep 1000 >/dev/null 2>&1 & echo $!
    mkdir -p a/b && touch a/b/c 2>/dev/null; ln -s "$1" link; pwd"""


def start(pool, *words):
    return site.worker("--pool", pool, "--sandbox", *words, env={"TMPDIR": str(temporary)})


def ask(pool, request, *flags, code=0):
    return site.run("zhit", "client", "--pool", pool, "--wait", "60s", *flags, request, code=code)


def has_ended(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except OSError:
        return True


def ends_whole(reply):
    *children, home = reply.split()
    assert home.startswith(f"{temporary}/zhit-sandbox-"), home
    eventually("the children have ended", lambda: all(map(has_ended, children)))
    eventually("the private directory is removed", lambda: not os.path.exists(home))
    assert precious.exists()


with Site() as site:
    precious = site.write("tmp/precious/file", "")
    temporary = precious.parent.parent.resolve()
    children = CHILDREN.replace("$1", str(precious.parent))

    start("handler", "--", "sh")
    ends_whole(ask("handler", children))
    start("once", "--server", "--max-hits", "1", "--processes", "1", "--", SERVER)
    ends_whole(ask("once", children))

    # A cleaner removes the base of the private directories, and another process takes its name.
    cleaned = start("cleaned", "--", "sh")
    old = Path(ask("cleaned", "pwd").strip()).parent
    eventually("the base is empty", lambda: not list(old.iterdir()))
    old.rmdir()
    old.mkdir()
    new = Path(ask("cleaned", "pwd").strip()).parent
    equal((new != old, new.parent, new.stat().st_mode & 0o777), (True, temporary, 0o700))
    cleaned.terminate()
    cleaned.wait()
    equal((new.exists(), old.exists()), (False, True))
    old.rmdir()

    # The broker ends the children of a killed worker, and the next worker removes their files.
    killed = start("killed", "--server", "--", SERVER)
    reply = ask("killed", children)
    killed.kill()
    killed.wait()
    start("killed", "--", "sh")
    ends_whole(reply)

    # timeout(1) ends only its command, and a tracer of the server's own stops no deadline.
    start("server", "--server", "--processes", "1", "--record-failed", "records", "--", SERVER)
    pid = ask("server", "echo $PPID")
    equal(ask("server", "timeout 0.01 sleep 1000; echo $? $PPID"), f"124 {pid}")
    ask("server", "hold", "--timeout", "500ms", code=124)
    eventually("the server has ended", lambda: has_ended(int(pid)))

    # A failed request keeps its text, the log has the advice, and its record can be replayed.
    ask("server", f"cat {precious}", code=1)
    assert "the server has failed a request; it runs in a sandbox; to list what this refuses: strace" in site.log("worker")
    (record,) = eventually("there is a record", lambda: [one for one in site.folder.glob("records/*") if b"cat /" in one.read_bytes()])
    site.run("zhit", "client", "--pool", "server", "--replay", record, code=None)
    equal(site.log("run").count("the command has failed") >= 2, True)

    # Only without a sandbox does a server get the page's own connection.
    for name, flags, is_lent in ("lent", [], True), ("unlent", ["--sandbox"], False):
        worker = site.worker("--pool", name, *flags, "--server", "--", SERVER)
        with zhit.Hit(site.listener("--pool", name, "--wait", "60s", address=f"{name}.sock")) as hit:
            for _ in range(2):  # A loan could also begin after the first request.
                peers = set(map(int, hit.ask(b"peers").split()))
                equal((name, worker.pid in peers, os.getpid() in peers), (name, True, is_lent))

    # A server that has only peeked at a request may have run it.
    start("peek", "--server", "--", SERVER, "peek")
    with raises(zhit.Lost) as caught, zhit.Hit(site.listener("--pool", "peek", "--wait", "60s", address="peek.sock")) as hit:
        hit.ask(b"once")
    assert caught[0].may_have_run, caught
    assert "it runs in a sandbox" in str(caught[0]), caught
    equal(eventually("the server has peeked", lambda: site.log("worker").count("peeked")), 1)

    workers = json.loads(site.run("zhit", "ping", "--format", "json", code=None).splitlines()[0])["workers"]
    equal({worker["pool"] for worker in workers if not worker["sandbox"]}, {"lent"})
    rows = {line.split()[0]: line.split()[4] for line in site.run("zhit", "ping", code=None).splitlines() if len(line.split()) > 4}
    equal([rows["POOL"], rows["lent"], rows["handler"]], ["SANDBOX", "no", "yes"])

    # A handler below a link to the latest release still counts as present after the old release is removed.
    for release in "1", "2":
        site.write(f"releases/{release}/convert", f"#!/bin/sh\necho {release}\n").chmod(0o755)
    (current := site.folder / "current").symlink_to("releases/1")
    words = "zhit", "worker", "--pool", "linked", "--sandbox", "--", "./convert"
    site.start(*words, log="worker", cwd=current, env={"PWD": str(current), "TMPDIR": str(temporary)})
    equal(ask("linked", "x"), "1\n")
    current.unlink()
    current.symlink_to("releases/2")
    shutil.rmtree(site.folder / "releases/1")
    equal(ask("linked", "x"), "2\n")
    equal(site.run("zhit", "reload", "--pool", "linked").split()[-1], "done")  # The worker looks at its program.
    workers = json.loads(site.run("zhit", "ping", "--format", "json", code=None).splitlines()[0])["workers"]
    equal([worker["server"] for worker in workers if worker["pool"] == "linked"], ["working"])

    # This worker exits while a debugger still reads the core file.
    ask("server", "kill -SEGV $PPID; exec sleep 1000", code=6)  # A command that ends could be answered before the signal arrives.
    for worker in site.processes:
        worker.send_signal(signal.SIGTERM)
    eventually("the workers have removed their directories", lambda: not list(temporary.glob("zhit-sandbox-*")))
