"""Builds and starts the server and the clients of this folder.

A client first prints its containers as a JSON object, with the server's name for the type of their items. Then it answers each command
with a line of JSON. The words of a command are separated by tabs:

    prepare CONTAINER DIRECTION COUNT    builds a value for the direction up, down or echo
    collect                              frees garbage
    call                                 makes the call

`call` prints "refused" if the value exceeds a limit. Otherwise it prints the bytes that the call needed, or null if the runtime cannot
tell, in which case the growth of the process's peak memory counts."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import processes
import servers
from rpc.build import ROOT, part

HERE = Path(__file__).resolve().parent
DOTNET = ".NET"
LANGUAGES = (DOTNET, "Java", "Node", "PHP", "Python")
RETURN_MEMORY = "MALLOC_MMAP_THRESHOLD_=1048576"  # malloc frees large blocks at once, so a call's peak does not depend on earlier calls.


@dataclass(frozen=True)
class Cost:
    seconds: float
    cpu_seconds: float
    memory: int


class Client:
    def __init__(self, site: servers.Servers, *command: object) -> None:
        self._process, self._log = site.start("env", *command, has_pipes=True), site.folder / "log"
        self.items: dict[str, str] = json.loads(self._read())

    def prepare(self, container: str, direction: str, count: int) -> None:
        self._ask("prepare", container, direction, count)

    def call(self) -> Cost | None:
        """Returns None if the call is refused."""
        folder = Path("/proc", str(self._process.pid))
        self._ask("collect")
        (folder / "clear_refs").write_text("5")  # Resets the peak.
        peak, cpu, start = processes.memory(folder, "VmHWM"), processes.cpu_seconds(folder), time.perf_counter()
        answer = json.loads(self._ask("call"))
        seconds, cpu = time.perf_counter() - start, processes.cpu_seconds(folder) - cpu
        return None if answer == "refused" else Cost(seconds, cpu, processes.memory(folder, "VmHWM") - peak if answer is None else answer)

    def _ask(self, *words: object) -> str:
        print(*words, sep="\t", file=self._process.stdin, flush=True)
        return self._read()

    def _read(self) -> str:
        assert self._process.stdout
        return self._process.stdout.readline() or sys.exit(f"cannot measure: a client has exited\n{self._log.read_text()}")


def server(is_optimized: bool = True) -> Path:
    command = f"c++ -std=c++17 -O{2 if is_optimized else 0} -pthread server.cpp -o server"
    return part("values", [HERE / "server.cpp", *sorted(ROOT.glob("libraries/c/zhit*.h*"))], ["c++"], command) / "server"


def command(language: str, checkout: Path, address: Path) -> list[object]:
    """Returns the command for a client that uses the library in this checkout."""
    libraries = checkout / "libraries"
    if language == DOTNET:
        words = [ROOT / "libraries/dotnet/compile", "--cached", libraries / "dotnet/Zhit.cs", HERE / "Values.cs"]
        return ["DOTNET_EnableDiagnostics=0", "dotnet", subprocess.check_output(list(map(str, words)), text=True).strip(), address]
    if language == "Java":
        sources = [HERE / "Values.java", libraries / "java/Zhit.java"]
        classes = part("values", sources, ["javac"], "javac -J-XX:TieredStopAtLevel=1 -encoding UTF-8 *.java")
        return ["java", "-XX:-UsePerfData", "-cp", classes, "Values", address]
    if language == "Node":
        return [RETURN_MEMORY, "node", "--expose-gc", HERE / "values.mjs", address, libraries / "node/zhit.mjs"]
    if language == "PHP":
        return ["php", "-d", "memory_limit=-1", HERE / "values.php", address, libraries / "php/zhit.php"]
    return [f"PYTHONPATH={checkout}/python", RETURN_MEMORY, sys.executable, HERE / "with_python.py", address]
