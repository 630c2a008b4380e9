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
    "wrong", ["import zhit", "from zhit import pool", "from .._caller import links", "def f():\n    import zhit._serve.session"]
)
def test_a_wrong_import_is_found(allowed, wrong):
    assert list(forbidden(allowed, ("zhit", "_wire", "values.py"), wrong)), wrong


def test_all_imports_follow_the_table(allowed):
    files = [path.relative_to(TOP) for path in sorted(TOP.glob("zhit/**/*.py"))]
    equal([f"{path} imports {name}" for path in files for name in forbidden(allowed, path.parts, (TOP / path).read_text())], [])


def private_names(path):
    """Returns the private names that a file defines, and those that it takes from another module."""
    defined, used = set(), set()
    for node in ast.walk(ast.parse(path.read_text())):
        name = getattr(node, "attr", None) or getattr(node, "name", None) or getattr(node, "id", None) or ""
        if not re.match("_[a-zA-Z]", name):
            continue
        is_foreign = isinstance(node, ast.alias) or (isinstance(node, ast.Attribute) and ast.unparse(node.value) in ("server", "client"))
        if is_foreign:
            used.add(name)
        elif isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)) or isinstance(getattr(node, "ctx", None), ast.Store):
            defined.add(name)
    return defined, used


def test_the_package_uses_only_the_declared_parts_of_the_single_files():
    singles = [TOP / "zhit/client.py", TOP / "zhit/server.py"]
    defined = {name for path in singles for name in private_names(path)[0]}
    used = {name for path in TOP.glob("zhit/**/*.py") if path not in singles for name in private_names(path)[1]}
    section = (TOP / "README.md").read_text().partition("## The single files")[2].partition("\n## ")[0]
    declared = set(re.findall(r"`(_\w+)`", section))
    equal((used & defined - declared, declared - defined), (set(), set()))
