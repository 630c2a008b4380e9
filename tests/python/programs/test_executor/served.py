"""The servers run this script, and must not get a second `Point`."""

import dataclasses
import threading

import zhit
from support import equal

LOCK = threading.Lock()


@dataclasses.dataclass
class Point:
    x: int


def locked():
    return LOCK.locked()


class Solver:
    def apply(self, function):
        return isinstance(result := function(), Point), result


if __name__ == "__main__":

    def guarded():
        return Point(2)

    for arguments in {}, {"in_process": True}:
        with zhit.Pool(Solver, **arguments) as pool:
            equal(
                [pool.call("apply", each) for each in (locked, lambda: Point(1), guarded)],
                [(False, False), (True, Point(1)), (True, Point(2))],
            )
