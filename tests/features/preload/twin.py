"""The Python twin of twin.c: twin.py DATA [journal | no-second-sandbox]. twins.py copies it next to server.py."""

import atexit
import os
import random
import sys
import tempfile

import server

template, data = os.getpid(), os.open(sys.argv[1], os.O_RDONLY)
os.lseek(data, 4, os.SEEK_SET)
journal = open("journal", "a") if "journal" in sys.argv else None  # noqa: SIM115
random.seed(template)

if "no-second-sandbox" in sys.argv:
    apply = server._Template._apply
    server._Template._apply = lambda self, entry, files: os.close(files.pop(0)) if entry == "sandbox" else apply(self, entry, files)


def note(event):
    if journal:
        journal.write(f"{event} {os.getpid()}\n")


def setup():
    global setup_pid
    setup_pid = os.getpid()
    note("setup")
    atexit.register(note, "exit")


def probe(path, flags):
    try:
        os.close(os.open(path, flags, 0o600))
    except OSError:
        return "denied"
    return "opened"


def call(state, request):
    assert os.path.isdir(folder), "a copy has removed the template's folder"
    word, _, path = request.decode().partition(" ")
    return {
        "pids": lambda: f"{template} {setup_pid} {os.getpid()}",
        "read": lambda: os.read(data, 4),
        "random": lambda: str(random.random()),
        "crash": os.abort,
        "exit": lambda: os._exit(7),
        "tmp": tempfile.gettempdir,
        "open": lambda: probe(path, os.O_RDONLY),
        "create": lambda: probe(path, os.O_WRONLY | os.O_CREAT),
    }[word]()


atexit.register(note, "template-exit")
note("load")
with tempfile.TemporaryDirectory() as folder:
    server.serve(lambda: None, call, setup=setup, teardown=lambda: note("teardown"))
