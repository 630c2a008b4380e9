"""Loads the classes of the caller's `__main__` into a server without repeating the caller's work.

The server runs the script as `__main__`, so its classes have the same names on both sides, but a main guard evaluates to false. A script
without a guard runs up to the first statement that uses a pool, and after that only its definitions run. Globals keep the values they had
at the line that the caller was executing, and outputs.py protects the script's files.

Frozen (python/README.md): add no further cases. The exact way is a module, or a main guard."""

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

TREE_FRAMES = 7000  # Python can run a sum of 3,000 terms, and walking or compiling its AST takes up to two frames per term.

_INTO_MODULE = "move the class into a module"
_MISSING = object()
_UNREADABLE = (SyntaxError, ValueError, RecursionError, MemoryError)  # What `ast.parse` can raise.

_warned: dict[str, object] = {}  # Keyed by script path.


class Script:
    """The main script, as seen from the caller."""

    def __init__(self, main: ModuleType, file: str) -> None:
        self._main, self._file, self.path = main, file, os.path.abspath(file)
        self._module = getattr(getattr(main, "__spec__", None), "name", None)
        self.source = _read(self.path)

    def check_guard(self, is_for_executor: bool) -> None:
        with contextlib.suppress(*_UNREADABLE):  # The servers will report the error.
            if not _analyse(self.source).has_guard:
                _warn_once(
                    "no-main-guard",
                    self.path,
                    f"{self.path} has no main guard, so each server repeats the statements before the use of the pool",
                    "pass import_script=False" if is_for_executor else _INTO_MODULE,
                )

    def expects_import(self) -> bool:
        """Returns False for a package's `__main__.py` without a guard. It needs none for multiprocessing, which never imports it."""
        if os.path.basename(self.path) == "__main__.py":
            with contextlib.suppress(*_UNREADABLE):
                return _analyse(self.source).has_guard
        return True

    def warn_of_settings(self) -> None:
        """Warns if an executor's jobs may miss the script's top-level effects. Skips installed tools, which the user cannot change."""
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
        except _UNREADABLE:  # The file is probably being edited. The servers will report the error.
            return True
        name = qualname.partition(".")[0]
        lines = {line for bound, line in bindings if bound == name}
        if not cls:
            return not (lines and lines <= guarded)
        codes = [member.__code__ for member in (cls, *getattr(cls, "__dict__", {}).values()) if isinstance(member, FunctionType)]
        own = {code.co_firstlineno for code in codes if code.co_filename == self._file}
        if not lines:  # The name may have been bound by `exec` or inside a function.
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


def warn_unless_imported(main: Script | None, subject: str) -> None:
    """Warns if `import_script=True` cannot work. A profiler, for example, runs the script with globals other than those of `__main__`."""
    frame: FrameType | None = sys._getframe()
    while frame and not (frame.f_globals.get("__name__") == "__main__" and "__file__" in frame.f_globals):
        frame = frame.f_back
    if not main or (frame and frame.f_globals["__file__"] != main._file):
        cause = f"it runs inside of {main.path}" if main else "this program has no source file"
        warn_once(
            "script-not-importable",
            f"{subject} cannot import your script, because {cause}; configure the jobs in an initializer",
        )


def warn_of_skip(path: str, line: int) -> None:
    _warn_once(
        "script-statements-skipped",
        path,
        f"the servers skip statements of {path}, starting at line {line}, so the class may see other values there",
    )


def _warn_once(name: str, path: str, text: str, alternative: str = _INTO_MODULE) -> None:
    if _warned.setdefault(path, mark := object()) is mark:
        warn(name, f'{text}; put the work of the script below `if __name__ == "__main__":`, or {alternative}')


def find(qualname: str, cls: Target | None) -> Script | None:
    """Returns this process's script, provided that running it in a server defines this class."""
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
    """Returns whether this file's top level is on the call stack. In a REPL, `__file__` is not the file that the input comes from."""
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
    """Runs the script as the new `__main__`. `module` is its name if it was started with `python -m`.

    `line` is the line that the caller was executing, and `text` is that line's source. `note_skip` receives the line number of the first
    statement that did not run to completion."""
    main = ModuleType("__main__")
    main.__file__ = path
    sys.modules["__zhit_boot__"], sys.modules["__main__"] = sys.modules["__main__"], main
    if GUARD_NAME in sys.modules:  # multiprocessing saved a reference to the old `__main__` when it was imported.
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
        from zhit._load.outputs import Outputs  # Needed only when a server starts from a script.

        self._body, self._names, self._path = tree.body, names, path
        self._futures: list[ast.stmt] = [node for node in tree.body if isinstance(node, ast.ImportFrom) and node.module == "__future__"]
        self._needed = statements.needed_names(tree)
        self._outputs = Outputs()
        self._is_working = False  # Set once the script reaches its actual work, which the server skips.
        self._kept: dict[str, object] = {}  # The values that globals had when a call may have used them. Restored at the end.
        self.skipped: list[ast.stmt] = []

    def until(self, line: int, is_hosted: bool) -> None:
        """Runs the script up to `line`, and then only its definitions.

        If `line` is 0 (unknown), the first use of a pool takes its place."""
        with self._outputs.protected():
            for statement in self._body:
                is_later = bool(line) and line <= (statement.end_lineno or 0)
                is_current = is_later and statement.lineno <= line
                if is_current and not is_hosted and not statements.is_guard(statement):
                    self._is_working = True  # This may be `app.run()`, which uses the pool only from other threads.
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
        """Saves the current globals. Builtin names count as unset, so that a later `sum = 0` cannot shadow the builtin."""
        builtin = dict.fromkeys((name for name in vars(builtins) if not name.startswith("_")), _MISSING)
        self._kept = {**builtin, **self._names, **self._kept}

    def _step(self, statement: ast.stmt, is_earlier: bool) -> bool:
        """Returns whether the statement ran to completion."""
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
                self._is_working = True  # The script is recreating something that it was not allowed to delete.
                return False
            self._is_working = self._outputs.has_spared_database  # Otherwise the script would insert its rows a second time.
            return True
        is_setting = is_earlier and isinstance(statement, (ast.Assign, ast.AnnAssign, ast.AugAssign)) and bool(bound & self._needed)
        if not is_setting and not statements.is_definition(statement):
            return False
        try:
            self._execute(statement)
        except (NameError, nesting.Stop):  # The statement depends on work that was skipped.
            for name in bound if is_setting else ():
                self._names.pop(name, None)  # The assignment failed, so any earlier value is stale.
            return False
        return True

    def _execute(self, statement: ast.stmt) -> None:
        """Runs one statement. A lone string would become `__doc__`, so it is skipped unless it is the script's first statement."""
        body = [*self._futures, statement]
        if statements.is_text(statement):
            body = [statement] if statement is self._body[0] else []
        with _deep_recursion():
            code = compile(ast.Module(body, []), self._path, "exec", dont_inherit=True)
        exec(code, self._names)  # noqa: S102
