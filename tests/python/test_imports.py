"""The packages in python/zhit import each other only as the table in python/README.md allows."""

import ast
import re
import sys

import pytest
from support import ROOT, equal

TOP = ROOT / "python"
# These files, and what each may import.
BELOW_ALL = {"client": set(), "server": set(), "errors": {"client"}, "everywhere": set(), "_warning": set()}


def imported(source, package):
    """Yields the full name of each import, also of those in functions."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = package[: len(package) + 1 - node.level] if node.level else ()
            yield from (".".join(filter(None, (*base, node.module, alias.name))) for alias in node.names)


def forbidden(allowed, path, source):
    """`path` is a tuple such as ("zhit", "_wire", "values.py")."""
    room = path[1].removesuffix(".py")
    for name in imported(source, path[:-1]):
        first, second, *_ = *name.split("."), ""
        if first == "zhit":
            if room in allowed and second not in {room, *allowed[room]}:
                yield name
        elif room in ("_keeper", "_warning") and first not in getattr(sys, "stdlib_module_names", [first]):  # Since Python 3.10.
            yield name


@pytest.fixture
def rows():
    return re.findall(r"^\| `(_\w+)` \|.*\|(.*)\|$", (TOP / "README.md").read_text(), re.MULTILINE)


@pytest.fixture
def allowed(rows):
    allowed = dict(BELOW_ALL)
    for name, cell in rows:
        others = set(re.findall(r"`(\w+)`", cell))
        assert others <= allowed.keys(), f"{name} may import only packages that stand above it in the table"
        allowed[name] = others | {"_warning"} if name == "_keeper" else others | BELOW_ALL.keys()
    allowed["keeper"] = {"_keeper"}
    return allowed


def test_the_table_has_all_packages(rows):
    equal({name for name, _ in rows}, {path.parent.name for path in TOP.glob("zhit/*/*.py")})


@pytest.mark.parametrize(
    "wrong", ["import zhit", "from zhit import pool", "from .._page import links", "def f():\n    import zhit._serve.session"]
)
def test_a_wrong_import_is_found(allowed, wrong):
    assert list(forbidden(allowed, ("zhit", "_wire", "values.py"), wrong)), wrong


def test_all_imports_follow_the_table(allowed):
    files = [path.relative_to(TOP) for path in sorted(TOP.glob("zhit/**/*.py"))]
    equal([f"{path} imports {name}" for path in files for name in forbidden(allowed, path.parts, (TOP / path).read_text())], [])
