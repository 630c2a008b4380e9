"""Equal setup_args have one fingerprint in all processes, and others have another. Each object is visited once."""

import sys

from support import equal
from zhit._load import fingerprints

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


def check_in_two_processes(site, source):
    program = site.write("program.py", PROGRAM + source)
    equal(*(site.run(sys.executable, program, seed, env={"PYTHONHASHSEED": seed}) for seed in "12"))


def test_each_graph_has_its_own_fingerprint(site):
    check_in_two_processes(site, MAPS)


def test_each_object_is_visited_once(site):
    check_in_two_processes(site, LARGE)


def test_shared_lists_are_not_unfolded(site):
    check_in_two_processes(site, LADDER)


def test_types_count_and_identities_do_not():
    row = [1]
    assert fingerprints.of([row, row]) == fingerprints.of([[1], [1]]) != fingerprints.of([[1], [True]])
