"""Measures Redis and c_server/server.c behind HAProxy and behind zhit. All times are seconds."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import servers
from c_server.measure import HAPROXY, HAPROXY_CONNECTIONS, HAPROXY_SETTINGS
from rounds import PATIENCE_SECONDS, SMALL_BYTES, Figures, Plan, Turns
from servers import LOOPBACK, Servers

HERE = Path(__file__).resolve().parent
C_SERVER = HERE.with_name("c_server")
SUBJECTS = (HAPROXY, "zhit")
CONNECTION = "Redis connection"
CLIENTS = 50
SLOTS = CLIENTS + 2  # redis-benchmark first asks for the settings of the server.
REQUESTS, CONNECTIONS, CALLS, BODY_MILLISECONDS = 50_000, 5000, 5000, 500  # For each turn.
WAIT = ("--wait", f"{PATIENCE_SECONDS}s")


def start_haproxy(site: Servers, front: Path | int, back: Path, options: str = "") -> None:
    address = f"unix@{front}" if isinstance(front, Path) else f"{LOOPBACK}:{front}"
    settings = site.folder / "haproxy.cfg"
    settings.write_text(HAPROXY_SETTINGS.format(connections=HAPROXY_CONNECTIONS, front=f"{address} {options}", back=back))
    site.start("haproxy", "-db", "-f", settings, at=front)


def start_proxies(plan: Plan, site: Servers, server: Path) -> dict[str, Path]:
    """Returns for each subject a socket that leads to this server's socket."""
    fronts = {subject: server.with_suffix(f".{subject}") for subject in SUBJECTS}
    start_haproxy(site, fronts[HAPROXY], server)
    pool = ("--pool", server.stem, "--framing", "raw")
    site.start(plan.program, "worker", *pool, "--slots", SLOTS, "--connect", server)
    site.output(plan.program, "ping", "--pool", server.stem, "--wait-ready", f"{PATIENCE_SECONDS}s")
    site.start(plan.program, "listen", *pool, *WAIT, fronts["zhit"], at=fronts["zhit"])
    return fronts


def redis_turns(plan: Plan, site: Servers) -> Turns:
    def turn(front: Path, count: int, keeps_alive: bool) -> float:
        load = ("-c", CLIENTS, "-n", int(count * plan.scale), "-k", int(keeps_alive), "-t", "get")
        last_row = site.output("redis-benchmark", "-s", front, *load, "--csv").splitlines()[-1]
        return 1 / float(last_row.split(",")[1].strip('"'))

    redis = site.folder / "redis.sock"
    site.start("redis-server", "--port", 0, "--unixsocket", redis, "--save", "", at=redis)
    fronts = start_proxies(plan, site, redis)
    loads = {"Redis request": (REQUESTS, True), CONNECTION: (CONNECTIONS, False)}
    return {(row, subject): partial(turn, front, *load) for row, load in loads.items() for subject, front in fronts.items()}


def body_turns(plan: Plan, site: Servers, server: Path) -> Turns:
    pages, load = site.compile(C_SERVER / "pages.c"), (BODY_MILLISECONDS * plan.scale, plan.sizes.large_bytes, 1)
    fronts = start_proxies(plan, site, server)
    return {("forwarded large body", subject): partial(site.median, pages, front, *load) for subject, front in fronts.items()}


def remote_turns(plan: Plan, site: Servers, program: Path, server: Path) -> Turns:
    """HAProxy connects to `server`, and zhit starts `program` itself. Clients and servers share one certificate."""
    client, pem = site.compile(HERE / "remote.c", "-lssl", "-lcrypto"), site.folder / "both.pem"
    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-")
    name = ("-subj", "/CN=bench", "-addext", "subjectAltName=DNS:bench", "-addext", "basicConstraints=critical,CA:FALSE")
    pem.write_text(site.output("openssl", "req", "-x509", *key, *name))
    turns: Turns = {}
    for row, has_tls in (("call over TCP", False), ("call over TLS", True)):
        for subject in SUBJECTS:
            port = servers.free_port()
            if subject == HAPROXY:
                start_haproxy(site, port, server, f"ssl crt {pem} ca-file {pem} verify required" if has_tls else "")
            else:
                tls = ("--tls-cert", pem, "--tls-key", pem, "--tls-clients", pem) if has_tls else ("--insecure",)
                site.start(plan.program, "serve", "--listen", f"{LOOPBACK}:{port}", "--slots", 4, *WAIT, *tls, "--", program, at=port)
            turns[row, subject] = partial(site.median, client, port, int(CALLS * plan.scale), SMALL_BYTES, *([pem] if has_tls else []))
    return turns


def measure(plan: Plan) -> dict[str, Figures]:
    """Returns the times for each load."""
    with servers.temporary() as site:
        program, server = site.compile(C_SERVER / "server.c"), site.folder / "server.sock"
        site.start(program, server, at=server)
        turns = redis_turns(plan, site) | body_turns(plan, site, server) | remote_turns(plan, site, program, server)
        return plan.table(turns)
