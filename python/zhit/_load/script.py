"""Gives a server the classes of the caller's `__main__`, without running the caller's work again.

The server runs the script as `__main__`, so its classes have the same names on both sides. A main guard is false there. A script without a
guard runs up to the statement that uses a pool. From there on, only its definitions count. Names keep the values that they have in the
caller's line, and outputs.py protects the script's files."""

from __future__ import annotations

import ast
import builtins
import contextlib
import functools
import importlib.util
import os
import sys
import sysconfig
import threading
import zipimport
from collections.abc import Callable, Iterator
from types import FrameType, FunctionType, ModuleType
from typing import TYPE_CHECKING, Any, NamedTuple

from zhit._load import greenlets, nesting, statements
from zhit._load.statements import GUARD_NAME
from zhit._warning import warn, warn_once
from zhit._wire.factories import Target

if TYPE_CHECKING:
    from zhit._keeper.protocol import ScriptLine

TREE_FRAMES = 7000  # Python runs a sum of 3,000 terms. To walk or compile its tree takes up to two frames for each.

_MISSING = object()
_UNREADABLE = (SyntaxError, ValueError, RecursionError, MemoryError)  # The errors of `ast.parse`.

_warned: dict[str, object] = {}  # By the paths of scripts.


class Script:
    """The page's side."""

    def __init__(self, main: ModuleType, file: str) -> None:
        self._main, self._file, self.path = main, file, os.path.abspath(file)
        self._module = getattr(getattr(main, "__spec__", None), "name", None)
        self.source = _read(self.path)

    def check_guard(self) -> None:
        with contextlib.suppress(*_UNREADABLE):  # The servers report it.
            if not _analyse(self.source).has_guard:
                _warn_once(
                    "no-main-guard",
                    self.path,
                    f"{self.path} has no main guard, so each server repeats the statements before the use of the pool",
                )

    def warn_of_settings(self) -> None:
        """For an executor whose servers do not run the script. The user cannot change the script of an installed tool."""
        if "-packages" in self.path or self.path.startswith(sysconfig.get_path("stdlib")):
            return
        with contextlib.suppress(*_UNREADABLE):
            if (analysis := _analyse(self.source)).has_guard and analysis.first_effect:
                warn_once(
                    "script-not-imported",
                    f"the servers of an Executor do not run {self.path}, so jobs may miss the effect of its line {analysis.first_effect}; "
                    "pass import_script=True to run the script's top level there, or import_script=False if jobs do not need it",
                )

    def defines(self, qualname: str, cls: Target | None) -> bool:
        if "<locals>" in qualname:
            return False
        try:
            bindings, guarded, *_ = _analyse(self.source)
        except _UNREADABLE:  # An edit is unfinished. The servers report it.
            return True
        name = qualname.partition(".")[0]
        lines = {line for bound, line in bindings if bound == name}
        if not cls:
            return not (lines and lines <= guarded)
        codes = [member.__code__ for member in (cls, *getattr(cls, "__dict__", {}).values()) if isinstance(member, FunctionType)]
        own = {code.co_firstlineno for code in codes if code.co_filename == self._file}
        if not lines:  # `exec` or a function may have bound it.
            return vars(self._main).get(name) is cls and _runs(self._file) and not own & guarded
        return not (lines <= guarded or (lines & guarded and own & guarded))

    def describe(self) -> ScriptLine:
        """Returns the arguments of `load`."""
        line = self._line_in(greenlets.main_frame())
        is_hosted = not line  # Streamlit runs the script on another thread.
        line = line or self._line_in(sys._getframe())
        text = "".join(_lines_of(self.source)[line - 1 : line]) if line else ""
        return {"path": self.path, "module": self._module, "line": line, "text": text, "is_hosted": is_hosted}

    def _line_in(self, frame: FrameType | None) -> int:
        line = 0
        while frame:
            is_main = frame.f_globals.get("__name__") in ("__main__", GUARD_NAME) and frame.f_globals.get("__file__") == self._file
            if is_main and frame.f_code.co_name == "<module>":
                line = frame.f_lineno
            frame = frame.f_back
        return line


def warn_unless_imported(main: Script | None) -> None:
    """For `import_script=True`. A profiler runs the user's script with other globals than those of `__main__`."""
    frame: FrameType | None = sys._getframe()
    while frame and not (frame.f_globals.get("__name__") == "__main__" and "__file__" in frame.f_globals):
        frame = frame.f_back
    if not main or (frame and frame.f_globals["__file__"] != main._file):
        cause = f"it runs inside of {main.path}" if main else "this program has no source file"
        warn_once(
            "script-not-importable",
            f"import_script=True cannot import your script, because {cause}; configure the jobs in an initializer",
        )


def warn_of_skip(path: str, line: int) -> None:
    _warn_once(
        "script-statements-skipped",
        path,
        f"the servers skip statements of {path}, starting at line {line}, so the class may see other values there",
    )


def _warn_once(name: str, path: str, text: str) -> None:
    if _warned.setdefault(path, mark := object()) is mark:
        warn(name, f'{text}; put the work of the script below `if __name__ == "__main__":`, or move the class into a module')


def find(qualname: str, cls: Target | None) -> Script | None:
    """Returns the script of this process, if a server that runs it gets this class."""
    return script if (script := current()) and script.defines(qualname, cls) else None


def current() -> Script | None:
    main = sys.modules.get("__main__")
    if main and not hasattr(main, "__file__"):  # A child of multiprocessing may still be importing the script.
        main = sys.modules.get(GUARD_NAME, main)
    if not main or not isinstance(file := getattr(main, "__file__", None), str) or file.endswith(".pyc"):
        return None
    try:
        return Script(main, file)
    except (OSError, ImportError):
        return None


def _runs(file: str) -> bool:
    """Returns whether the top level of this file has called us. The `__file__` of a REPL names another file than that of its input."""
    frame: FrameType | None = sys._getframe()
    while frame and not (frame.f_code.co_name == "<module>" and frame.f_globals.get("__file__") == file):
        frame = frame.f_back
    return frame is not None and frame.f_code.co_filename == file


class _Analysis(NamedTuple):
    bindings: list[tuple[str, int]]
    guarded_lines: set[int]
    has_guard: bool
    first_effect: int | None


@functools.lru_cache(1)
def _analyse(source: bytes) -> _Analysis:
    tree = ast.parse(source)
    has_guard, guarded = any(map(statements.is_guard, ast.walk(tree))), statements.guarded_lines(tree)
    return _Analysis(list(statements.bindings(tree)), guarded, has_guard, min(statements.effects(tree) - guarded, default=None))


def _read(path: str) -> bytes:
    if os.path.isfile(path):
        with open(path, "rb") as file:
            return file.read()
    return zipimport.zipimporter(os.path.dirname(path)).get_data(path)


def _lines_of(source: bytes) -> list[str]:
    return [line.decode("latin-1") for line in source.splitlines()]


def load(name: str | None, path: str, module: str | None, line: int, text: str, is_hosted: bool, note_skip: Callable[[int], None]) -> None:
    """Replaces `__main__` by the script. `module` is its name after `python -m`. The caller was in this `line`, which had this `text`.

    `note_skip` gets the line of the first statement that does not run to its end."""
    main = ModuleType("__main__")
    main.__file__ = path
    sys.modules["__zhit_boot__"], sys.modules["__main__"] = sys.modules["__main__"], main
    if GUARD_NAME in sys.modules:  # The import of multiprocessing has remembered the old `__main__`.
        sys.modules[GUARD_NAME] = main
    if module and module != "__main__":
        main.__spec__, main.__package__ = importlib.util.find_spec(module), module.rpartition(".")[0]
    elif not os.path.isfile(path):
        vars(main)["__loader__"] = zipimport.zipimporter(os.path.dirname(path))
    with _deep_recursion():
        tree = ast.parse(source := _read(path), path)
        idle = set(filter(statements.is_idle, tree.body))
        statements.disarm_guards(tree)
        run = _Run(tree, vars(main), path)
    same = [number for number, other in enumerate(_lines_of(source), 1) if line and other == text]  # An edit may have moved the line.
    line = min(same, key=lambda number: abs(number - line), default=0)
    nesting.loader = threading.get_ident()
    try:
        run.until(line, is_hosted)
    finally:
        nesting.loader = None
        if skipped := [statement for statement in run.skipped if statement not in idle]:
            note_skip(skipped[0].lineno)
    if name and not hasattr(main, name.partition(".")[0]):
        raise ImportError(
            f"cannot find {name} in {path}: define the class at the top level, before the script uses a pool, or move it into a module"
        )


@contextlib.contextmanager
def _deep_recursion() -> Iterator[None]:
    limit = sys.getrecursionlimit()
    sys.setrecursionlimit(max(limit, TREE_FRAMES))
    try:
        yield
    finally:
        sys.setrecursionlimit(limit)


class _Run:
    """One run of a script in a server."""

    def __init__(self, tree: ast.Module, names: dict[str, Any], path: str) -> None:
        from zhit._load.outputs import Outputs  # Only the start of a server with a script needs it.

        self._body, self._names, self._path = tree.body, names, path
        self._futures: list[ast.stmt] = [node for node in tree.body if isinstance(node, ast.ImportFrom) and node.module == "__future__"]
        self._needed = statements.needed_names(tree)
        self._outputs = Outputs()
        self._is_working = False  # Whether the script has begun its work.
        self._kept: dict[str, object] = {}  # The values that names had when a page may have used them.
        self.skipped: list[ast.stmt] = []

    def until(self, line: int, is_hosted: bool) -> None:
        """`line` is 0 if it is unknown. Then the first use of a pool stands for it."""
        with self._outputs.protected():
            for statement in self._body:
                is_later = bool(line) and line <= (statement.end_lineno or 0)
                is_current = is_later and statement.lineno <= line
                if is_current and not is_hosted and not statements.is_guard(statement):
                    self._is_working = True  # This may be `app.run()`, which uses the pool only on other threads.
                may_compute = (is_current or not statements.is_definition(statement)) and not statements.only_starts(statement)
                if not self._step(statement, is_earlier=bool(line) and not is_later):
                    self.skipped.append(statement)
                is_work_later = (is_later or not line) and (self._is_working or (is_later and statements.is_guard(statement)))
                if may_compute and (is_current or is_work_later):
                    self._keep()
        for name, value in self._kept.items():
            if value is _MISSING:
                self._names.pop(name, None)
            else:
                self._names[name] = value

    def _keep(self) -> None:
        """A later `sum = 0` must not hide the builtin either."""
        builtin = dict.fromkeys((name for name in vars(builtins) if not name.startswith("_")), _MISSING)
        self._kept = {**builtin, **self._names, **self._kept}

    def _step(self, statement: ast.stmt, is_earlier: bool) -> bool:
        """Returns whether the statement has run to its end."""
        if not self._kept.keys().isdisjoint(statements.changed_names(statement)):
            return False
        bound = statements.bound_names(statement)
        self._outputs.is_needed = not bound or bool(bound & self._needed)
        if not self._is_working:
            try:
                self._execute(statement)
            except nesting.Stop:
                self._is_working = True
                return False
            except Exception:
                if not self._outputs.has_spared or statements.is_definition(statement) or bound & self._needed:
                    raise
                self._is_working = True  # It creates again what it could not delete.
                return False
            self._is_working = self._outputs.has_spared_database  # The script would add its rows a second time.
            return True
        is_setting = is_earlier and isinstance(statement, (ast.Assign, ast.AnnAssign, ast.AugAssign)) and bool(bound & self._needed)
        if not is_setting and not statements.is_definition(statement):
            return False
        try:
            self._execute(statement)
        except (NameError, nesting.Stop):  # It needs a result of the work.
            for name in bound if is_setting else ():
                self._names.pop(name, None)  # Its old value would be wrong.
            return False
        return True

    def _execute(self, statement: ast.stmt) -> None:
        """A string that begins a piece of code becomes `__doc__`. Only the first statement of the script may do that."""
        body = [*self._futures, statement]
        if statements.is_text(statement):
            body = [statement] if statement is self._body[0] else []
        with _deep_recursion():
            code = compile(ast.Module(body, []), self._path, "exec", dont_inherit=True)
        exec(code, self._names)  # noqa: S102
