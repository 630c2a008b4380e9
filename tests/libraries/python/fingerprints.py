"""Equal setup_args have one fingerprint in all processes, and others have another. Each object is visited once."""

# needs: python3

import sys

from pools import prepare
from support import Site, equal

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

chance = random.Random(1)
maps = {frozenset((chance.randrange(5), chance.randrange(5)) for _ in range(chance.randrange(12))) for _ in range(200)}
texts = [fingerprints.of(land(roads, 5)) for roads in sorted(map(sorted, maps))]
assert len(set(texts)) == len(maps)

City.visits = 0
texts.append(fingerprints.of(land([(start, end) for start in range(40) for end in range(40)], 40)))
texts.append(fingerprints.of(land([(start, start + 1) for start in range(1999)], 2000)))
assert City.visits == 2040, City.visits

ladder = []
for _ in range(40):
    ladder = [ladder, ladder]
texts.append(fingerprints.of(ladder))
zhit.Pool("probe:Probe", setup_args=(ladder,))

row = [1]
assert fingerprints.of([row, row]) == fingerprints.of([[1], [1]]) != fingerprints.of([[1], [True]])
print(*texts)
"""

with Site() as site:
    prepare(site)
    program = site.write("program.py", PROGRAM)
    equal(*(site.run(sys.executable, program, seed, env={"PYTHONHASHSEED": seed}) for seed in "12"))
