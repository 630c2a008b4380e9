"""The shortcuts for plain jobs give the same messages, results, exceptions and crash reports as the general path."""

import importlib
import io
import math
import os
import pathlib
import random
import re

import pytest
import zhit
from support import equal
from zhit._caller import jobs
from zhit._caller.callers import Caller, Served
from zhit._serve import functions
from zhit._wire import pickles, plain

SEED, CASES = 1, 400
SCALARS = [None, True, 0, -1, 2**53, -(2**70), -0.0, 0.1, math.inf, math.nan, "", 'é\ud800"$"\n}', "stream", b"", b"]}\n", bytearray(2)]
OTHERS = [1j, range(3), pathlib.PurePath("a"), int, "x" * 20_000, bytes(plain.PICKLE_BYTES), "y" * 70_000]

WORK = """
import os, sys, threading, traceback
from zhit._wire import plain

def prepare(has_shortcuts):
    if not has_shortcuts:
        plain.pack = plain.read_job = lambda *_: None

class Unloadable:
    def __reduce__(self):
        return int, ("x",)

def is_short(): return "_run" not in [frame.name for frame in traceback.extract_stack()]
def echo(value): return value
def pair(value): return value, [value]
def fail(value): raise ValueError(value)
def interrupt(value): raise KeyboardInterrupt(value)
def leave(value): sys.exit(value)
def lock(value): return [value, threading.Lock()]
def unloadable(value): return Unloadable()
def fill(file): return file.write(b"filled")
def crash(): os.abort()
"""


def generate(dice, leaves, depth=3):
    if not depth or dice.random() < 0.4:
        return dice.choice(leaves)
    items = [generate(dice, leaves, depth - 1) for _ in range(dice.randrange(4))]
    return dice.choice([items, tuple(items), dict(zip(["$", 1, "a"], items)), [items, items], set(range(len(items)))])


@pytest.mark.modes("program", "python39", "python314")
def test_both_paths_write_the_same_bytes():
    dice, caller = random.Random(SEED), Caller(Served(functions.NAME, True, []), None)
    for _ in range(CASES):
        value, wants_more = [generate(dice, SCALARS)], dice.random() < 0.5
        args = dice.choice([generate, math.sqrt, lambda: 0]), (value,), {"named": generate(dice, SCALARS)}
        general = caller._request(caller._job("key", "run") | ({"more": True} if wants_more else {}), args, {}, None, [])
        call = {"args": list(args), "kwargs": {}, "files": []}
        equal(plain.pack(plain.job_head("key", wants_more), call, caller.served.sender), general)
        equal(plain.pack(plain.RESULT, value), pickles.pack_result({}, value, None, True))


def outcome(future):
    error = future.exception()
    return (type(error), str(error), str(error.__cause__)) if error else repr(future.result())


def crash_of(future):
    """Returns the error, and the report's lines about the job, without the numbers that differ in each run."""
    error = future.exception()
    assert isinstance(error, zhit.Lost)
    text, _, path = str(error).partition("; see the report ")
    lines = [
        line for line in pathlib.Path(path.partition(" on ")[0]).read_text().splitlines() if "plain_work" in line or line.startswith("Slot")
    ]
    assert "method crash" in str(lines)
    return error.code, re.sub(r"\w*\d\w*", "N", "\n".join([text, *lines]))


def run_jobs(work, has_shortcuts, has_reports):
    dice, file = random.Random(SEED), io.BytesIO()
    choices = [work.echo, work.echo, work.pair, lambda value: value, work.fail, work.interrupt, work.leave]
    with zhit.Executor(1, initializer=work.prepare, initargs=(has_shortcuts,)) as executor:
        executor.submit(os.open, gate := f"gate-{has_shortcuts}", os.mkfifo(gate) or os.O_RDONLY)  # So that all jobs form a backlog.
        futures = []
        for kinds, leaves in (choices, SCALARS), ([*choices, work.lock, work.unloadable], [*SCALARS, *OTHERS, work.Unloadable()]):
            for _ in range(CASES):
                function, value = dice.choice(kinds), generate(dice, leaves)
                futures.append(executor.submit(function, value) if dice.random() < 0.5 else executor.submit(function, value=value))
            if leaves is SCALARS:
                is_short, crash = executor.submit(work.is_short), executor.submit(work.crash)
        futures += [executor.submit(work.fill, file), executor.submit(abs, -1)]
        os.close(os.open(gate, os.O_WRONLY))
        equal(is_short.result(), has_shortcuts)
        return [*map(outcome, futures), file.getvalue(), crash_of(crash) if has_reports else type(crash.exception())]


@pytest.mark.modes("program", "children")
def test_both_paths_give_the_same_outcomes(here, mode, monkeypatch):
    monkeypatch.setattr(jobs, "PRIVATE_SECONDS", math.inf)
    here.write("plain_work.py", WORK)
    work = importlib.import_module("plain_work")
    short = run_jobs(work, True, mode == "program")
    monkeypatch.setattr(plain, "pack", lambda *_: None)
    for ours, general in zip(short, run_jobs(work, False, mode == "program")):
        equal(ours, general)
