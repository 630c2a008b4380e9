"""What the tests of the libraries share. A test is a script that exits with 0 if it has passed:

    with Site() as site:
        site.worker("--slots", "2", "--server", "--", sys.executable, site.write("server.py", SOURCE))
        socket = site.listener("--wait", "30s")
        assert site.run("php", "page.php", socket) == "42\\n"

To run one by hand: ZHIT=target/debug/zhit PYTHONPATH=tests/libraries python3 tests/libraries/LANG/NAME.py

`cargo test` gives each test an empty $TMPDIR and $XDG_CONFIG_HOME, and removes them afterwards. It does not change $HOME and
$XDG_CACHE_HOME. So tools and builds that should outlive a test belong into `cache(NAME)`, and all other files into `Site.folder`.
"""

from __future__ import annotations

import contextlib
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

ROOT = Path(__file__).resolve().parents[2]
LIBRARIES = ROOT / "libraries"
PATIENCE = 60  # Seconds. Only a test that fails waits for so long.
WAITS_MAX = 5  # So often `Site.run` waits again for a program that still computes.
LOG_LINES = 40  # So many of the last lines of each log are shown if a test fails.

# zhit logs these notes if the machine is slow.
SLOWNESS = re.compile(
    r"^.*(is still in its setup after|taken no connection .* unless it is still starting|it may still be starting"
    r"|been silent for .* still waiting|the broker is silent).*\n",
    re.MULTILINE,
)

Word = Union[str, Path]
T = TypeVar("T")


def zhit() -> str:
    """Returns the path of the program that is tested."""
    path = shutil.which(os.environ.get("ZHIT", "zhit"))
    if not path:
        sys.exit("cannot find the program zhit: run `cargo build`, or set $ZHIT to its path")
    return os.path.abspath(path)


def cache(name: str) -> Path:
    """Returns a folder that outlives the test. Other tests may use it at the same time."""
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "zhit", name)
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def has(need: Word) -> bool:
    """Tells whether this is available: "root", "bridges", a program, or a file by its whole path."""
    if need == "root":
        return os.geteuid() == 0
    if need == "bridges":
        return subprocess.getstatusoutput("unshare --net ip link add br0 type bridge")[0] == 0
    return os.path.exists(need) if os.path.isabs(need) else bool(shutil.which(need))


def eventually(what: str, condition: Callable[[], T | None], seconds: float = PATIENCE) -> T:
    """Returns the first true result of `condition`. `what` describes the event, such as "the slot is free"."""
    end = time.monotonic() + seconds
    while not (result := condition()):
        if time.monotonic() > end:
            raise AssertionError(f"waited for {seconds} s in vain until {what}")
        time.sleep(0.02)
    return result


def limits(seconds: float) -> Iterator[float]:
    """Yields ever longer limits of time. Leave the loop as soon as a limit has hit only the step that hangs."""
    while seconds < PATIENCE:
        yield seconds
        seconds *= 4
    raise AssertionError("each limit of time has hit a step that should be quick")


def equal(got: object, expected: object) -> None:
    """Like `assert got == expected`, but shows both values."""
    if got != expected:
        raise AssertionError(f"expected {expected!r}, got {got!r}")


@contextlib.contextmanager
def raises(kind: type[BaseException], text: str = "") -> Iterator[list[Any]]:
    """The block must raise this exception, with this text in its message. The list then has the exception."""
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
    """Returns a TCP port of 127.0.0.1 that refuses connections. Until this process exits, the kernel gives it to no other program, but a
    server that names it can listen there with `SO_REUSEADDR`."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    port = int(holder.getsockname()[1])
    holder.detach()
    return port


def _wait(process: subprocess.Popen[Any], seconds: float) -> int:
    """Returns the exit code. The limit of time begins again if the program has computed for a hundredth of it."""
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
        """Lets the folder outlive the site. Returns its path and the last lines of all logs."""
        self._keeps_folder = True
        return f"the files of the site: {self.folder}\n{self.logs()}"

    def write(self, name: str, text: str) -> Path:
        """Writes a file into the folder, and returns its path."""
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")
        return path

    def log(self, name: str, notes: bool = False) -> str:
        """Returns the log of `start`. Workers log to "worker", and listeners to "listener". Notes on a slow machine are left out."""
        text = (self.folder / f"{name}.log").read_text(encoding="utf-8", errors="replace")
        return text if notes else SLOWNESS.sub("", text)

    def logs(self) -> str:
        """Returns the last lines of all logs."""
        paths = sorted(self.folder.glob("*.log"))
        return "\n".join(
            line for path in paths for line in (f"--- {path.name}", *self.log(path.stem, notes=True).splitlines()[-LOG_LINES:])
        )

    def start(self, *command: Word, log: str = "other", env: Mapping[str, str] | None = None, **more: Any) -> subprocess.Popen[Any]:
        """Starts a program in the background. Its output goes to the log, unless `more` has other arguments for `Popen`."""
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

    def worker(self, *arguments: Word, env: Mapping[str, str] | None = None) -> subprocess.Popen[Any]:
        """Starts `zhit worker`, and waits until a worker of the site is ready."""
        process = self.start("zhit", "worker", *arguments, log="worker", env=env)
        pool = arguments[arguments.index("--pool") :][:2] if "--pool" in arguments else ()
        self.run("zhit", "ping", *pool, "--wait-ready", f"{PATIENCE}s", seconds=2 * PATIENCE)
        return process

    def listener(self, *arguments: Word, address: str = "page.sock") -> str:
        """Starts `zhit listen`, and returns the address for clients. Its process is the last one of `processes`."""
        address = address if ":" in address else str(self.folder / address)
        (self.folder / "listener.log").touch()
        before = self.log("listener").count("is a Hit")
        self.start("zhit", "client", *arguments, "--listen", address, log="listener", env={"ZHIT_LOG": "info"})
        eventually("the listener accepts clients", lambda: self.log("listener").count("is a Hit") > before)
        return address

    def tls_listener(self, *arguments: Word) -> str:
        """Like `listener`, with TLS. Writes the files of a client, own.pem and ca.pem, into the folder. Needs openssl."""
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
        """Kills the processes that have inherited the variables of this site, such as its broker. Returns whether there were any."""
        mark, has_found = f"ZHIT_RUNTIME_DIR={self.env['ZHIT_RUNTIME_DIR']}".encode(), False
        for path in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if mark in (path / "environ").read_bytes().split(b"\0"):
                    os.kill(int(path.name), signal.SIGKILL)
                    has_found = True
        return has_found
