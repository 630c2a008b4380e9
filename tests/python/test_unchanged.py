"""Details on which programs for 0.7.0 rely."""

import zhit
from support import equal

ROUNDS = """
import json

class Rounding(float):
    __repr__ = staticmethod(lambda value: format(value, ".2f"))

json.encoder.c_make_encoder, json.encoder.float = None, Rounding

class Lib:
    def third(self, value):
        return value / 3
"""


def test_a_recipe_for_short_floats_in_json_rounds_no_result(here):
    here.write("rounds.py", ROUNDS)
    with zhit.Pool("rounds:Lib", processes=1, pickle=False) as pool:
        equal(pool.call("third", 1.0), 1 / 3)


def test_the_answers_of_a_pool_that_never_sleeps_have_the_same_attributes(here):
    here.write("asks.py", "class Lib:\n    @classmethod\n    def ask(cls):\n        return 1\n")
    with zhit.Pool("asks:Lib", processes=1) as pool:
        pool.start()
        answers = pool.ask_all("ask")
    equal((sorted(vars(answers)), answers.asleep), (["failed", "hung", "results"], 0))


def test_a_sandbox_has_the_same_attributes_unless_it_uses_a_new_argument():
    """Pickles of 0.7.0 have only these."""
    equal(sorted(vars(zhit.Sandbox())), ["_env", "_max_reply", "_network", "_read", "_types", "_write"])
    assert "ignore_chmod=True" in repr(zhit.Sandbox(ignore_chmod=True))
