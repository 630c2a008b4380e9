"""A process that differs from its servers is warned, or learns why there are two pools. `isolated` and `pool` settle it."""

# needs: python3

import json
import sys

from pools import User, prepare
from support import Site, equal

# As in the README, the Pool stands beside its class.
BESIDE = """
import zhit
from probe import Probe

class Beside(Probe):
    pass

pool = zhit.Pool(Beside)
"""
# Like tqdm, it goes through the whole environment.
LOCKED = """
import fcntl, os, sys
from probe import Probe

SETTINGS = dict(os.environ), sys.argv[1:]

class Locked(Probe):
    @classmethod
    def setup(cls):
        cls.lock = open("lock", "a")
        if os.environ.get("AT_LOCK") == "exit":
            os._exit(3)
        fcntl.flock(cls.lock, fcntl.LOCK_EX | (0 if os.environ.get("AT_LOCK") == "wait" else fcntl.LOCK_NB))

class Free(Probe):
    pass
"""
TRACEBACK = """
import traceback

def of(pool):
    try:
        pool.start()
    except Exception as error:
        return type(error).__name__, traceback.format_exc()
"""
FAILURE = "__import__('failure').of(pool)"


def user_of(arguments, log="user", words=(), cwd=None, **env):
    users.append(User(site, arguments, log=log, env=env, words=words, **({"cwd": cwd} if cwd else {})))
    return users[-1]


def pool_of(*arguments, **more):
    pool = user_of(*arguments, **more)()
    assert isinstance(pool, int), pool
    return pool


def warnings(log):
    return [line for line in site.log(log).splitlines() if line.startswith("zhit: warning:")]


def end_all():
    while users:
        users[-1]("pool.close()")
        users.pop().kill()


with Site() as site:
    prepare(site)
    for name, text in ("beside.py", BESIDE), ("locked.py", LOCKED), ("failure.py", TRACEBACK):
        site.write(name, text)
    users = []

    # Only the process that differs is warned, once, and without the values.
    first = pool_of("'beside:Beside'", log="first")
    IMPORTS = {"KMP_DUPLICATE_LIB_OK": "True", "QT_QPA_FONTDIR": "/env/cv2/qt/fonts"}
    equal(pool_of("'beside:Beside'", log="equal", words=["--port=1"], SSH_TTY="1", RQ_JOB_ID="7", **IMPORTS), first)
    equal(pool_of("'beside:Beside'", log="other", SSH_HOST="secret", TERMINAL_ID="secret"), first)
    equal(users[-1]("call(zhit.Pool('beside:Beside'))"), first)
    [warning] = warnings("other")
    assert all(part in warning for part in ("SSH_HOST, TERMINAL_ID;", "isolated=True", "pool=")) and "secret" not in warning, warning
    equal(warnings("first") + warnings("equal"), [])
    assert pool_of("'beside:Beside'", PYTHONPATH=site.env["PYTHONPATH"] + ":more") != first
    end_all()

    # However the second pool fails, the error has the reason.
    pool_of("'locked:Locked'")
    for at_lock, more, kind in ("raise", "", "BlockingIOError"), ("exit", "", "RuntimeError"), ("wait", ", start_wait=2", "Busy"):
        got, text = user_of("'locked:Locked'" + more, AT_LOCK=at_lock)(FAILURE)
        equal(got, kind)
        assert "There are two because the environments differ in AT_LOCK" in text and 'pool="NAME"' in text, text
        users.pop().kill()
    end_all()

    # With a name, variables, arguments and the directory do not count.
    NAMED = "'locked:Free', pool='my-models'"
    first = pool_of(NAMED)
    elsewhere = site.write("elsewhere/file", "").parent
    equal(pool_of(NAMED, log="named", words=["worker"], cwd=elsewhere, ANY="1", OMP_NUM_THREADS="1"), first)
    equal(site.log("named"), "")
    serves = users[0]("pool._place.running()")
    workers = json.loads(site.run("zhit", "ping", "--format=json").splitlines()[0])["workers"]
    equal([worker["pool"] for worker in workers if worker["pid"] == first], [serves["pool"]])
    assert serves["pool"].startswith("my-models.sock-"), serves["pool"]  # `--pool my-models` does not reach it.
    others = ["'locked:Free'", "'locked:Free', pool='more'", NAMED + ", timeout=5", NAMED + ", isolated=True"]
    assert len({first, *map(pool_of, others)}) == 5
    TEST = f"import unittest, zhit\nclass Test(unittest.TestCase):\n  def test(self): print(zhit.Pool({NAMED}).call('pool'))"
    site.write("test_named.py", TEST)
    assert int(site.run(sys.executable, "-m", "unittest", "test_named")) != first
    site.write("locked.py", LOCKED + "# an edit")
    assert pool_of(NAMED) != first
    assert users[0]("zhit.Pool('locked:Free', pool='../up')").startswith("ValueError: cannot use pool='../up'")
    end_all()
