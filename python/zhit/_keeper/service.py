"""Runs `zhit serve` for the keeper."""

from __future__ import annotations

import contextlib
import errno
import json
import os
import re
import signal
import socket
import subprocess
import threading
import time
from collections import deque

from zhit._keeper import folders
from zhit._keeper.output import Output, read_lines
from zhit._keeper.peers import BARE_TEMPLATE, INHERITED, SERVER_SOCKET
from zhit._keeper.processes import KILLED_BY_SIGSYS
from zhit._keeper.sharing import OF_SYSTEMD

TYPE_CHECKING = False  # The keeper doesn't import `typing`.
if TYPE_CHECKING:
    from typing import IO, Any

    from zhit._keeper.protocol import Plan

OUTPUT_SECONDS = 5  # How long to wait for the remaining output after `zhit serve` exits.
COMMAND_SECONDS = 10  # The timeout for short commands, such as `zhit ping` and `zhit client --close`.
CALL_CHECK_SECONDS = 0.5  # How often to check whether the call of a dead process has ended.
LAST_LINES = 20  # The number of output lines to include when reporting a failed start.

# A server's subprocess inherits these variables. They describe the outer pool, not one that the subprocess starts.
_OF_OUTER_SERVER = re.compile(r"ZHIT_(POOL|PROCESS|SLOTS|MEMORY_LIMIT|LEND|SERVER_SOCKET)")


class Service:
    """One run of `zhit serve`. It shuts down when its stdin closes, which also happens if the keeper is killed."""

    def __init__(self, plan: Plan, folder: str, output: Output) -> None:
        self._program = plan["program"]
        self._environment = {
            name: value
            for name, value in plan["environment"].items()
            if not re.fullmatch(OF_SYSTEMD, name) and not _OF_OUTER_SERVER.fullmatch(name)
        }
        self._environment.update(folders.variables_for(folder))
        if plan.get("sandbox"):
            self._environment = {**folders.variables_for_sandbox(folder), **self._environment}
        self._last_lines: deque[bytes] = deque(maxlen=LAST_LINES)
        self.has_remedy = False  # Whether the error with which it exits suggests a fix.
        self.address = os.path.join(folder, plan["socket"])
        self.notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        with contextlib.suppress(FileNotFoundError):
            os.unlink(os.path.join(folder, "notices"))
        self.notices.bind(os.path.join(folder, "notices"))
        self.notices.setblocking(False)
        flags = ["--kept", "--broadcast-to-server", *plan["flags"], "--listen", self.address]
        if any(flag.startswith("--record-") for flag in plan["flags"]):
            flags.append(f"--replay-with={plan['replay']}")
        keeper_socket = os.path.join(folder, SERVER_SOCKET)
        if "sandbox" in plan:
            flags, keeper_socket = [*flags, *plan["sandbox"]["flags"], f"--keeper-socket={keeper_socket}"], INHERITED
        wish = {} if _is_script(plan["server"][0]) else {BARE_TEMPLATE: "wanted"}  # A wrapper expects to run for each server.
        self.process = subprocess.Popen(
            [self._program, "serve", *flags, "--", *plan["server"], keeper_socket],
            cwd=plan["directory"],
            env={**self._environment, "NOTIFY_SOCKET": self.notices.getsockname(), **wish},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self._copier = threading.Thread(target=self._copy, args=(self.process.stdout, output), daemon=True)
        self._copier.start()

    def remove_sockets(self, home: str) -> None:
        """Removes the sockets that a killed listener leaves behind; the broker removes the worker's. Call this after the process exits."""
        for suffix in "", ".back":
            path = os.path.join(home, "members", f"c.{self.process.pid}{suffix}")
            with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
                if probe.connect_ex(path) == errno.ECONNREFUSED:  # A listener in another container may have the same pid.
                    os.unlink(path)

    def _copy(self, pipe: IO[bytes], output: Output) -> None:
        with pipe:
            for text in read_lines(pipe.fileno()):
                self._last_lines.extend(text.splitlines(keepends=True))
                output.write(text)

    def stop(self) -> None:
        if self.process.stdin:
            self.process.stdin.close()

    def cut(self) -> None:
        """Forces the shutdown with what zhit counts as a second signal. SIGTERM would just be taken as part of the request to finish."""
        self.process.send_signal(signal.SIGCONT)
        self.process.send_signal(signal.SIGINT)

    def last_output(self) -> str:
        """Call this after the process exits."""
        self._copier.join(OUTPUT_SECONDS)
        text = b"".join(self._last_lines).decode(errors="replace").strip()
        if self.process.returncode == -signal.SIGSYS:
            return f"{text}\nzhit serve {KILLED_BY_SIGSYS}".lstrip()
        return text or f"zhit serve exited with {self.process.returncode}"

    def end_hits_of(self, pid: int, cluster: str, pool: str) -> None:
        """Closes a dead process's Hits, whose connections a child may still hold. This blocks, so run it on its own thread."""
        with contextlib.suppress(OSError, ValueError, subprocess.TimeoutExpired):
            hits = {slot["hit"] for slot in self._busy_slots(cluster, pool) if slot.get("client_pid") == pid}
            while hits:
                states = {slot["hit"]: slot["state"] for slot in self._busy_slots(cluster, pool) if slot.get("hit") in hits}
                # `--close` would kill a running call, perhaps in the middle of a write.
                hits = {hit for hit, state in states.items() if state != "waits for a request"}
                for hit in states.keys() - hits:
                    self._run("client", f"--cluster={cluster}", "--close", hit)
                time.sleep(CALL_CHECK_SECONDS)

    def _busy_slots(self, cluster: str, pool: str) -> list[dict[str, Any]]:
        lines = self._run("ping", "--hits", "--format=json", f"--cluster={cluster}", f"--pool={pool}").splitlines()
        return [json.loads(line) for line in lines]

    def _run(self, *words: str) -> bytes:
        command = [self._program, *words]
        return subprocess.run(command, env=self._environment, capture_output=True, timeout=COMMAND_SECONDS, check=False).stdout


def _is_script(path: str) -> bool:
    with contextlib.suppress(OSError), open(path, "rb") as file:
        return file.read(2) == b"#!"
    return False
