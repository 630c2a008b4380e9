"""A web process that may fork. It serves pages until the file `stop` exists, and records each outcome in the file `pages`."""

import itertools
import os
import random
import sys
import threading
import traceback

import zhit

arguments = {"preload": True, "max_hits": 2} if sys.argv[2] == "True" else {}
pool, rng = zhit.Pool("counter:Counter", processes=2, wait=60, **arguments), random.Random(sys.argv[1])


def note(text):
    with open("pages", "a") as file:
        file.write(f"{os.getpid()} {text}\n")


def pages(name):
    for page in itertools.count():
        if os.path.exists("stop"):
            return note("ends")
        try:
            with pool.open() as counter:
                for number in 1, 2:
                    call = f"{name}/{page}/{number}"
                    assert counter.add(call) == (os.environ["MODEL"], call, number)
            note("served")
        except zhit.Error:
            note("failed")
        except BaseException:  # noqa: BLE001
            note("wrong " + repr(traceback.format_exc()))
        threading.Event().wait(rng.random() / 10)


thread = threading.Thread(target=pages, args=(sys.argv[1],))
thread.start()
threading.Event().wait(rng.random() / 5)
if rng.random() < 0.5 and not os.fork():
    pages(sys.argv[1] + "-child")
    os._exit(0)
thread.join()
