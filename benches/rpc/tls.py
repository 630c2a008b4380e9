"""Measures the web requests of measure.py over mutual TLS, which is how a web server on another machine calls. All times are seconds."""

from __future__ import annotations

import contextlib
import shutil
import sys
from dataclasses import dataclass
from functools import partial

import servers
from pool.measure import Pages
from rounds import TINY, Figures, Plan

from rpc import build
from rpc.measure import DOTNET, ICE, JAVA, JVM_WARM_SECONDS, PAGES, PYTHON, SLOTS, TURN_SECONDS, client_command, start_server, warm_seconds

LATER, ASYNCHRONOUS = "zhit with `later`", "asynchronous Ice"
UNIX = "Unix socket"  # zhit without TLS, because Debian has no Ice for .NET.
BASELINES = {JAVA: ICE, PYTHON: ICE, DOTNET: UNIX}
# The client and the load of each subject.
SUBJECTS = {
    "zhit": ("zhit", "pages"),
    LATER: ("zhit", "together"),
    ICE: (ICE, "pages"),
    ASYNCHRONOUS: (ICE, "together"),
    UNIX: (UNIX, "pages"),
}
MANY = 64  # Callers. The distant server has as many slots, so that its distance sets the time, and not a queue.
ROUND_TRIP_SECONDS = 0.02
WARM_SECONDS = {JAVA: JVM_WARM_SECONDS, PYTHON: 2, DOTNET: 6}
SCENE_WARM_SHARE = 0.15  # Each scene opens connections and takes other paths, which a JIT compiler must compile again.
PASSWORD = "benchmark"  # Java's key stores need one. WithZhit.cs has it, too.

ICE_CONFIG = """
Ice.Plugin.IceSSL={plugin}
IceSSL.VerifyPeer=2
IceSSL.CheckCertName=1
IceSSL.Password={password}
"""
ICE_FILES = "IceSSL.CertFile={name}.pfx\nIceSSL.CAs=ca.pem\n"
ICE_STORES = "IceSSL.Keystore=client.pfx\nIceSSL.KeystoreType=PKCS12\nIceSSL.Truststore=ca.jks\nIceSSL.TruststoreType=JKS\n"


@dataclass(frozen=True)
class Scene:
    callers: int
    is_distant: bool = False

    def title(self, language: str) -> str:
        distance = f" at {ROUND_TRIP_SECONDS * 1000:g} ms" if self.is_distant else ""
        return f"web request over TLS{distance}, {f'{self.callers} at a time, ' if self.callers > 1 else ''}from {language}"


ALONE, SEVERAL, CROWD, DISTANT, DISTANT_CROWD = SCENES = Scene(1), Scene(PAGES), Scene(MANY), Scene(1, True), Scene(MANY, True)


def write_credentials(site: servers.Servers) -> None:
    """Makes the kind of certificates that docs/hosts.md recommends, in each program's format. The clients know these file names."""
    request = partial(site.output, "openssl", "req", "-newkey", "rsa:2048", "-nodes")
    request("-x509", "-subj", "/CN=CA", "-addext", "keyUsage=critical,keyCertSign", "-keyout", "ca.key", "-out", "ca.pem")
    for name in "server", "client":
        request("-subj", f"/CN={name}", "-addext", f"subjectAltName=IP:{servers.LOOPBACK}", "-keyout", "key.pem", "-out", "request.pem")
        signed = site.output(
            "openssl", "x509", "-req", "-in", "request.pem", "-CA", "ca.pem", "-CAkey", "ca.key", "-copy_extensions", "copy"
        )
        (site.folder / f"{name}.pem").touch(0o600)
        (site.folder / f"{name}.pem").write_text(signed + (site.folder / "key.pem").read_text())
        site.output("openssl", "pkcs12", "-export", "-in", f"{name}.pem", "-out", f"{name}.pfx", "-passout", f"pass:{PASSWORD}")
    site.output(
        "keytool", "-importcert", "-noprompt", "-file", "ca.pem", "-keystore", "ca.jks", "-storetype", "JKS", "-storepass", PASSWORD
    )
    native, java = "IceSSL:createIceSSL", "com.zeroc.IceSSL.PluginFactory"
    for name, plugin, files in (
        ("server", native, ICE_FILES.format(name="server")),
        (PYTHON, native, ICE_FILES.format(name="client")),
        (JAVA, java, f"{ICE_STORES}IceSSL.KeystorePassword={PASSWORD}\n"),
    ):
        (site.folder / f"{name}.config").write_text(ICE_CONFIG.format(plugin=plugin, password=PASSWORD) + files)


def start_tls_server(site: servers.Servers, plan: Plan, programs: build.Programs, subject: str, is_distant: bool) -> str:
    server, slots = programs.servers[subject], min(MANY, plan.sizes.most_pages) if is_distant else SLOTS
    port = servers.free_port()
    dialled = servers.free_port() if is_distant else port
    endpoint = f"ssl -h {servers.LOOPBACK} -p "
    if subject == ICE:
        (site.folder / f"{port}.config").write_text(f"Shop.PublishedEndpoints={endpoint}{dialled}\n")
        site.start("env", f"ICE_CONFIG=server.config,{port}.config", server, slots, f"{endpoint}{port}", at=port)
    else:
        files = "--tls-cert", "server.pem", "--tls-key", "server.pem", "--tls-clients", "ca.pem"
        site.start(plan.program, "serve", "--listen", f"{servers.LOOPBACK}:{port}", *files, "--slots", slots, "--", server, at=port)
    if is_distant:
        site.start(sys.executable, build.HERE / "delay.py", dialled, port, ROUND_TRIP_SECONDS, at=dialled)
    return f"carts:{endpoint}{dialled}" if subject == ICE else f"tls://{servers.LOOPBACK}:{dialled}"


def start_client(site: servers.Servers, plan: Plan, programs: build.Programs, language: str, name: str) -> Pages:
    """Starts a client with servers of its own, the near one first, and waits until it is ready."""
    if name == UNIX:
        name, addresses = "zhit", [start_server(site, plan, programs, language, "zhit")]
    else:
        distances = sorted({scene.is_distant for scene in scenes_of(language)})
        addresses = [start_tls_server(site, plan, programs, name, is_distant) for is_distant in distances]
    process = site.start("env", f"ICE_CONFIG={language}.config", *client_command(programs, language, name), *addresses, has_pipes=True)
    client = Pages(process, site.folder / "log")
    client.result()
    return client


def scenes_of(language: str) -> tuple[Scene, ...]:
    return SCENES if BASELINES[language] == ICE else (ALONE, SEVERAL)


def measure_language(plan: Plan, language: str, clients: dict[str, Pages]) -> dict[str, Figures]:
    def turn(scene: Scene, subject: str, seconds: float = TURN_SECONDS * plan.scale) -> float:
        name, load = SUBJECTS[subject]
        return float(clients[name].ask(load, min(scene.callers, plan.sizes.most_pages), seconds, False, int(scene.is_distant)))

    subjects = [subject for subject, (name, _) in SUBJECTS.items() if name in clients]
    for subject in subjects:  # A client's two loads share its time.
        turn(SEVERAL, subject, warm_seconds(plan, WARM_SECONDS[language] / 2))
    pairs = [("zhit", BASELINES[language]), (LATER, BASELINES[language])]
    rows = {}
    for scene in scenes_of(language):
        for subject in subjects:
            turn(scene, subject, warm_seconds(plan, WARM_SECONDS[language] * SCENE_WARM_SHARE))
        rows[scene.title(language)] = plan.medians(scene.title(language), subjects, partial(turn, scene), pairs)
    return rows


def measure(plan: Plan) -> dict[str, Figures]:
    """Returns the times for each title."""
    programs = build.everything(("zhit", ICE), is_optimized=plan.sizes is not TINY)
    rows = {}
    with servers.temporary() as credentials:
        write_credentials(credentials)
        for language, baseline in BASELINES.items():
            with contextlib.ExitStack() as stack:
                clients = {}
                for name in "zhit", baseline:
                    site = stack.enter_context(servers.temporary())
                    shutil.copytree(credentials.folder, site.folder, dirs_exist_ok=True)
                    clients[name] = start_client(site, plan, programs, language, name)
                rows.update(measure_language(plan, language, clients))
    return rows
