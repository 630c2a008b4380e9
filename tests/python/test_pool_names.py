"""A process that differs from its servers learns why there are two pools. With a name, it shares them anyway."""

import json
import sys

import pytest
from pools import User, pool_of
from support import equal
from zhit._load import fingerprints

LOCKED = """
import fcntl, os
from probe import Probe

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
NAMED = "'locked:Free', pool='my-models'"


@pytest.fixture(autouse=True)
def modules(site):
    for name, text in ("locked.py", LOCKED), ("failure.py", TRACEBACK):
        site.write(name, text)


def test_however_the_second_pool_fails_the_error_has_the_reason(site):
    pool_of(site, "'locked:Locked'")
    for at_lock, more, kind in ("raise", "", "BlockingIOError"), ("exit", "", "RuntimeError"), ("wait", ", start_wait=2", "Busy"):
        user = User(site, "'locked:Locked'" + more, env={"AT_LOCK": at_lock})
        got, text = user(FAILURE)
        equal(got, kind)
        assert "There are two because the environments differ in AT_LOCK" in text and 'pool="NAME"' in text, text
        user.kill()


def test_with_a_name_variables_arguments_and_the_directory_do_not_count(site):
    user = User(site, NAMED)
    first = user()
    elsewhere = site.write("elsewhere/file", "").parent
    equal(pool_of(site, NAMED, log="named", words=["worker"], cwd=elsewhere, ANY="1", OMP_NUM_THREADS="1"), first)
    equal(site.log("named"), "")
    serves = user("pool._place.running()")
    workers = json.loads(site.run("zhit", "ping", "--format=json").splitlines()[0])["workers"]
    equal([worker["pool"] for worker in workers if worker["pid"] == first], [serves["pool"]])
    assert serves["pool"].startswith("my-models.sock-"), serves["pool"]  # `--pool my-models` does not reach it.


def test_with_a_name_settings_tests_and_edits_still_count(site):
    first = pool_of(site, NAMED)
    others = ["'locked:Free'", "'locked:Free', pool='more'", NAMED + ", timeout=5", NAMED + ", isolated=True"]
    assert len({first, *(pool_of(site, other, ANY=str(number)) for number, other in enumerate(others))}) == 5
    source = f"import unittest, zhit\nclass Test(unittest.TestCase):\n  def test(self): print(zhit.Pool({NAMED}).call('pool'))"
    site.write("test_named.py", source)
    assert int(site.run(sys.executable, "-m", "unittest", "test_named")) != first
    site.write("locked.py", LOCKED + "# an edit")
    assert pool_of(site, NAMED) != first


def test_a_name_is_no_path(site):
    assert User(site)("zhit.Pool('locked:Free', pool='../up')").startswith("ValueError: cannot use pool='../up'")


PROGRAM = """
import random, sys, zhit
from zhit._load import fingerprints

class City:
    visits = 0
    def __init__(self, name):
        self.name, self.roads = name, set()
    def __reduce_ex__(self, protocol):
        City.visits += 1
        return super().__reduce_ex__(protocol)

def land(roads, size):
    order = random.Random(sys.argv[1]).sample(range(size), size)  # The addresses of the cities decide their order in a set.
    cities = {number: City(f"city {number}") for number in order}
    for start, end in roads:
        cities[start].roads.add(cities[end])
    return [cities[number] for number in range(size)]
"""
MAPS = """
chance = random.Random(1)
maps = {frozenset((chance.randrange(5), chance.randrange(5)) for _ in range(chance.randrange(12))) for _ in range(200)}
texts = [fingerprints.of(land(roads, 5)) for roads in sorted(map(sorted, maps))]
assert len(set(texts)) == len(maps)
print(*texts)
"""
LARGE = """
texts = []
texts.append(fingerprints.of(land([(start, end) for start in range(40) for end in range(40)], 40)))
texts.append(fingerprints.of(land([(start, start + 1) for start in range(1999)], 2000)))
assert City.visits == 2040, City.visits
print(*texts)
"""
LADDER = """
ladder = []
for _ in range(40):
    ladder = [ladder, ladder]
print(fingerprints.of(ladder))
zhit.Pool("probe:Probe", setup_args=(ladder,))
"""


def test_each_graph_has_its_own_fingerprint_in_all_processes_and_each_object_is_visited_once(site):
    program = site.write("program.py", PROGRAM + LARGE + MAPS + LADDER)
    equal(*(site.run(sys.executable, program, seed, env={"PYTHONHASHSEED": seed}) for seed in "12"))


def test_types_count_and_identities_do_not():
    row = [1]
    assert fingerprints.of([row, row]) == fingerprints.of([[1], [1]]) != fingerprints.of([[1], [True]])
