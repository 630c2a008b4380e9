"""Gives a server the classes of the caller's `__main__`, without running the caller's work again.

The server runs the script as `__main__`, so its classes have the same names on both sides. A main guard is false there. A script without a
guard runs up to the statement that uses a pool. From there on, only its definitions count."""

from __future__ import annotations

import ast
import contextlib
import importlib.util
import linecache
import os
import sys
import threading
from types import ModuleType
from typing import Any

GUARD_NAME = "__mp_main__"  # The value of `__name__` in the condition of an `if`. multiprocessing uses the same.

_loader: int | None = None  # The thread that loads the script.


class _Stop(BaseException):
    """The script has begun its work."""


def describe(name: str) -> dict[str, Any]:
    """Returns the argument of `load` for the script of this process, which has the class with this name."""
    main = sys.modules["__main__"]
    if not hasattr(main, "__file__"):  # A child of multiprocessing may still be importing the script.
        main = sys.modules.get(GUARD_NAME, main)
    path = getattr(main, "__file__", None)
    if not path or not os.path.isfile(path) or path.endswith(".pyc"):
        raise TypeError(
            f"cannot start servers for {name}: they cannot import a class of a REPL, a notebook or python -c; "
            "move it into a module, or pass in_process=True"
        )
    frame, line = sys._current_frames().get(threading.main_thread().ident or 0), 0
    while frame:
        if frame.f_globals is vars(main) and frame.f_code.co_name == "<module>":
            line = frame.f_lineno
        frame = frame.f_back
    module = getattr(main.__spec__, "name", None)
    return {"path": os.path.abspath(path), "module": module, "line": line, "text": linecache.getline(path, line)}


def stop_loading() -> None:
    """Interrupts the script if this thread is loading it."""
    if _loader == threading.get_ident():
        raise _Stop


def load(name: str, path: str, module: str | None, line: int, text: str) -> None:
    """Replaces `__main__` by the script. `module` is its name after `python -m`. The caller was in this `line`, which had this `text`."""
    global _loader
    main = ModuleType("__main__")
    main.__file__ = path
    sys.modules["__zhit_boot__"], sys.modules["__main__"] = sys.modules["__main__"], main
    if module and module != "__main__":
        main.__spec__, main.__package__ = importlib.util.find_spec(module), module.rpartition(".")[0]
    with open(path, "rb") as file:
        tree = ast.parse(file.read(), path)
    _disarm_guards(tree)
    same = [number for number, other in enumerate(linecache.getlines(path), 1) if other == text]  # An edit may have moved the line.
    line = min(same, key=lambda number: abs(number - line), default=0)
    _loader = threading.get_ident()
    try:
        _run(tree, main, path, line)
    finally:
        _loader = None
    if not hasattr(main, name.partition(".")[0]):
        raise ImportError(
            f"cannot find {name} in {path}: define the class at the top level, outside of `if __name__ == '__main__':`, "
            "or move it into a module"
        )


def _disarm_guards(tree: ast.Module) -> None:
    class Renamer(ast.NodeTransformer):
        def visit_Name(self, node: ast.Name) -> ast.expr:
            return ast.copy_location(ast.Constant(GUARD_NAME), node) if node.id == "__name__" else node

    for node in ast.walk(tree):
        if isinstance(node, ast.If):
            node.test = Renamer().visit(node.test)


def _run(tree: ast.Module, main: ModuleType, path: str, line: int) -> None:
    futures: list[ast.stmt] = [node for node in tree.body if isinstance(node, ast.ImportFrom) and node.module == "__future__"]

    def run(statement: ast.stmt) -> None:
        exec(compile(ast.Module([*futures, statement], []), path, "exec", dont_inherit=True), vars(main))  # noqa: S102

    is_working = False
    for statement in tree.body:
        is_current = statement.lineno <= line <= (statement.end_lineno or 0)
        # This may be `app.run()`, which uses the pool only on other threads.
        is_working = is_working or (is_current and not _is_guard(statement))
        if not is_working:
            try:
                run(statement)
            except _Stop:
                is_working = True
        elif _is_definition(statement):
            with contextlib.suppress(NameError, _Stop):  # It needs a result of the work.
                run(statement)


def _is_guard(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.If) and any(getattr(node, "value", None) == GUARD_NAME for node in ast.walk(statement.test))


def _is_definition(statement: ast.stmt) -> bool:
    if isinstance(statement, (ast.Assign, ast.AnnAssign)):
        return not any(isinstance(node, ast.Call) for node in ast.walk(statement))
    return isinstance(statement, (ast.Import, ast.ImportFrom, ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef))
