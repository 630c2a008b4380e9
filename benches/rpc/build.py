"""Builds the servers and clients. Each part has a folder in ~/.cache/zhit/benches-rpc, which is named after all its inputs."""

from __future__ import annotations

import fcntl
import hashlib
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from rounds import CACHE

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
SLICE, PROTO, REQUIREMENTS = HERE / "Shop.ice", HERE / "shop.proto", HERE / "requirements.txt"
PYTHON = "/usr/bin/python3"  # Debian's Ice works only with this one.
COMPILERS = 2  # At a time.
JAR_FOLDER = Path("/usr/share/java")
JARS = (
    *("ice-3.*", "icessl-3.*", "guava", "protobuf", "perfmark-api", "jctools-core", "geronimo-annotation-1.3-spec"),
    *(f"grpc-{name}" for name in ("api", "context", "core", "netty", "protobuf", "protobuf-lite", "stub")),
    *(f"netty-{name}" for name in ("buffer", "codec", "codec-http", "codec-http2", "common", "handler", "handler-proxy")),
    *("netty-resolver", "netty-transport"),
)


@dataclass(frozen=True)
class Programs:
    servers: dict[str, Path]  # For each subject.
    python: Path  # A virtual environment, with the generated modules at its top.
    class_path: str
    assembly: str


def jar(name: str) -> Path:
    for found in JAR_FOLDER.glob(f"{name}.jar"):
        return found.resolve()
    raise SystemExit(f"cannot find {JAR_FOLDER}/{name}.jar; see --help")


def part(name: str, sources: list[Path], tools: list[str], *steps: str) -> Path:
    """Runs the steps in a folder with copies of the sources, unless that is done. A new release of a tool also causes a build."""
    inputs = [steps, [source.read_bytes() for source in sources], [Path(shutil.which(tool) or tool).stat().st_mtime for tool in tools]]
    folder = CACHE / "benches-rpc" / f"{name}-{hashlib.sha256(repr(inputs).encode()).hexdigest()[:16]}"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "built").exists():
            sys.stderr.write(f"building {folder}\n")
            for source in sources:
                shutil.copy(source, folder)
            for step in steps:
                subprocess.run(step, shell=True, cwd=folder, check=True)
            (folder / "built").touch()
    return folder


def server(subject: str, is_optimized: bool) -> Path:
    """Includes the generated sources, so that the compiler reads the large headers only once."""
    name, slots = subject.lower(), HERE / "cpp/slots.hpp"
    sources = [HERE / f"cpp/with_{name}.cpp", HERE / "cpp/library.hpp"]
    command = f"c++ -std=c++17 -O{2 if is_optimized else 0} -DNDEBUG -pthread -I. with_{name}.cpp -o server"
    if name == "ice":
        command += " -DICE_CPP11_MAPPING -include Shop.cpp -lIce++11"
        folder = part(name, [*sources, slots, SLICE], ["c++", "slice2cpp"], "slice2cpp Shop.ice", command)
    elif name == "grpc":
        generate = 'protoc --plugin=protoc-gen-grpc="$(command -v grpc_cpp_plugin)" --cpp_out=. --grpc_out=. shop.proto'
        command += " -include shop.pb.cc -include shop.grpc.pb.cc $(pkg-config --libs grpc++ protobuf)"
        folder = part(name, [*sources, slots, PROTO], ["c++", "protoc", "grpc_cpp_plugin"], generate, command)
    else:
        folder = part(name, [*sources, *sorted(ROOT.glob("libraries/c/zhit*.h*"))], ["c++"], command)
    return folder / "server"


def python() -> Path:
    return part(
        "python",
        [REQUIREMENTS, SLICE, PROTO],
        [PYTHON, "slice2py"],
        f"{PYTHON} -m venv --system-site-packages .",
        "bin/pip install --quiet --disable-pip-version-check -r requirements.txt",
        "bin/python -m grpc_tools.protoc -I. --python_out=. --grpc_python_out=. shop.proto",
        "slice2py Shop.ice",
    )


def java() -> str:
    jars = ":".join(str(jar(name)) for name in JARS)
    folder = part(
        "java",
        [*sorted(HERE.glob("java/*.java")), ROOT / "libraries/java/Zhit.java", SLICE, PROTO],
        ["javac", "slice2java", "protoc", "grpc_java_plugin"],
        "slice2java Shop.ice",
        'protoc --plugin=protoc-gen-grpc="$(command -v grpc_java_plugin)" --java_out=. --grpc_out=. shop.proto',
        f"javac -J-XX:TieredStopAtLevel=1 -encoding UTF-8 -cp {jars} -d classes *.java Shop/*.java wire/*.java",
    )
    return f"{folder}/classes:{jars}"


def dotnet() -> str:
    library = ROOT / "libraries/dotnet"
    return subprocess.check_output([library / "compile", "--cached", library / "Zhit.cs", HERE / "dotnet/WithZhit.cs"], text=True).strip()


def everything(subjects: tuple[str, ...], is_optimized: bool) -> Programs:
    with ThreadPoolExecutor(COMPILERS) as threads:
        servers = {subject: threads.submit(server, subject, is_optimized) for subject in subjects}
        environment, class_path, assembly = threads.submit(python), threads.submit(java), threads.submit(dotnet)
    return Programs({name: one.result() for name, one in servers.items()}, environment.result(), class_path.result(), assembly.result())
