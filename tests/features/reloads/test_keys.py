"""Changes each key of a layout under `zhit worker` and `zhit serve`. Either a reload has the same effect as a restart, or `zhit check`,
`zhit reload` and `zhit ping` all ask for a restart."""

from __future__ import annotations

import contextlib
import json
import re
import socket
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from plugin import reported_site
from support import PATIENCE, ROOT, Site, cache, eventually, free_port

pytestmark = pytest.mark.needs("landlock")

Keys = dict[str, Any]  # Values by their path, in which "pool" and "host" stand for the entries under test. None removes a key.

ROLES = ("worker", "serve")
ENTRIES = {"pool": ["pools", "default"], "host": ["hosts", "alpha"]}
SECTIONS = ("pool", "pool.handler", "pool.limits", "pool.listen", "host", "timing", "client")
# These only affect connections between hosts, which tests/integration covers in keys.rs and layouts.rs.
OF_THE_MESH = {"access", "insecure", "host.srv", "host.key"}

SERVER_SOURCE = """
import os, time, zhit
loaded_in = os.getpid()
zhit.serve(lambda: None, lambda _, request: str(eval(request)))
"""


def layout(keys: Keys) -> str:
    tree: Keys = {}
    for path, value in {"cluster": "shop", "pool.handler": ["sh"], "pool.listen.address": "app.sock", **keys}.items():
        first, *others = path.split(".")
        *parents, name = [*ENTRIES.get(first, [first]), *others]
        if value is not None:
            node = tree
            for parent in parents:
                node = node.setdefault(parent, {})
            node[name] = value
    return json.dumps(tree)


class Service:
    """A running `zhit worker` or `zhit serve`."""

    def __init__(self, site: Site, role: str, keys: Keys) -> None:
        self.site, self.role = site, role
        site.env.update(ZHIT_LAYOUT=str(site.write("layout.yaml", layout(keys))), ZHIT_HOST="alpha", PYTHONPATH=str(ROOT / "python"))
        # Otherwise every server would compile the library again.
        site.env.update(PYTHONDONTWRITEBYTECODE="", PYTHONPYCACHEPREFIX=str(cache("bytecode")))
        site.write("server.py", SERVER_SOURCE)
        site.start("zhit", "broker", log="broker")
        self.start()

    def start(self) -> None:
        self.site.write("service.log", "")
        self.process = self.site.start("zhit", self.role, "--pool", "default", log="service")
        self.site.run("zhit", "ping", "--wait-ready", f"{PATIENCE}s")
        if self.role == "serve":
            eventually("the broker knows the listener", lambda: "listener" in self.zhit("reload", "--layout-only"))

    def zhit(self, *words: str) -> str:
        """Returns the command's stdout, followed by its stderr."""
        self.site.write("run.log", "")
        return self.site.run("zhit", *words, code=None) + self.site.log("run")

    def ask(self, *words: str) -> str:
        return self.site.run("zhit", "client", "--wait", f"{PATIENCE}s", *words, code=None).strip()

    def fails(self, request: str, cause: str) -> bool:
        return cause in self.zhit("client", "--wait", f"{PATIENCE}s", request)

    def children(self) -> int:
        count = 0
        for path in Path(f"/proc/{self.process.pid}/task").glob("*/children"):
            with contextlib.suppress(OSError):
                count += len(path.read_text().split())
        return count

    def change(self, keys: Keys) -> tuple[str, str]:
        """Installs a layout, and returns what `zhit check` and `zhit reload` said."""
        path = self.site.write("next.yaml", layout(keys))
        checked = self.site.run("zhit", "check", "--no-strict", path)  # Some rows name a group or files that don't exist.
        path.replace(self.site.folder / "layout.yaml")
        return checked, self.zhit("reload", "--layout-only")


Probe = Callable[[Service], bool]


def answers(request: str, reply: str) -> Probe:
    return lambda service: service.ask(request) == reply


def keeps_process(request: str) -> Probe:
    return lambda service: int(service.ask(request)) == int(service.ask(request))


def replaces_process(request: str) -> Probe:
    return lambda service: not keeps_process(request)(service)


def ends_process(request: str) -> Probe:
    """Waits for the worker to stop the process that served this request."""

    def probe(service: Service) -> bool:
        process = Path("/proc", str(int(service.ask(request))))
        return eventually("the process ends", lambda: not process.exists())

    return probe


def finishes_at_shutdown(service: Service) -> bool:
    site = service.site
    started, go = site.folder / "started", site.folder / "go"
    request = "touch started; until [ -e go ]; do sleep 0.01; done; rm go"
    with socket.socket(socket.AF_UNIX) as caller:
        if service.role == "serve":
            caller.connect(str(site.folder / "app.sock"))
            caller.sendall(b"E" + len(request).to_bytes(4, "big") + request.encode())
        else:
            site.start("zhit", "client", request)
        eventually("the request runs", started.exists)
        service.process.terminate()
        # Only the log can show, without a long wait, that the request is safe for the whole period.
        has_time = "1h" in eventually("the shutdown begins", lambda: re.search("exiting; .*\n", site.log("service")))[0]
        if has_time:
            go.touch()
            eventually("the request finishes", lambda: not go.exists())
    service.process.wait(PATIENCE)
    started.unlink()
    return has_time and "running Hits have 1h" in site.log("service")


def is_interrupted(service: Service) -> bool:
    mark = service.site.folder / "interrupted"
    mark.unlink(missing_ok=True)
    service.ask("--timeout", "300ms", "trap 'echo >interrupted' INT; sleep 1000")
    return service.ask("ls interrupted") == mark.name


def kills_at_deadline(service: Service) -> bool:
    before = service.ask(PID)
    service.ask("--timeout", "300ms", "time.sleep(1000)")
    return int(service.ask(PID)) != int(before)


def stops_first(service: Service) -> bool:
    # The source fails if the previous server still holds the lock.
    lock = "import fcntl\nlock = open('lock', 'w')\nfcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)"
    service.site.write("server.py", lock + SERVER_SOURCE)
    return all("refused" not in service.zhit("reload") and service.ask("1") == "1" for _ in range(2))


def has_plain_output(service: Service) -> bool:
    service.ask("print('plain', flush=True)")
    return all(start in "\n" + service.site.log("service") for start in ("\nplain\n", "\nzhit: "))


def has_tag(service: Service) -> bool:
    return "alpha" in service.site.run("zhit", "broadcast", "--to", "@new", "x", code=None)


@dataclass
class Row:
    key: str
    value: Any
    before: Keys = field(default_factory=dict)
    probe: Probe | None = None  # Tells whether the new value is in effect.
    restarts: tuple[str, ...] = ()  # The roles that need a restart.
    also: Keys = field(default_factory=dict)  # Keys that must change together with this one.
    is_gradual: bool = False  # The effect comes later, so the probe is repeated.
    blocks: bool = False  # With the old value, the probe would not return.

    def after(self) -> Keys:
        return {**self.before, **self.also, self.key: self.value}


PID = "os.getpid()"
SHELL: Keys = {"pool.request_end": "echo {mark}"}
WITH_STATUS: Keys = {"pool.request_end": "echo {mark} $?", "pool.reply_end": "{mark} {status}"}
REUSED: Keys = {**WITH_STATUS, "pool.reuse": True}
LINES: Keys = {"pool.handler": "while read x; do echo $$; done", "pool.framing": "lines"}
FRAMED: Keys = {"pool.handler": ["cat"], "pool.framing": "u32"}
SERVER: Keys = {"pool.handler": None, "pool.handler.server": [sys.executable, "-S", "server.py"], "pool.handler.processes": 1}
SANDBOX: Keys = {"pool.sandbox": True}
FAILED: Keys = {"pool.record_failed": "hits"}
TCP: Keys = {"pool.listen.address": "127.0.0.1:1"}
TLS: Keys = {"pool.listen.tls_cert": "a.pem", "pool.listen.tls_key": "a.key", "pool.listen.tls_clients": "ca.pem"}
GROWS = f"{sys.executable} -S -c 'import time; x = b\"x\" * 99_000_000; time.sleep(1000)'"
SERVE = ("serve",)


def own_address() -> str:
    """A layout rejects ephemeral ports, so a reserved port's number selects a loopback address instead."""
    high, low = divmod(free_port(), 256)
    return f"127.{high}.{low}.1:7420"


def rows() -> list[Row]:
    """Each call has its own addresses."""
    host = {"insecure": True, "host.address": own_address(), "host.direct_ports": "7421-7422"}
    listen = {"address": "b.sock", "mode": "0660", "group": "web", "wait": "7s", "timeout": "7s", "ttl": "7m", "idle": "7s", "limit": 7}
    fixed = {"slots": 2, "on_broadcast": "date", "access_log": "log", "record": "a", "record_failed": "b", "crashes": "c", "sandbox": True}
    allowed = {"read": ["data"], "write": ["data"], "home": ["data"], "env": ["NAME"], "network": True}
    sleepy = {**SERVER, "pool.handler.min_processes": 0, "pool.handler.shrink_after": "100ms"}
    return [
        Row("pool.grace", "1h", {**SHELL, "pool.grace": "0s"}, finishes_at_shutdown),
        Row("pool.handler", ["cat"], {}, answers("true", "true")),
        Row("pool.framing", "lines", {"pool.handler": "n=0; while read x; do echo $((n += 1)); done"}, lambda s: "2" in s.ask("a", "b")),
        Row("pool.tags", ["new"], {}, has_tag),
        Row("pool.limits.timeout", "100ms", {}, lambda s: s.fails("sleep 1000", "deadline"), restarts=SERVE, blocks=True),
        Row("pool.limits.frame_max", 1024, FRAMED, lambda s: s.ask("x" * 2000) != "x" * 2000),
        Row("pool.warm", 3, SHELL, lambda s: s.children() >= 3, is_gradual=True),
        Row("pool.request_end", "echo new; echo {mark}", SHELL, answers("true", "new")),
        Row("pool.reply_end", "end{mark}", {"pool.request_end": "echo end{mark}"}, answers("echo a", "a")),
        Row("pool.fail_on_stderr", False, SHELL, lambda s: s.site.start("zhit", "client", "echo a >&2").wait(PATIENCE) == 0),
        Row("pool.init", "x=new", SHELL, answers("echo $x", "new")),
        Row("pool.reuse", True, WITH_STATUS, keeps_process("echo $$")),
        Row("pool.reuse_without_marks", True, LINES, keeps_process("a"), also={"pool.reuse": True}),
        Row("pool.reset", "x=new", REUSED, lambda s: s.ask("x=old") + s.ask("echo $x") == "new"),
        Row("pool.interrupt", True, SHELL, is_interrupted, is_gradual=True),
        Row("pool.exit_wait", "0s", {**SHELL, "pool.exit_wait": "10m"}, ends_process("trap 'sleep 1000' EXIT; echo $$"), blocks=True),
        Row("pool.add_newline", True, {"pool.handler": ["wc", "-c"]}, answers("a", "2")),
        Row("pool.shrink_after", "100ms", {**REUSED, "pool.shrink_after": "1h"}, ends_process("echo $$"), blocks=True),
        Row("pool.max_memory", "1MiB", REUSED, replaces_process("x=$(printf %4000000s a); echo $$"), is_gradual=True),
        Row("pool.max_hits", 1, REUSED, replaces_process("echo $$")),
        Row("pool.kill_memory", "50MiB", {}, lambda s: s.fails(GROWS, "memory"), blocks=True),
        Row("pool.handler.builtin", "echo", {}, answers("true", "true"), also={"pool.handler": None}),
        Row("pool.handler.server", SERVER["pool.handler.server"], {}, answers("1+1", "2"), also=SERVER),
        Row("pool.handler.connect", f"127.0.0.1:{free_port()}", {}, answers("1+1", "2"), also={"pool.handler": None}),
        Row("pool.handler.min_processes", 0, SERVER, ends_process(PID), also=sleepy, blocks=True),
        Row("pool.handler.shrink_after", "100ms", {**sleepy, "pool.handler.shrink_after": "1h"}, ends_process(PID), blocks=True),
        Row("pool.handler.max_memory", "40MiB", SERVER, ends_process(f"globals().update(x=b'x' * 50_000_000) or {PID}"), blocks=True),
        Row("pool.handler.kill_memory", "50MiB", SERVER, lambda s: s.fails("b'x' * 99_000_000, time.sleep(1000)", "memory"), blocks=True),
        Row("pool.handler.max_hits", 1, SERVER, replaces_process(PID), is_gradual=True),
        Row("pool.handler.kill_after", "0s", {**SERVER, "pool.handler.kill_after": "1h"}, kills_at_deadline, is_gradual=True, blocks=True),
        Row("pool.handler.preload", True, SERVER, answers(f"loaded_in == {PID}", "False")),
        Row("pool.handler.stop_first", True, SERVER, stops_first, blocks=True),
        Row("pool.handler.plain_output", True, SERVER, has_plain_output, is_gradual=True),
        Row("host.tags", ["new"], {"insecure": True, "host.address": own_address()}, has_tag),
        Row("pool.handler.processes", 2, SERVER, restarts=ROLES),
        Row("pool.broadcast_to_server", True, SERVER, restarts=ROLES),
        Row("pool.record_raised", True, FAILED, restarts=ROLES),
        Row("pool.record_max", "2MiB", FAILED, restarts=ROLES),
        Row("pool.ignore_chmod", True, SANDBOX, restarts=ROLES),
        Row("host.direct_ports", "7423-7424", host, restarts=ROLES),
        Row("host.address", own_address(), host, restarts=ROLES),
        Row("timing.interval", "2s", restarts=ROLES),
        Row("timing.liveness", 9, restarts=ROLES),
        Row("timing.patience", "7m", restarts=ROLES),
        Row("pool.handler.full_trial", True, SERVER),
        Row("pool.handler.output_in_errors", True, SERVER),
        Row("pool.handler.live_stacks", False, SERVER),
        Row("client.pool", "default"),
        Row("pool.listen.max_waiting", 7),
        Row("pool.listen.insecure", True, also=TCP, restarts=SERVE),
        *(Row(f"pool.{key}", value, restarts=ROLES) for key, value in fixed.items()),
        *(Row(f"pool.allow_{key}", value, SANDBOX, restarts=ROLES) for key, value in allowed.items()),
        *(Row(f"pool.listen.{key}", value, restarts=SERVE) for key, value in listen.items()),
        *(Row(f"client.{key}", "7m", restarts=SERVE) for key in ("wait", "timeout", "ttl")),
        *(Row(key, value, also={**TCP, **TLS}, restarts=SERVE) for key, value in TLS.items()),
        Row("pool.listen.framing", "raw", SERVER, also={"pool.framing": "raw"}, restarts=SERVE),
        Row("pool.listen.server_speaks_first", True, SERVER, also={"pool.framing": "raw"}, restarts=SERVE),
    ]


def asks_to_restart(checked: str, role: str) -> bool:
    whom = "its workers|brokers and workers" + ("|its zhit serve" if role == "serve" else "")
    return bool(re.search(f"restart ({whom})", checked))


def cases(*, with_probe: bool) -> list[Any]:
    """The pairs of role and row whose reload a probe can observe, or else all the others. `zhit serve` rejects builtins."""
    pairs = [(role, row) for role in ROLES for row in rows() if (role, row.key) != ("serve", "pool.handler.builtin")]
    chosen = [(role, row) for role, row in pairs if bool(row.probe and role not in row.restarts) == with_probe]
    return [pytest.param(role, row, id=f"{role}-{row.key}") for role, row in chosen]


@pytest.fixture(scope="module")
def shared_service():
    """A function that returns a running service with a given initial layout. Cases with the same role and layout share one."""
    services = {}

    def service(role: str, keys: Keys) -> Service:
        if (role, layout(keys)) not in services:
            site = stack.enter_context(reported_site())
            site.write("data/file", "")
            site.env["HOME"] = str(site.folder)
            services[role, layout(keys)] = Service(site, role, keys)
        return services[role, layout(keys)]

    with contextlib.ExitStack() as stack:
        yield service


def test_every_key_has_a_row(site):
    """The error about an unknown key lists the keys of its section."""
    keys: set[str] = set()
    for prefix in ("", *(f"{section}." for section in SECTIONS)):
        handler = {"pool.handler": None} if prefix == "pool.handler." else {}
        site.run("zhit", "check", site.write("next.yaml", layout({**handler, f"{prefix}zzzzzz": 1})), code=None)
        keys.update(prefix + name for name in re.findall(r"there are: ([\w, ]+)", site.log("run"))[-1].split(", "))
    # After a change of `cluster`, the commands address other processes.
    keys = keys - {"cluster", "hosts", "pools", *SECTIONS} - OF_THE_MESH
    assert keys - {row.key for row in rows()} == set()


@pytest.mark.parametrize(("role", "row"), cases(with_probe=True))
def test_a_reload_has_the_same_effect_as_a_restart(site, role, row):
    def is_in_effect() -> bool:
        return eventually("the new value applies", lambda: row.probe(service)) if row.is_gradual else row.probe(service)

    service = Service(site, role, row.before)
    if row.key == "pool.handler.connect":
        site.start(sys.executable, "-S", "-c", SERVER_SOURCE.replace("request)))", f"request)), address='{row.value}')"))
        eventually("the server listens", lambda: row.value in site.log("other"))
    assert row.blocks or not row.probe(service), "the probe cannot tell the old value from the new one"
    if service.process.poll() is not None:
        service.start()
    checked, reloaded = service.change(row.after())
    assert not asks_to_restart(checked, role), checked
    assert not re.search("restart|refused", reloaded), reloaded
    if "on trial" in reloaded:
        eventually("the trial ends", lambda: service.ask("1") and "on trial" not in service.zhit("reload", "--layout-only"))
    after_reload = is_in_effect()
    service.process.terminate()
    service.process.wait(PATIENCE)
    service.start()
    assert {"reload": after_reload, "restart": is_in_effect()} == {"reload": True, "restart": True}


@pytest.mark.parametrize(("role", "row"), cases(with_probe=False))
def test_check_reload_and_ping_ask_for_a_restart_exactly_if_one_is_needed(shared_service, role, row):
    service = shared_service(role, row.before)
    service.site.write("old.yaml", layout(row.before)).replace(service.site.folder / "layout.yaml")
    checked, reloaded = service.change(row.after())
    needs_restart = role in row.restarts
    assert asks_to_restart(checked, role) == needs_restart, checked
    assert ("needs a restart" in reloaded) == needs_restart, reloaded
    if needs_restart:
        name = "sandbox" if row.before == SANDBOX else row.key.replace("host.address", "direct_ports").rpartition(".")[2]
        assert re.search(f"needs a restart: .*{name}", reloaded), reloaded
        assert re.search(f"restart .* to apply: .*{name}", service.zhit("ping"))
