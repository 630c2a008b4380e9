"""Times whole commands, from their start to their exit. Each server listens on a Unix socket or on loopback. All times are seconds."""

from __future__ import annotations

import contextlib
import math
import os
import select
import socket
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from statistics import median

import processes
import servers
from rounds import PATIENCE_SECONDS, SMALL_BYTES, Figures, Plan
from servers import LOOPBACK, Servers

GEARMAN, RELAYED, SOCAT, PDSH = PEERS = ("gearman", "socat with a relay", "socat", "pdsh")
XARGS = "the shells alone"  # It reaches no workers, so it is not a peer.
CALL, FROM_FILE, PIPED, ENCRYPTED = "call through `cat`", "large body from a file", "large body between two pipes", "large body, encrypted"
SOCAT_BUFFER_BYTES = 65_536  # Its default of 8 KiB would slow it down.
SHORT_RUNS, LONG_RUNS = 30, 5  # Of a command in one turn.
BROKER_PORTS = range(24_000, 25_000)  # zhit refuses the ephemeral ports that `free_port` returns.
SOCAT_COMMAND = ("socat", f"-b{SOCAT_BUFFER_BYTES}", f"-t{PATIENCE_SECONDS}")
WAIT = f"{PATIENCE_SECONDS}s"


@dataclass(frozen=True)
class Command:
    words: tuple[object, ...]
    stdin: Path = Path(os.devnull)

    def between_pipes(self) -> Command:
        return replace(self, words=("bash", "-o", "pipefail", "-c", 'cat | "$@" | cat', "bash", *self.words))

    def run(self, site: Servers, output: Path = Path(os.devnull)) -> float:
        """Returns the time until the command has exited."""
        words, env, log = [str(word) for word in self.words], processes.environment(str(site.folder)), site.folder / "errors"
        with self.stdin.open("rb") as stdin, output.open("wb") as stdout, log.open("wb") as stderr:
            start = time.perf_counter()
            with subprocess.Popen(words, cwd=site.folder, env=env, stdin=stdin, stdout=stdout, stderr=stderr) as process:
                with open(os.pidfd_open(process.pid), "rb", buffering=0) as end:  # `wait` with a timeout would poll.
                    select.select([end], [], [], PATIENCE_SECONDS)
                seconds = time.perf_counter() - start
                process.kill()
        if process.returncode:
            raise SystemExit(f"cannot measure: {' '.join(words)} has failed or hangs\n{log.read_text()}")
        return seconds


@dataclass(frozen=True)
class Row:
    title: str
    commands: dict[str, Command]  # For zhit, and then its peers.
    reply: bytes  # Each command prints this,
    replies: int = 1  # so many times.
    runs: int = LONG_RUNS


def broadcast_title(workers: int) -> str:
    return f"broadcast to {workers} workers"


def broker_port() -> int:
    for port in BROKER_PORTS:
        with contextlib.suppress(OSError), socket.create_server((LOOPBACK, port)):
            return port
    raise SystemExit(f"cannot find a free port from {BROKER_PORTS[0]} to {BROKER_PORTS[-1]}; stop the programs that use them")


def start_pool(site: Servers, zhit: tuple[str, ...], *flags: str, workers: int = 1) -> None:
    """Starts workers that run `cat`, and waits for them. The first one starts the broker."""
    for _ in range(workers):
        site.start(*zhit, "worker", *flags, "--", "cat")
    site.output(*zhit, "ping", "--wait-ready", WAIT, "--workers", workers)


def write_body(plan: Plan, site: Servers) -> Path:
    body = site.folder / "body"
    body.write_bytes(os.urandom(plan.sizes.large_bytes))
    return body


def call_rows(plan: Plan, site: Servers) -> list[Row]:
    port, request = servers.free_port(), "x" * SMALL_BYTES
    site.start("gearmand", "--listen", LOOPBACK, "--port", port, "--log-file", "stderr", "--pid-file", site.folder / "pid", at=port)
    gearman = ("gearman", "-h", LOOPBACK, "-p", port, "-f", "cat")
    site.start(*gearman, "-w", "--", "cat")
    start_pool(site, (plan.program,))
    commands = {"zhit": Command((plan.program, "client", request)), GEARMAN: Command((*gearman, request))}
    return [Row(CALL, commands, request.encode(), runs=SHORT_RUNS)]


def body_rows(plan: Plan, site: Servers) -> list[Row]:
    body, address = write_body(plan, site), site.folder / "socat.sock"
    site.start("socat", f"UNIX-LISTEN:{address},fork", "EXEC:cat,nofork", at=address)
    relay = site.folder / "relay.sock"
    site.start(*SOCAT_COMMAND, f"UNIX-LISTEN:{relay},fork", "EXEC:cat", at=relay)  # With pipes, its blocking writes would deadlock.
    start_pool(site, (plan.program,))
    commands = {
        "zhit": Command((plan.program, "client"), body),
        RELAYED: Command((*SOCAT_COMMAND, "-", f"UNIX-CONNECT:{relay}"), body),
        SOCAT: Command((*SOCAT_COMMAND, "-", f"UNIX-CONNECT:{address}"), body),
    }
    piped = {subject: command.between_pipes() for subject, command in commands.items()}
    reply = body.read_bytes()
    return [Row(FROM_FILE, commands, reply), Row(PIPED, piped, reply)]


def encrypted_rows(plan: Plan, site: Servers) -> list[Row]:
    body, port, pem, layout = write_body(plan, site), servers.free_port(), site.folder / "tls.pem", site.folder / "cluster.yaml"
    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-")
    pem.write_text(site.output("openssl", "req", "-x509", *key, "-subj", "/CN=localhost"))
    tls = f"cert={pem},cafile={pem},commonname=localhost"
    site.start(*SOCAT_COMMAND, f"OPENSSL-LISTEN:{port},bind={LOOPBACK},fork,{tls}", "EXEC:cat", at=port)

    keys = {name: site.output(plan.program, "keygen", "--out", f"{name}.key").strip() for name in ("server", "guest")}
    layout.write_text(
        "cluster: bench\n"
        f"hosts: {{server: {{address: '{LOOPBACK}:{broker_port()}', key: {keys['server']}}}}}\n"
        f"access: {{guest: {{key: {keys['guest']}, pools: [default]}}}}\n"
    )

    def env_of(name: str) -> tuple[str, ...]:
        return ("env", f"ZHIT_LAYOUT={layout}", f"ZHIT_HOST={name}", f"ZHIT_KEY={site.folder}/{name}.key")

    start_pool(site, (*env_of("server"), plan.program))
    commands = {
        "zhit": Command((*env_of("guest"), plan.program, "client"), body),
        SOCAT: Command((*SOCAT_COMMAND, "-", f"OPENSSL:{LOOPBACK}:{port},{tls}"), body),
    }
    return [Row(ENCRYPTED, commands, body.read_bytes())]


def broadcast_rows(workers: int, plan: Plan, site: Servers) -> list[Row]:
    """zhit asks all workers at once, so the others get the same fan-out."""
    script, numbers = "echo finished", site.folder / "numbers"
    numbers.write_text("".join(f"{number}\n" for number in range(workers)))
    start_pool(site, (plan.program,), "--on-broadcast", script, workers=workers)
    commands = {
        "zhit": Command((plan.program, "broadcast", "run")),
        PDSH: Command(("pdsh", "-f", workers, "-R", "exec", "-w", f"node[1-{workers}]", "sh", "-c", script)),
        XARGS: Command(("xargs", "-P", workers, "-n", 1, "sh", "-c", script), numbers),
    }
    return [Row(broadcast_title(workers), commands, b"finished", replies=workers)]


def measure_row(plan: Plan, site: Servers, row: Row) -> Figures:
    output = site.folder / "output"
    for subject, command in row.commands.items():
        command.run(site, output)
        if output.read_bytes().count(row.reply) != row.replies:
            raise SystemExit(f"cannot measure {row.title}: the output of {subject} is wrong")

    def turn(subject: str) -> float:
        return median(row.commands[subject].run(site) for _ in range(math.ceil(row.runs * plan.scale)))

    ours, *peers = row.commands
    return plan.medians(row.title, row.commands, turn, [(ours, peer) for peer in peers if peer in PEERS])


def measure(plan: Plan) -> dict[str, Figures]:
    results = {}
    starts: list[Callable[[Plan, Servers], list[Row]]] = [call_rows, body_rows, encrypted_rows]
    starts += [partial(broadcast_rows, workers) for workers in plan.sizes.broadcast_workers]
    for start in starts:
        with servers.temporary() as site:
            for row in start(plan, site):
                results[row.title] = measure_row(plan, site, row)
    return results
