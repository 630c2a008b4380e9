"""Measures the web requests of measure.py over mutual TLS, which is how a web server on another machine calls. All times are seconds."""

from __future__ import annotations

import contextlib
import shutil
from functools import partial

import servers
from pool.measure import Pages
from rounds import TINY, Figures, Plan

from rpc import build
from rpc.measure import DOTNET, ICE, JAVA, PAGES, PYTHON, SLOTS, TURN_SECONDS, client_command, start_server

UNIX = "Unix socket"  # zhit without TLS, because Debian has no Ice for .NET.
BASELINES = {JAVA: ICE, PYTHON: ICE, DOTNET: UNIX}
CALLERS = (1, PAGES)
WARM_SECONDS = 3  # For the JIT compilers, and for the few sessions that some Pythons resume before they stop (see zhit.py).
PASSWORD = "benchmark"  # Java's key stores need one. WithZhit.cs has it, too.

ICE_CONFIG = """
Ice.Plugin.IceSSL={plugin}
IceSSL.VerifyPeer=2
IceSSL.CheckCertName=1
IceSSL.Password={password}
"""
ICE_FILES = "IceSSL.CertFile={name}.pfx\nIceSSL.CAs=ca.pem\n"
ICE_STORES = "IceSSL.Keystore=client.pfx\nIceSSL.KeystoreType=PKCS12\nIceSSL.Truststore=ca.jks\nIceSSL.TruststoreType=JKS\n"


def title(callers: int, language: str) -> str:
    return f"web request over TLS, {f'{callers} at a time, ' if callers > 1 else ''}from {language}"


def write_credentials(site: servers.Servers) -> None:
    """Makes the kind of certificates that docs/security.md recommends, in each program's format. The clients know these file names."""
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


def start_tls_server(site: servers.Servers, plan: Plan, programs: build.Programs, subject: str) -> str:
    port, server = servers.free_port(), programs.servers[subject]
    if subject == ICE:
        endpoint = f"ssl -h {servers.LOOPBACK} -p {port}"
        site.start("env", "ICE_CONFIG=server.config", server, SLOTS, endpoint, at=port)
        return f"carts:{endpoint}"
    files = "--tls-cert", "server.pem", "--tls-key", "server.pem", "--tls-clients", "ca.pem"
    site.start(plan.program, "serve", "--listen", f"{servers.LOOPBACK}:{port}", *files, "--slots", SLOTS, "--", server, at=port)
    return f"tls://{servers.LOOPBACK}:{port}"


def start_client(site: servers.Servers, plan: Plan, programs: build.Programs, language: str, subject: str) -> Pages:
    """Starts a client with a server of its own, and waits until it is ready."""
    if subject == UNIX:
        subject, address = "zhit", start_server(site, plan, programs, language, "zhit")
    else:
        address = start_tls_server(site, plan, programs, subject)
    process = site.start("env", f"ICE_CONFIG={language}.config", *client_command(programs, language, subject), address, has_pipes=True)
    client = Pages(process, site.folder / "log")
    client.result()
    return client


def measure_row(plan: Plan, row: str, callers: int, clients: dict[str, Pages]) -> Figures:
    def turn(subject: str, seconds: float = TURN_SECONDS * plan.scale) -> float:
        return float(clients[subject].ask("pages", callers, seconds, False))

    for subject in clients:
        turn(subject, WARM_SECONDS * (plan.scale if plan.sizes is TINY else 1))
    ours, baseline = clients
    return plan.medians(row, clients, turn, [(ours, baseline)])


def measure(plan: Plan) -> dict[str, Figures]:
    """Returns the times for each title."""
    programs = build.everything(("zhit", ICE), is_optimized=plan.sizes is not TINY)
    rows = {}
    with servers.temporary() as credentials:
        write_credentials(credentials)
        for language, baseline in BASELINES.items():
            with contextlib.ExitStack() as stack:
                clients = {}
                for subject in "zhit", baseline:
                    site = stack.enter_context(servers.temporary())
                    shutil.copytree(credentials.folder, site.folder, dirs_exist_ok=True)
                    clients[subject] = start_client(site, plan, programs, language, subject)
                for callers in CALLERS:
                    rows[title(callers, language)] = measure_row(plan, title(callers, language), callers, clients)
    return rows
