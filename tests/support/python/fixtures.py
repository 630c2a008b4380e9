"""Compiles test programs, and caches them across tests and runs. Any output from a compiler fails the test.

    site.worker("--server", "--", fixtures.c(TESTS / "c/records.cpp"))
    site.run(*fixtures.java("Page"), address)      # a class in tests/libraries/java
    site.run(*fixtures.dotnet("Page"), address)    # a class in tests/libraries/dotnet

A source is either a path, or source code with at least one line break. Builds are shared in target/tmp/fixtures, so never modify them."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from support import LIBRARIES, ROOT, Word

TESTS = ROOT / "tests/libraries"
FOLDER = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "tmp/fixtures"
BUILDS_MAX = 200  # How many recent builds to keep. A full run uses about 60.
IN_USE_SECONDS = 3600  # No test runs this long, so an older build is safe to remove.

WARNINGS = ("-Wall", "-Wextra", "-Wpedantic", "-Wconversion", "-Wshadow", "-Werror")
PEDANTIC = (*WARNINGS, "-Wcast-qual", "-Wwrite-strings")  # For the C headers.
MINGW = "x86_64-w64-mingw32-gcc"

# Short programs finish sooner without the optimizing compiler and the default collector's threads.
JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData")
# Similar settings make the C# compiler a quarter faster. The numbers are hexadecimal.
QUICK_CSC = {"DOTNET_gcServer": "0", "DOTNET_GCgen0size": "4000000", "DOTNET_TC_CallCountingDelayMs": "FFFF"}
ZHIT_CS = LIBRARIES / "dotnet/Zhit.cs"
RUNTIME = """{"runtimeOptions": {
    "framework": {"name": "Microsoft.NETCore.App", "version": "8.0.0"},
    "rollForward": "LatestMajor",
    "configProperties": {"System.Globalization.Invariant": true, "System.Runtime.TieredPGO": false}
}}"""
# Calls Main in the class named by the first argument.
START_CS = """
static class Start
{
    static void Main(string[] words)
    {
        var flags = System.Reflection.BindingFlags.NonPublic | System.Reflection.BindingFlags.Static;
        var rest = System.Linq.Enumerable.ToArray(System.Linq.Enumerable.Skip(words, 1));
        var task = System.Type.GetType(words[0]).GetMethod("Main", flags).Invoke(null, new object[] { rest });
        if (task != null) ((System.Threading.Tasks.Task)task).Wait();
    }
}
"""
IN_CSHARP_5 = ("Basics", "Page")  # mcs compiles these classes as IIS does.


def c(source: Word, *flags: str, compiler: str = "", name: str = "") -> Path:
    """Compiles C, or C++17 if the file name ends with .cpp, and returns the program. Inline source needs a `name`, such as "server.c"."""
    name = name or Path(source).name
    compiler = compiler or ("c++" if name.endswith(".cpp") else "cc")
    is_windows = "mingw" in compiler
    language = ["-xc++", "-std=c++17"] if compiler.endswith("++") else []
    command = [compiler, f"-I{LIBRARIES}/c", *language, name if _is_text(source) else str(source), *flags]
    texts = {name: str(source)} if _is_text(source) else {}
    program = Path(name).stem + (".exe" if is_windows else "")
    linked = [] if {"-c", "-fsyntax-only"} & set(flags) else ["-lws2_32" if is_windows else "-lpthread"]
    return _build([*command, *linked, "-o", program], _included(command, texts), texts) / program


def by_script(script: str, files: dict[str, str]) -> Path:
    """Runs a C or C++ build script in a folder with these files and a symlink `libraries`, and returns the folder."""
    inputs = [*sorted(LIBRARIES.glob("c/*.h*")), _program("cc"), _program("c++")]
    return _build(["sh", "-ec", f'ln -sfn "$0" libraries\n{script}', LIBRARIES], inputs, files)


def java(main: str, source: Word = "") -> list[str]:
    """Returns the command for a class in java/*.java, or for a class in `source`, which may use the others."""
    javac = ["javac", *(f"-J{flag}" for flag in JVM), "-proc:none", "-encoding", "UTF-8", "-d", "."]
    sources = [LIBRARIES / "java/Zhit.java", *sorted(TESTS.glob("java/*.java"))]
    path = str(_build([*javac, *sources], sources))
    if source:
        text = str(source) if _is_text(source) else Path(source).read_text(encoding="utf-8")
        path += ":" + str(_build([*javac, "-cp", path, f"{main}.java"], [], {f"{main}.java": text}))
    return ["java", *JVM, "-ea", "-cp", path, main]


def java_program(main: str, *sources: Path) -> list[str]:
    """Returns the command for a program with only these sources, such as a caller and another release's client."""
    files = {path.name: path.read_text(encoding="utf-8") for path in sources}
    javac = ["javac", *(f"-J{flag}" for flag in JVM), "-proc:none", "-encoding", "UTF-8", "-d", "."]
    return ["java", *JVM, "-ea", "-cp", str(_build([*javac, *files], [], files)), main]


def strict_java(files: dict[str, str]) -> list[str]:
    """Compiles these files for Java 11 with all warnings, beside the client. Returns a command that still needs its main class."""
    *command, path, _ = java("")
    javac = ["javac", *(f"-J{flag}" for flag in JVM), "--release", "11", "-Xlint:all", "-Werror", "-proc:none", "-encoding", "UTF-8"]
    return [*command, f"{path}:{_build([*javac, '-d', '.', '-cp', path, *sorted(files)], [], dict(sorted(files.items())))}"]


def dotnet(main: str, runtime: str = "dotnet") -> list[Word]:
    """Returns the command for a class in dotnet/*.cs, or for Zhit. The runtime is "dotnet" or "mono"."""
    sources = sorted(TESTS.glob("dotnet/*.cs"))
    if runtime == "mono":
        sources = [path for path in sources if re.search(rf"\bclass {main}\b", path.read_text(encoding="utf-8"))]
        version = ["-langversion:5"] if main in IN_CSHARP_5 else []
        return csharp(ZHIT_CS, *sources, flags=["-define:ZHIT_NO_MAIN", *version], runtime=runtime)
    return [*csharp(ZHIT_CS, *sources, START_CS, flags=["-main:Start"]), main]


def csharp(*sources: Word, flags: Sequence[str] = (), runtime: str = "dotnet", name: str = "pages") -> list[Word]:
    """Returns the command for a program with these sources."""
    texts = {f"{number}.cs": str(source) for number, source in enumerate(sources) if _is_text(source)}
    files = [Path(source) for source in sources if not _is_text(source)]
    if runtime == "mono":
        return ["mono", _build(["mcs", *flags, f"-out:{name}.exe", *files, *texts], [*files, _program("mono")], texts) / f"{name}.exe"]
    compiler = LIBRARIES / "dotnet/compile"
    sdks = sorted(_program(os.environ.get("DOTNET", "dotnet")).parent.glob("sdk/*/.version"))
    command: list[Word] = [compiler, *flags, f"-out:{name}.dll", *files, *texts]
    return ["dotnet", _build(command, [compiler, *sdks, *files], {**texts, f"{name}.runtimeconfig.json": RUNTIME}) / f"{name}.dll"]


def dotnet_page(*sources: Word) -> list[Word]:
    """Like `csharp`, but links against the client that `dotnet` has already compiled, which halves the build time."""
    library = dotnet("Zhit")[1]
    page = csharp(*sources, flags=[f"-r:{library}"], name="page")
    with contextlib.suppress(FileExistsError):
        Path(page[1]).with_name("pages.dll").symlink_to(library)
    return page


def _is_text(source: Word) -> bool:
    return "\n" in str(source)


def _program(name: Word) -> Path:
    path = shutil.which(name)
    assert path, f"cannot compile a fixture: {name} is missing; add it to the test's mark `needs`"
    return Path(path).resolve()


def _included(command: list[str], texts: dict[str, str]) -> list[Path]:
    """Asks the compiler for all files that it would read."""
    words = [word for word in command if word not in ("-c", "-fsyntax-only")]
    words = [part for word in words for part in (["-xc++" if word.endswith(".cpp") else "-xc", "-"] if word in texts else [word])]
    asked = subprocess.run([*words, "-M", "-w"], input="".join(texts.values()), stdout=subprocess.PIPE, text=True, cwd="/", check=True)
    return [Path(word.replace("\\ ", " ")) for word in re.findall(r"(?<!\S)/(?:\\ |\S)+", asked.stdout)]


def _build(command: Sequence[Word], inputs: Sequence[Path], texts: dict[str, str] | None = None) -> Path:
    """Runs the command in a folder that contains `texts` as files, unless it has run there before. Returns the folder."""
    compiler = _program(command[0])
    key = hashlib.sha256(repr((command, texts, compiler, compiler.stat().st_mtime_ns)).encode())
    for path in inputs:
        key.update(hashlib.sha256(path.read_bytes()).digest())
    folder = FOLDER / key.hexdigest()[:16]
    folder.mkdir(parents=True, exist_ok=True)
    with without_time_limit(), (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        os.utime(folder)
        if not (folder / "done").exists():
            for name, text in (texts or {}).items():
                (folder / name).write_text(text, encoding="utf-8")
            env = {name: value for name, value in os.environ.items() if name != "JAVA_TOOL_OPTIONS"}  # Java would print it.
            ended = subprocess.run(command, cwd=folder, env={**env, **QUICK_CSC}, capture_output=True, text=True, check=False)
            printed = ended.stdout + ended.stderr
            assert not (ended.returncode or printed), f"{' '.join(map(str, command))} has exited with {ended.returncode}:\n{printed}"
            (folder / "done").touch()
            _remove_old_builds()
    return folder


def _remove_old_builds() -> None:
    with contextlib.suppress(FileNotFoundError):  # Another test may be removing them as well.
        for used, folder in sorted((path.stat().st_mtime, path) for path in FOLDER.iterdir())[:-BUILDS_MAX]:
            if used < time.time() - IN_USE_SECONDS:
                (folder / "done").unlink(missing_ok=True)
                shutil.rmtree(folder)


@contextlib.contextmanager
def without_time_limit() -> Iterator[None]:
    """Excludes this block from the time limit of tests/harness."""
    marks = [Path(room, "untimed")] if (room := os.environ.get("ROOM_OF_TEST")) else []
    for mark in marks:
        mark.touch()
    try:
        yield
    finally:
        for mark in marks:
            mark.unlink(missing_ok=True)
