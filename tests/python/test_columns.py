"""A page gets the same records from columns as from JSON."""

import math
import random
from unittest import mock

import pytest
import zhit
from support import LIBRARIES, PATIENCE, ROOT, equal, raises
from zhit._wire import columns, messages

INTEGERS = [0, -1, 2**53, 2**63 - 1, -(2**63)]
DOUBLES = [math.nan, -0.0, math.inf, -math.inf, 2.0, 0.1, 5e-324, 1e300]
TEXTS = ["", "a", "Köln 🙂", '"$"\\\n'] * 8 + ["ä" * 20_000]


def random_row(pick, names):
    return {
        "id": pick([0, -(2**31), 2**31 - 1]),
        "big": pick(INTEGERS),
        "price": pick(DOUBLES),
        "active": pick([True, False]),
        "name": pick(names),
        "count": pick([None, *INTEGERS]),
        "weight": pick([None, *DOUBLES]),
        "checked": pick([None, True, False]),
        "note": pick([None, pick(TEXTS)]),
        "parts": [{"size": size, "unit": pick(TEXTS[:4])} for size in range(pick([0, 0, 1, 2, 33]))],
    }


@pytest.mark.slow
@pytest.mark.needs("c++")
def test_random_records_are_equal_in_both_forms(site):
    source = ROOT / "tests/libraries/c/records.cpp"
    site.run("c++", "-std=c++17", "-pthread", "-I", LIBRARIES / "c", source, "-o", "records", seconds=10 * PATIENCE)
    site.worker("--server", "--", site.folder / "records")
    pick = random.Random(1).choice
    with zhit.Pool(address=site.listener("--wait", "30s")).open() as server:
        for count, names in [(count, names) for count in (0, 31, 32, 100) for names in (TEXTS, ["", "a\1b"])]:
            rows = [random_row(pick, names) for _ in range(count)]
            expected = repr([{**row, "name": row["name"].replace("\1", "\0")} for row in rows])
            for method, has_columns in ((server.as_objects, False), (server.as_columns, count >= 32)):
                with mock.patch.object(columns, "rebuild", wraps=columns.rebuild) as rebuild:
                    equal(repr(method(rows)), expected)
                equal(any(call.args[0] == count for call in rebuild.call_args_list), has_columns)


def test_columns_that_nobody_has_accepted_are_refused():
    with raises(ValueError, "unknown"):
        messages.unpack(b'{"args":{"$":"columns","rows":1,"v":[{"name":"a","values":[1]}]}}\n')
