"""With `setup`, threads live on: each one keeps its resource, and probes and broadcasts never wait for them."""

import contextlib
import socket
import sys

import pytest
import zhit
from common import frame
from support import LIBRARIES, PATIENCE, equal, eventually, free_port

SERVER = """
import os, sys, threading, time
sys.path.insert(0, sys.argv[1])
import server

me, made = threading.get_native_id, []

def note(text):
    with open("notes", "a") as file:
        file.write(text + "\\n")

class Resource:
    def __init__(self):
        self.thread, self.cycle = me(), self
        made.append(me())
    def __del__(self):
        note(f"freed {self.thread == me()}")

def teardown(resource):
    note(f"teardown {resource.thread == me()}")

def call(state, request):
    return str(eval(request, globals(), {"state": state}))

def hold():
    note("held")
    while not os.path.exists("release"):
        time.sleep(0.01)

def fail(error):
    raise error

def serve(open=lambda resource: [resource], **more):
    server.serve(open, call, broadcast=lambda _: f"{me() in made}", **{"setup": Resource, "teardown": teardown, **more})

exec(sys.argv[2])
"""


def command(site, code="serve()"):
    return sys.executable, site.write("library.py", SERVER), LIBRARIES / "python", code


def notes(site):
    path = site.folder / "notes"
    return sorted(path.read_text().splitlines()) if path.exists() else []


def by_hand(site, slots, arguments=""):
    """Starts a server without a worker. Returns its process and its port."""
    port = free_port()
    code = f"serve(address='127.0.0.1:{port}', {arguments})"
    process = site.start(*command(site, code), log=str(port), env={"ZHIT_SLOTS": slots} if slots else {})
    eventually("the server listens", lambda: "listens" in site.log(str(port)))
    return process, port


def connect(port):
    return socket.create_connection(("127.0.0.1", port), PATIENCE)


def hit_of(port):
    return zhit.Hit(f"tcp://127.0.0.1:{port}")


def test_a_process_with_one_slot_serves_on_its_main_thread(site):
    worker = site.worker("--processes", "2", "--broadcast-to-server", "--server", "--", *command(site))
    address = site.listener("--wait", "60s")
    for _ in range(5):
        with zhit.Hit(address) as hit:
            equal(hit.ask("state[0].thread == me() == os.getpid(), len(made), threading.current_thread().name"), b"(True, 1, 'MainThread')")
    pages = [site.start("zhit", "client", "--wait", "60s", "hold()") for _ in range(2)]
    eventually("both processes are in a call", lambda: notes(site) == ["held"] * 2)
    equal(site.run("zhit", "broadcast", "x").count("False"), 2)
    site.write("release", "")
    equal([page.wait(PATIENCE) for page in pages], [0, 0])
    worker.terminate()
    worker.wait(PATIENCE)
    equal(notes(site), ["freed True"] * 2 + ["held"] * 2 + ["teardown True"] * 2)


def test_each_slot_has_a_thread_before_the_first_hit(site):
    site.worker("--slots", "3", "--server", "--", *command(site))
    address = site.listener("--wait", "60s")
    threads = set()
    for _ in range(10):
        with contextlib.ExitStack() as stack:
            for hit in [stack.enter_context(zhit.Hit(address)) for _ in range(3)]:
                equal(hit.ask("state[0].thread == me(), len(made)"), b"(True, 3)")
                threads.add(hit.ask("me()"))
    equal(len(threads), 3)


def test_without_slots_threads_are_added_when_all_are_busy(site):
    process, port = by_hand(site, None)
    with hit_of(port) as first, hit_of(port) as second:
        equal([hit.ask("state[0].thread == me(), len(made)") for hit in (first, second)], [b"(True, 1)", b"(True, 2)"])
        process.terminate()
        equal(process.wait(PATIENCE), 0)
    equal(notes(site), ["freed True"] * 2 + ["teardown True"] * 2)


def test_other_connections_neither_take_the_thread_nor_wait_for_it(site):
    _, port = by_hand(site, "1")
    with connect(port), connect(port) as slow, hit_of(port) as hit:
        options = frame(b"H", b"slot=w1/1\n")
        slow.sendall(options[:7])
        equal(hit.ask("me() in made"), b"True")
        with connect(port) as probe:
            probe.shutdown(socket.SHUT_WR)
            equal(probe.recv(1), b"")
        slow.sendall(options[7:] + frame(b"E", b"me() in made"))
        hit.close()
        equal(slow.recv(9, socket.MSG_WAITALL), frame(b"E", b"True"))


def test_a_thread_outlives_each_exception(site):
    _, port = by_hand(site, "1")
    with hit_of(port) as hit, contextlib.suppress(zhit.Lost):
        hit.ask("fail(GeneratorExit())")
    with hit_of(port) as hit:
        equal(hit.ask("len(made)"), b"1")


@pytest.mark.parametrize(
    ("arguments", "state"),
    [
        ("open=dict, setup=lambda: None, teardown=lambda: note('end')", b"{}"),
        ("open=dict, setup=None, teardown=lambda: note('end')", b"{}"),
        ("open=lambda: 1, setup=lambda: 2, teardown=lambda two: note('end')", b"1"),
        ("open=lambda none: none, setup=lambda: None, teardown=lambda none: note('end')", b"None"),
        ("open=str, setup=lambda: 3, teardown=lambda: note('end')", b"3"),
    ],
)
def test_open_gets_an_argument_only_if_there_is_one(site, arguments, state):
    process, port = by_hand(site, "1", arguments)
    with hit_of(port) as hit:
        equal(hit.ask("state"), state)
    process.terminate()
    equal(process.wait(PATIENCE), 0)
    equal(notes(site), ["end"])


def test_a_failed_setup_ends_the_process(site):
    serve = "serve(address='127.0.0.1:0', setup=lambda: Resource() if next(turns) else fail(OSError('no licence')))"
    for slots, code in (("1", serve), ("3", serve), ("1", f"threading.Thread(target=lambda: {serve}).start(); time.sleep(600)")):
        site.run(*command(site, f"turns = iter(range(3)); {code}"), env={"ZHIT_SLOTS": slots}, code=1)
    equal([site.log("run").count(text) for text in ("cannot serve: setup has failed", "OSError: no licence")], [3, 3])
    equal(notes(site), ["freed True"] * 2 + ["teardown True"] * 2)


@pytest.mark.parametrize("more", ["", "dict, setup=None, teardown=None"])
def test_another_thread_can_call_serve(site, more):
    code = f"other = threading.Thread(target=lambda: serve({more})); other.start(); other.join()"
    worker = site.worker("--slots", "1", "--server", "--", *command(site, code))
    equal(site.run("zhit", "client", "me() == other.native_id").strip(), str(not more))
    worker.terminate()
    worker.wait(PATIENCE)


@pytest.mark.parametrize(("slots", "code"), [("1", "serve()"), ("3", "serve()"), ("1", "serve(list, setup=None, teardown=None)")])
def test_the_first_connection_learns_that_the_server_works(site, slots, code):
    path = str(site.folder / "server.sock")
    with socket.create_server(path, family=socket.AF_UNIX) as listener:
        site.start(*command(site, code), env={"ZHIT_SERVER_SOCKET": path, "ZHIT_SLOTS": slots, "ZHIT_READY": "1"}, stdin=listener)
    for expected in (b"Y\0\0\0\0", b""):
        with socket.socket(socket.AF_UNIX) as probe:
            probe.settimeout(PATIENCE)
            probe.connect(path)
            probe.shutdown(socket.SHUT_WR)
            equal(probe.recv(16), expected)
