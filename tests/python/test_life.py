"""The table of a pool's life, without processes."""

import random

import pytest
from support import equal
from zhit._keeper import life
from zhit._keeper.life import Action, Event, Life, State

START, TELL, DISMISS, CLOSE, STOP = Action.START, Action.TELL, Action.DISMISS, Action.CLOSE, Action.STOP


def after(*events):
    pool = Life(0)
    for event in events:
        pool.on(0, event)
    return pool


def check(pool, actions, state, expected):
    equal((actions, pool.state), (expected, state))


def test_a_pool_starts_serves_and_ends():
    pool = after()
    check(pool, pool.on(0, Event.WANTED), State.STARTING, [START])
    check(pool, pool.on(0, Event.WANTED), State.STARTING, [])
    check(pool, pool.on(0, Event.SERVES), State.SERVING, [Action.ANNOUNCE])
    check(pool, pool.on(0, Event.RAISED), State.SERVING, [TELL])
    check(pool, pool.on(0, Event.ALL_SERVE), State.READY, [Action.ANNOUNCE])
    check(pool, pool.on(0, Event.UNWANTED), State.ENDING, [CLOSE, STOP])
    check(pool, pool.on_tick(life.END_SECONDS - 1), State.ENDING, [])
    check(pool, pool.on_tick(life.END_SECONDS), State.CUT, [Action.CUT])
    check(pool, pool.on_tick(life.END_SECONDS + life.CUT_SECONDS), State.CUT, [Action.KILL])
    check(pool, pool.on(99, Event.EXITED), State.ENDED, [CLOSE])


def test_a_start_goes_on_without_a_user_but_not_for_ever():
    pool = after(Event.WANTED, Event.ABANDONED, Event.SERVES)
    check(pool, pool.on_tick(life.ABANDONED_SECONDS - 1), State.SERVING, [])
    check(pool, pool.on_tick(life.ABANDONED_SECONDS), State.ENDING, [CLOSE, STOP])
    equal(after(Event.WANTED, Event.ABANDONED, Event.WANTED, Event.SERVES).next_deadline(), None)


@pytest.mark.parametrize(
    "fail", [lambda pool: pool.on(0, Event.RAISED), lambda pool: pool.on_tick(life.START_SECONDS)], ids=["raised", "late"]
)
def test_a_failure_reaches_all_users_and_a_pause_follows(fail):
    pool = after(Event.WANTED)
    check(pool, fail(pool), State.FAILED, [TELL, DISMISS, STOP])
    check(pool, pool.on(0, Event.EXITED), State.FAILED, [])
    check(pool, pool.on_tick(pool.next_deadline()), State.ENDED, [CLOSE, DISMISS])


def test_deaths_get_a_few_attempts_and_failures_beside_a_predecessor_any_number():
    pool = after(Event.WANTED)
    for _ in range(2 * life.ATTEMPTS):
        check(pool, pool.on(0, Event.BLOCKED), State.RESTING, [STOP])
        check(pool, pool.on_tick(life.PAUSE_SECONDS), State.RESTING, [])
        pool.on(0, Event.EXITED)
        check(pool, pool.on_tick(pool.next_deadline()), State.STARTING, [START])
    for _ in range(life.ATTEMPTS - 1):
        check(pool, pool.on(0, Event.EXITED), State.RESTING, [STOP])
        check(pool, pool.on_tick(0), State.STARTING, [START])
    check(pool, pool.on(0, Event.EXITED), State.FAILED, [TELL, DISMISS, STOP])


def test_after_sigterm_the_time_of_open_pages_counts_from_the_last_exit():
    pool = after(Event.WANTED, Event.SERVES, Event.TERMINATED)
    equal((pool.state, pool.next_deadline()), (State.ENDING, None))
    pool.on(100, Event.UNWANTED)
    equal(pool.next_deadline(), 100 + life.END_SECONDS)


def test_teardown_has_its_grace_until_ctrl_c_shortens_it_for_good():
    pool = after(Event.WANTED, Event.SERVES, Event.UNWANTED)
    pool.grace_seconds = 60
    pool.on(5, Event.TEARS_DOWN)
    equal(pool.next_deadline(), 5 + 60 + life.CUT_SECONDS)
    check(pool, pool.on(7, Event.INTERRUPTED), State.ENDING, [Action.INTERRUPT])
    for event in Event.TEARS_DOWN, Event.INTERRUPTED, Event.UNWANTED:
        check(pool, pool.on(8, event), State.ENDING, [])
    equal(pool.next_deadline(), 7 + life.INTERRUPT_SECONDS)
    equal(after(Event.WANTED, Event.SERVES, Event.TERMINATED, Event.TEARS_DOWN).next_deadline(), None)


def test_in_any_order_of_events_one_serve_runs_at_most_and_the_pool_ends():
    for seed in range(3000):
        rng, pool, now, runs = random.Random(seed), Life(0), 0, False
        events = [rng.choice([event for event in Event if event is not Event.DUE] + [None] * 3) for _ in range(rng.randrange(25))]
        for event in [*events, Event.UNWANTED, *[None] * 5]:
            if event is Event.EXITED and not runs:
                continue
            runs &= event is not Event.EXITED
            now = max(now, pool.next_deadline() or 0) if event is None else now
            actions = pool.on(now, event) if event else pool.on_tick(now)
            assert not (runs and START in actions), f"seed {seed}"
            runs |= START in actions
            if Action.KILL in actions:
                runs = False
                pool.on(now, Event.EXITED)
        assert pool.state is State.ENDED and not runs, f"seed {seed}: {pool.state}"
