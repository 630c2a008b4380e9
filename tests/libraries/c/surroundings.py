"""Below a worker, a server with zhit.h logs its lines at once, ends in order, has enough stack, and works below a wrapper."""
# needs: cc

import resource
import socket

import fixtures
from support import PATIENCE, Site, equal, eventually

# Each wrapper stays the parent of the server. The last two reuse descriptor 3, as xvfb-run does, and the one of the loans.
WRAPPERS = {
    "./lasting setup; exit": "1",
    "./lasting setup </dev/null; exit": "1",
    "./lasting setup 3>&1; exit": "1",
    "ZHIT_LEND=3 ./lasting setup 3<>other; exit": "0",
}


def ask(site: Site, request: str, code: int = 0) -> str:
    return site.run("zhit", "client", "--wait", f"{PATIENCE}s", request, code=code).strip()


def expect(site: Site, text: str, times: int = 1) -> None:
    eventually(f"the log has {text!r}", lambda: site.log("worker").count(text) >= times)


def lines_reach_the_log(site: Site) -> None:
    worker = site.worker("--server", "--", "./lasting")
    expect(site, "first words")
    site.run("zhit", "client", "--wait", "30s", "crash", code=None)
    expect(site, "last words")
    worker.terminate()
    worker.wait(PATIENCE)

    before = site.log("worker").count("first words")
    worker = site.start("zhit", "worker", "--server", "--", "./lasting", "crash", log="worker")
    expect(site, "first words", before + 1)
    worker.terminate()
    worker.wait(PATIENCE)


def a_replaced_server_cleans_up(site: Site) -> None:
    worker = site.worker("--slots", "1", "--max-hits", "1", "--server", "--", "./lasting", "setup", "teardown")
    equal(ask(site, "thread"), "1 main")
    expect(site, "<teardown 1>")
    expect(site, "<exit 1>")
    worker.terminate()
    worker.wait(PATIENCE)


def a_page_learns_of_a_stop(site: Site) -> None:
    worker = site.worker("--slots", "1", "--server", "--", "./lasting", "setup")
    with socket.socket(socket.AF_UNIX) as page:
        page.settimeout(PATIENCE)
        page.connect(site.listener("--wait", "50s"))
        page.sendall(b"E\0\0\0\4stop")
        equal(page.recv(11, socket.MSG_WAITALL), b"E\0\0\0\x061 main")
        page.sendall(b"E\0\0\0\0")
        equal(page.recv(1), b"X")
    worker.terminate()
    worker.wait(PATIENCE)


def wrappers_pass_the_socket(site: Site) -> None:
    site.write("other", "x" * 100_000)
    for wrapper, is_lent in WRAPPERS.items():
        worker = site.worker("--slots", "1", "--server", "--", "bash", "-c", wrapper)
        equal(ask(site, "lent"), is_lent)
        equal(ask(site, "exec"), str(1 << 8))
        expect(site, "a server's children cannot serve")
        worker.terminate()
        worker.wait(PATIENCE)


def threads_have_the_main_stack(site: Site) -> None:
    if resource.getrlimit(resource.RLIMIT_STACK)[1] != resource.RLIM_INFINITY:
        return
    for limit, words in (("unlimited", ""), ("unlimited", "setup"), ("16384", "")):
        worker = site.worker("--slots", "2", "--server", "--", "sh", "-c", f"ulimit -s {limit}; exec ./lasting {words}")
        equal(ask(site, "descend"), "12000")
        worker.terminate()
        worker.wait(PATIENCE)


with Site() as site:
    (site.folder / "lasting").symlink_to(fixtures.c(fixtures.TESTS / "c/lasting.c", "-pthread"))
    lines_reach_the_log(site)
    threads_have_the_main_stack(site)
    a_replaced_server_cleans_up(site)
    a_page_learns_of_a_stop(site)
    wrappers_pass_the_socket(site)
