"""Large `initargs` and `setup_args` reach every server beside the plan, and a plan that no keeper takes ends in an error."""

import hashlib
import math
import os
import random
import sys

import pytest
import zhit
from pools import User
from support import equal, raises
from zhit._keeper import peers
from zhit._launch import membership, plan
from zhit._load import fingerprints
from zhit._wire.values import Encoder

SEED = 7
MODEL = """
import hashlib, os

class Model:
    @classmethod
    def setup(cls, data, *_):
        cls.data = data
    def digest(self):
        return hashlib.sha256(self.data).hexdigest()
    def pool(self):
        return os.getppid()
    def can_change_arguments(self):
        [file] = [int(name) for name in os.listdir("/proc/self/fd") if is_large(int(name))]
        for change in (lambda: os.pwrite(file, b"x", 0), lambda: os.ftruncate(file, 0)):
            try:
                change()
                return True
            except OSError:
                pass
        return os.get_inheritable(file)

class Preloaded(Model):
    @classmethod
    def preload(cls, data):
        assert len(data) == 1_000_000

def is_large(file):
    try:
        return os.fstat(file).st_size > 1_000_000
    except OSError:
        return False
"""
DATA = random.Random(SEED).randbytes(1_000_000)
DIGEST = hashlib.sha256(DATA).hexdigest()
EXECUTOR = """
import zhit

def keep(data):
    global DATA
    DATA = data

def size():
    return len(DATA)

if __name__ == "__main__":
    with zhit.ProcessPoolExecutor(1, initializer=keep, initargs=(bytes(200 << 20),)) as executor:
        print(executor.submit(size).result(60) >> 20)
"""
DAEMON = """
import os, resource, sys, zhit
pool = zhit.Pool("model:Model", setup_args=[bytes(21_000_000)])
exec(sys.argv[1])
print(pool.call("digest"))
"""


@pytest.fixture
def model(here):
    here.write("model.py", MODEL)


def test_initargs_may_exceed_the_longest_plan(site):
    equal(site.run(sys.executable, site.write("program.py", EXECUTOR)), "200\n")


@pytest.mark.usefixtures("model")
@pytest.mark.parametrize("sandbox", [False, True])
@pytest.mark.parametrize("preload", [False, True])
def test_each_new_server_gets_the_arguments_as_they_were_at_first(preload, sandbox):
    data = bytearray(DATA)
    with zhit.Pool("model:Preloaded", setup_args=[data], preload=preload, sandbox=sandbox, max_hits=1) as pool:
        data[:3] = b"new"
        equal([pool.call("digest") for _ in range(2)], [DIGEST] * 2)


@pytest.mark.usefixtures("model")
@pytest.mark.parametrize("has_memfd", [True, False])
def test_a_server_cannot_change_what_the_next_one_gets(monkeypatch, has_memfd):
    if not has_memfd:
        monkeypatch.delattr(os, "memfd_create", raising=False)
    with zhit.Pool("model:Model", setup_args=[DATA]) as pool:
        equal((pool.call("can_change_arguments"), pool.call("digest")), (False, DIGEST))


@pytest.mark.parametrize("step", ["os.closerange(3, 1000)", "resource.setrlimit(resource.RLIMIT_FSIZE, (20_000_000, 20_000_000))"])
def test_a_program_may_close_its_descriptors_or_limit_its_files_before_the_first_hit(site, step):
    site.write("model.py", MODEL)
    equal(site.run(sys.executable, site.write("program.py", DAEMON), step).strip(), hashlib.sha256(bytes(21_000_000)).hexdigest())


def test_equal_large_arguments_share_a_pool(site):
    site.write("model.py", MODEL)
    users = [User(site, f"'model:Model', setup_args=[bytes({size}), set('abcdef')]") for size in (999_999, 999_999, 999_998)]
    first, second, other = (user() for user in users)
    assert first == second != other


def test_a_private_executor_takes_no_fingerprint_of_its_initargs(here, monkeypatch):
    seen = []
    monkeypatch.setattr(fingerprints, "of", lambda value: seen.append(value) or "")
    zhit.Executor(1, initializer=len, initargs=[DATA]).shutdown()
    equal(list(map(type, seen)), [str])


def test_the_shortcut_for_tables_changes_no_fingerprint(monkeypatch):
    chance = random.Random(SEED)

    def value(depth):
        if not depth or chance.random() < 0.3:
            return chance.choice([None, True, -17, 1 << 70, 0.5, "é'", "x" * 101, b"raw", 2j, frozenset("ab")])
        items = [value(depth - 1) for _ in range(chance.choice([0, 1, 3, 17 if depth == 1 else 2]))]
        return chance.choice([list, tuple, lambda items: dict(enumerate(items)), lambda items: set(map(ascii, items))])(items)

    values = [value(4) for _ in range(300)]
    quick = list(map(fingerprints.of, values))
    monkeypatch.setattr(fingerprints, "_text_of_table", lambda _: None)
    equal(quick, list(map(fingerprints.of, values)))


def test_a_class_whose_copy_is_too_large_is_refused(here, monkeypatch):
    class Local:
        table = DATA

        def size(self):
            return len(self.table)

    monkeypatch.setattr(peers, "LINE_BYTES", len(DATA))
    with raises(ValueError, "the limit is 1000000 (LINE_BYTES); pass the data in setup_args"):
        zhit.Pool(Local).call("size")


def test_keepers_that_drop_the_plan_are_not_started_forever(here, monkeypatch):
    def command(*arguments):
        words = usual(*arguments)
        return [word.replace("keeper.main()", "from zhit._keeper import peers; peers.LINE_BYTES = 10; keeper.main()") for word in words]

    usual = plan.keeper_command
    monkeypatch.setattr(plan, "keeper_command", command)
    monkeypatch.setattr(membership, "DROPS", 2)
    with raises(RuntimeError, "2 keeper processes in a row ended or hung up without an answer"):
        zhit.Pool("probe:Probe").call("pool")


@pytest.mark.parametrize("last", [7, 0.5, True, 1 << 53, -(1 << 53), math.inf, math.nan, None])
@pytest.mark.parametrize("first", [7, 0.5])
def test_a_long_list_of_numbers_is_encoded_like_its_items(first, last):
    items = [first] * 100 + [last]
    equal(repr(Encoder().encode(items)), repr(list(map(Encoder().encode, items))))
