"""`Site`, which runs zhit's processes in a temporary folder, and the helpers that most Python tests use.

    def test_a_page_gets_its_answer(site):
        site.worker("--slots", "2", "--server", "--", sys.executable, site.write("server.py", SOURCE))
        address = site.listener("--wait", "30s")
        assert site.run("php", "page.php", address) == "42\\n"

`cargo test` gives each test an empty $TMPDIR and $XDG_CONFIG_HOME, and removes them afterwards, but leaves $HOME and $XDG_CACHE_HOME
unchanged. Put tools and builds that should outlive a test in `cache(NAME)`, and all other files in `Site.folder`.
"""

from __future__ import annotations

import contextlib
import functools
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar, Union

if TYPE_CHECKING:
    from typing_extensions import Self

ROOT = Path(__file__).resolve().parents[3]
LIBRARIES = ROOT / "libraries"
PATIENCE = 60  # Seconds. Only a failing test waits this long.
WAITS_MAX = 5  # How many timeouts `Site.run` allows a program that keeps using the CPU.
LOG_LINES = 40  # How many lines of each log a failed test shows.

# Log lines that only mean that the machine is slow.
SLOWNESS = re.compile(
    r"^.*(is still in its setup after|taken no connection .* unless it is still starting|it may still be starting"
    r"|been silent for .* still waiting|the broker is silent).*\n",
    re.MULTILINE,
)

Word = Union[str, Path]
T = TypeVar("T")


def zhit() -> str:
    """Returns the path of the binary under test."""
    path = shutil.which(os.environ.get("ZHIT", "zhit"))
    if not path:
        sys.exit("cannot find the program zhit: run `cargo build`, or set $ZHIT to its path")
    return os.path.abspath(path)


def cache(name: str) -> Path:
    """Returns a folder that outlives the test. Other tests may use it at the same time."""
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "zhit", name)
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def previous_release() -> tuple[str, str]:
    """Returns the number and the commit of the release with which this one must work."""
    number, commit = (ROOT / "tests/commit-of-previous-release").read_text().splitlines()[-1].split()
    return number, commit


@functools.cache
def missing(need: Word) -> str:
    """Returns the reason why this need is not met, or an empty string. tests/support/has lists the needs."""
    with tempfile.TemporaryDirectory() as folder:
        checked = subprocess.run([ROOT / "tests/support/has", need], cwd=folder, stdout=subprocess.PIPE, text=True, check=False)
    assert bool(checked.stdout) == bool(checked.returncode), f"cannot check the need {need}"
    return checked.stdout.strip()


def has(need: Word) -> bool:
    return not missing(need)


def eventually(what: str, condition: Callable[[], T | None], seconds: float = PATIENCE) -> T:
    """Returns the first true result of `condition`. `what` describes the event, such as "the slot is free"."""
    end = time.monotonic() + seconds
    while not (result := condition()):
        if time.monotonic() > end:
            raise AssertionError(f"waited for {seconds} s in vain until {what}")
        time.sleep(0.02)
    return result


def limits(seconds: float) -> Iterator[float]:
    """Yields increasing timeouts. Leave the loop once a timeout has expired in the step that is meant to hang, and not before it."""
    while seconds < PATIENCE:
        yield seconds
        seconds *= 4
    raise AssertionError("every timeout expired in a step that should be quick")


def equal(got: object, expected: object) -> None:
    """Like `assert got == expected`, but shows both values even in code that pytest does not rewrite."""
    if got != expected:
        raise AssertionError(f"expected {expected!r}, got {got!r}")


def equal_bytes(got: bytes, expected: bytes) -> None:
    """Compares large bodies. If they differed in an `assert`, pytest would spend minutes on their diff."""
    if got != expected:
        offset = len(os.path.commonprefix([got, expected]))
        raise AssertionError(f"expected {len(expected)} bytes, got {len(got)}; the first difference is at offset {offset}")


@contextlib.contextmanager
def raises(kind: type[BaseException], text: str = "") -> Iterator[list[Any]]:
    """The block must raise this exception, with this text in its message. Afterwards, the list contains the exception."""
    caught: list[Any] = []
    try:
        yield caught
    except kind as error:
        assert text in str(error), f"expected {text!r} in {error!r}"
        caught.append(error)
    assert caught, f"expected {kind.__name__}: {text}"


def note_progress() -> None:
    """Restarts the time limit that `cargo test` gives a test."""
    if room := os.environ.get("ROOM_OF_TEST"):
        Path(room, "next-case").touch()


def free_port() -> int:
    """Returns a TCP port of 127.0.0.1 that refuses connections. The kernel assigns it to no other program until this process exits,
    but a server can still bind it with `SO_REUSEADDR`."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    port = int(holder.getsockname()[1])
    holder.detach()
    return port


def _wait(process: subprocess.Popen[Any], seconds: float) -> int:
    """Returns the exit code. The timeout restarts if the program has used the CPU for at least 1 % of it."""
    used = 0.0
    for _ in range(WAITS_MAX):
        with contextlib.suppress(subprocess.TimeoutExpired):
            return process.wait(seconds)
        ticks = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()[11:15]
        before, used = used, sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
        if used < before + seconds / 100:
            break
    raise subprocess.TimeoutExpired(process.args, seconds)


class Site:
    """A temporary folder with its own broker, workers and listeners. All programs run in this folder, and have `zhit` in their PATH.

    At the end of the `with` block, the site kills its processes and removes the folder. After an exception, it prints the logs and
    keeps the folder, which `cargo test` then saves below target/."""

    def __init__(self) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="s"))
        self.processes: list[subprocess.Popen[Any]] = []
        self._keeps_folder = False
        (self.folder / "bin").mkdir()
        (self.folder / "bin/zhit").symlink_to(zhit())
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("ZHIT_")}
        self.env.update(
            PATH=f"{self.folder / 'bin'}{os.pathsep}{os.environ['PATH']}",
            PYTHONDONTWRITEBYTECODE="1",
            XDG_CONFIG_HOME=str(self.folder),
            ZHIT=zhit(),
            ZHIT_ETC=str(self.folder),
            ZHIT_LOG="info",
            ZHIT_RUNTIME_DIR=str(self.folder / "run"),
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind:
            print(self.keep_evidence(), file=sys.stderr)
        for process in self.processes:
            process.kill()
            process.wait()
        eventually("all processes of the site have ended", lambda: not self._kill_descendants())
        if not self._keeps_folder:
            shutil.rmtree(self.folder, ignore_errors=True)

    def keep_evidence(self) -> str:
        """Keeps the folder after the site closes. Returns its path and the last lines of all logs."""
        self._keeps_folder = True
        return f"the files of the site: {self.folder}\n{self.logs()}"

    def write(self, name: str, text: str) -> Path:
        """Writes a file into the folder, and returns its path."""
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")
        return path

    def log(self, name: str, notes: bool = False) -> str:
        """Returns a log, such as "worker" or "listener". Lines about a slow machine are omitted unless `notes` is set."""
        text = (self.folder / f"{name}.log").read_text(encoding="utf-8", errors="replace")
        return text if notes else SLOWNESS.sub("", text)

    def logs(self) -> str:
        """Returns the last lines of all logs."""
        paths = sorted(self.folder.glob("*.log"))
        return "\n".join(
            line for path in paths for line in (f"--- {path.name}", *self.log(path.stem, notes=True).splitlines()[-LOG_LINES:])
        )

    def start(self, *command: Word, log: str = "other", env: Mapping[str, str] | None = None, **more: Any) -> subprocess.Popen[Any]:
        """Starts a program in the background. Its output goes to the log, unless `more` overrides those arguments of `Popen`."""
        note_progress()
        with (self.folder / f"{log}.log").open("ab") as file:
            arguments = {"cwd": self.folder, "stdin": subprocess.DEVNULL, "stdout": file, "stderr": file, **more}
            process = subprocess.Popen(command, env={**self.env, **(env or {})}, **arguments)
        self.processes.append(process)
        return process

    def run(
        self, *command: Word, code: int | None = 0, env: Mapping[str, str] | None = None, seconds: float = PATIENCE, **more: Any
    ) -> str:
        """Runs a program, checks its exit code unless `code` is None, and returns its stdout. Its stderr goes to the log "run"."""
        with tempfile.TemporaryFile() as output:  # With a pipe, this would also wait for the children of the program.
            got = _wait(self.start(*command, log="run", env=env, stdout=output, **more), seconds)
            output.seek(0)
            text = output.read().decode(errors="replace")
        if code is not None and got != code:
            raise AssertionError(f"{command[0]} has exited with {got}, not with {code}, and has printed:\n{text}")
        return text

    def worker(self, *arguments: Word, env: Mapping[str, str] | None = None, **more: Any) -> subprocess.Popen[Any]:
        """Starts `zhit worker`, and waits until a worker of the site is ready."""
        process = self.start("zhit", "worker", *arguments, log="worker", env=env, **more)
        pool = arguments[arguments.index("--pool") :][:2] if "--pool" in arguments else ()
        self.run("zhit", "ping", *pool, "--wait-ready", f"{PATIENCE}s", seconds=2 * PATIENCE)
        return process

    def listener(self, *arguments: Word, address: str = "page.sock") -> str:
        """Starts `zhit listen`, and returns the address for clients. Its process is `processes[-1]`. A port without TLS is insecure."""
        if ":" not in address:
            address = str(self.folder / address)
        elif not any(str(word).startswith("--tls-cert") for word in arguments):
            arguments = ("--insecure", *arguments)
        (self.folder / "listener.log").touch()
        before = self.log("listener").count("is a Hit")
        self.start("zhit", "listen", address, *arguments, log="listener", env={"ZHIT_LOG": "info"})
        eventually("the listener accepts clients", lambda: self.log("listener").count("is a Hit") > before)
        return address

    def tls_listener(self, *arguments: Word) -> str:
        """Like `listener`, with TLS. Writes a client's own.pem and ca.pem to the folder. Needs openssl."""
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        usage = "keyUsage=critical,keyCertSign"
        self.run("openssl", "req", "-x509", *key, "-subj", "/CN=CA", "-addext", usage, "-keyout", "ca.key", "-out", "ca.pem")
        self.write("extensions", "subjectAltName=DNS:localhost\nauthorityKeyIdentifier=keyid\n")
        self.run("openssl", "req", *key, "-subj", "/CN=localhost", "-keyout", "own.key", "-out", "own.csr")
        signer = ["-CA", "ca.pem", "-CAkey", "ca.key", "-set_serial", "1"]
        signed = self.run("openssl", "x509", "-req", "-in", "own.csr", *signer, "-extfile", "extensions")
        self.write("own.pem", signed + (self.folder / "own.key").read_text()).chmod(0o600)
        port = free_port()
        self.listener(*arguments, "--tls-cert", "own.pem", "--tls-key", "own.key", "--tls-clients", "ca.pem", address=f"127.0.0.1:{port}")
        return f"tls://localhost:{port}"

    def _kill_descendants(self) -> bool:
        """Kills the processes that inherited this site's environment, such as its broker. Returns whether there were any."""
        mark, has_found = f"ZHIT_RUNTIME_DIR={self.env['ZHIT_RUNTIME_DIR']}".encode(), False
        for path in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if mark in (path / "environ").read_bytes().split(b"\0"):
                    os.kill(int(path.name), signal.SIGKILL)
                    has_found = True
        return has_found
