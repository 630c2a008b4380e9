"""Measures each client with a server of its own. All times are seconds.

A client prints `null` when it is ready. Then it reads lines `[LOAD, SIZE, SECONDS, CHECKS_ALL, SERVER]`. For each, it repeats the load
for this time, at least once, and prints the mean time. With CHECKS_ALL it compares whole lists and arrays, and otherwise their lengths.
SERVER is an index into the addresses on its command line. The loads `pages` and `together` are web requests from SIZE callers, whose calls
go one by one, or without waiting for each other.
"""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from functools import partial

import processes
import servers
from c_server.measure import cores
from pool.measure import Pages
from ratios import Figure
from rounds import TINY, Figures, Plan, Sizes

from rpc import build

SLOTS = 2
CALLS, RECORDS = 5, 1000  # As in the clients and in library.hpp.
PAGES, DOUBLES = 8, 100_000
TURN_SECONDS = 0.15
WARM_STREAM_BYTES = 100_000_000
JVM_WARM_SECONDS = 25  # After 5 s, a web request still takes twice the CPU time.
PYTHON, JAVA, DOTNET = "Python", "Java", ".NET"
ICE, GRPC = PEERS = ("Ice", "gRPC")
SUBJECTS = ("zhit", *PEERS)
CALL, WEB_REQUEST, ON_ONE_CORE = "call", "web request", "web request on one core"
COMPARED = (PYTHON, JAVA)  # Debian has no .NET packages for the peers.
CLIENTS = {PYTHON: SUBJECTS, JAVA: SUBJECTS, DOTNET: ("zhit",)}

Client = tuple[str, str]  # Its language and subject.
Results = dict[str, dict[str, Figures]]  # For each language and row.


@dataclass(frozen=True)
class Load:
    name: str
    size: int
    jit_seconds: float = 0.5  # Java and .NET run it for so long before the first round.
    most_cores: int | None = None  # For the caller and the servers together.


def title(row: str, language: str) -> str:
    return f"{row}, from {language}"


def loads(sizes: Sizes) -> dict[str, Load]:
    stream = f"{sizes.stream_bytes / 1e9:g} GB"
    return {
        CALL: Load("call", 0, 3),
        WEB_REQUEST: Load("pages", 1, 2),
        ON_ONE_CORE: Load("pages", 1, most_cores=1),
        f"web request, {PAGES} at a time": Load("pages", PAGES),
        f"{RECORDS:,} records": Load("records", RECORDS, 1.5),
        f"{DOUBLES:,} doubles": Load("doubles", DOUBLES, 1),
        f"echo of {sizes.large_bytes / 1e6:g} MB": Load("echo", sizes.large_bytes),
        f"upload of {stream}": Load("upload", sizes.stream_bytes),
        f"download of {stream}": Load("download", sizes.stream_bytes),
    }


def warm_seconds(plan: Plan, seconds: float) -> float:
    return seconds * (plan.scale if plan.sizes is TINY else 1)


def start_server(site: servers.Servers, plan: Plan, programs: build.Programs, language: str, subject: str) -> str:
    """Returns the address, which is a Unix socket if the client supports that."""
    start, server = site.start, programs.servers[subject]
    path, port = site.folder / "shop.sock", servers.free_port()
    if subject == ICE:
        endpoint = f"tcp -h {servers.LOOPBACK} -p {port}"
        start(server, SLOTS, endpoint, at=port)
        return f"carts:{endpoint}"
    if subject == GRPC:
        address = f"{servers.LOOPBACK}:{port}" if language == JAVA else f"unix:{path}"
        start(server, SLOTS, address, at=port if language == JAVA else path)
        return address
    start(plan.program, "serve", "--listen", path, "--slots", SLOTS, "--", server, at=path)
    return str(path)


def client_command(programs: build.Programs, language: str, subject: str) -> list[str]:
    if language == PYTHON:
        modules = f"PYTHONPATH={build.ROOT}/python:{build.ROOT}/benches:{programs.python}"
        return [modules, f"{programs.python}/bin/python", "-m", f"rpc.python.with_{subject.lower()}"]
    if language == JAVA:
        return ["java", "-XX:-UsePerfData", "-cp", programs.class_path, f"With{subject.capitalize()}"]
    return ["DOTNET_EnableDiagnostics=0", "dotnet", programs.assembly]


def measure(plan: Plan) -> Results:
    programs = build.everything(SUBJECTS, is_optimized=plan.sizes is not TINY)
    results: Results = {language: {} for language in CLIENTS}
    with contextlib.ExitStack() as stack:
        clients, folders = {}, []
        for language, subjects in CLIENTS.items():
            for subject in subjects:
                site = stack.enter_context(servers.temporary())
                address = start_server(site, plan, programs, language, subject)
                process = site.start("env", *client_command(programs, language, subject), address, has_pipes=True)
                clients[language, subject] = Pages(process, site.folder / "log")
                folders.append(str(site.folder))
        for (language, _), client in clients.items():
            client.result()
            if language == JAVA:
                client.ask("pages", 1, warm_seconds(plan, JVM_WARM_SECONDS), False, 0)
        for row, load in loads(plan.sizes).items():
            for member in (member for folder in folders for member in processes.marked(folder)):
                processes.confine(member, cores()[: load.most_cores])
            for languages in (PYTHON,), (JAVA, DOTNET):
                group = {key: client for key, client in clients.items() if key[0] in languages}
                times = measure_row(plan, title(row, languages[0]), load, group)
                for language in languages:
                    results[language][row] = {subject: times[language, subject] for subject in CLIENTS[language]}
    return results


def measure_row(plan: Plan, row: str, load: Load, clients: dict[Client, Pages]) -> dict[Client, Figure]:
    for (language, _), client in clients.items():
        warm_up = partial(client.ask, load.name, min(load.size, WARM_STREAM_BYTES))
        warm_up(0, True, 0)
        if language != PYTHON:  # Short turns need the compiled code as much as long ones.
            warm_up(warm_seconds(plan, load.jit_seconds), False, 0)
    pairs = [((language, "zhit"), (language, ICE)) for language, subject in clients if subject == ICE]
    return plan.medians(row, clients, lambda key: clients[key].ask(load.name, load.size, TURN_SECONDS * plan.scale, False, 0), pairs)
