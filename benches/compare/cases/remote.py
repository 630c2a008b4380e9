"""Calls over TCP, with and without TLS, to a server with one thread for each connection."""

import contextlib
import shutil
import socket
import subprocess

from harness.build import RAW, ROOT
from harness.processes import running, wait_for
from harness.rows import Case, Goal, Row
from harness.servers import zhit_fleet

from .pages import compiled, median

SLOTS = 4
HOST = "127.0.0.1"
HAPROXY = """global
  maxconn 4000
defaults
  mode tcp
  timeout connect 5s
  timeout client 60s
  timeout server 60s
listen plain
  bind {host}:{plain}
  server one unix@{server}
listen encrypted
  bind {host}:{encrypted} ssl crt {room}/both.pem ca-file {room}/own.pem verify required
  server one unix@{server}
"""


def free_ports(count):
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server((HOST, 0))) for _ in range(count)]
        return [one.getsockname()[1] for one in sockets]


def answers(port):
    with contextlib.suppress(OSError), socket.create_connection((HOST, port), 1):
        return True
    return False


@contextlib.contextmanager
def serving(bench):
    if not shutil.which("haproxy") or not shutil.which("openssl"):
        bench.report_missing("HAProxy, OpenSSL", "apt-get install haproxy openssl libssl-dev")
        yield {}
        return
    client = compiled(bench, RAW / "remote.c", "remote", "-lssl", "-lcrypto")
    program = compiled(bench, ROOT / "tests/support/site/server.c", "threads")
    room = bench.scratch
    certificate, key = room / "own.pem", room / "own.key"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=bench",
                    "-addext", "subjectAltName=DNS:bench", "-addext", "basicConstraints=critical,CA:FALSE", "-keyout", key, "-out", certificate],
                   check=True, stderr=subprocess.DEVNULL)
    (room / "both.pem").write_text(certificate.read_text() + key.read_text())
    ports = dict(zip((("HAProxy", "call"), ("HAProxy", "tls"), ("zhit", "call"), ("zhit", "tls")), free_ports(4)))
    settings, server = room / "remote.cfg", room / "remote.server"
    settings.write_text(HAPROXY.format(host=HOST, plain=ports["HAProxy", "call"], encrypted=ports["HAProxy", "tls"], server=server, room=room))
    with contextlib.ExitStack() as stack:
        stack.enter_context(running(program, server))
        wait_for(server.exists, "the server")
        stack.enter_context(running("haproxy", "-db", "-f", settings))
        worker = ("--slots", str(SLOTS), "--server", "--", str(program))
        zhit = stack.enter_context(zhit_fleet(bench.zhit, bench.directory("z"), [worker], SLOTS))
        files = ("--tls-cert", certificate, "--tls-key", key, "--tls-clients", certificate)
        for metric, options in (("call", ()), ("tls", files)):
            listener = ("listen", f"{HOST}:{ports['zhit', metric]}", *options)
            stack.enter_context(running(bench.zhit, *listener, env=zhit.env))
        for subject, port in ports.items():
            wait_for(lambda port=port: answers(port), f"the port of {subject}")

        def turn(subject):
            return {metric: median(client, HOST, ports[subject, metric], bench.args.requests, *words)
                    for metric, words in (("call", ()), ("tls", (certificate, key, certificate)))}

        yield {subject: lambda subject=subject: turn(subject) for subject in ("HAProxy", "zhit")}


def rows(metric, what):
    return (Row("HAProxy", metric, f"{what}, HAProxy", "µs"), Row("zhit", metric, f"{what}, zhit", "µs", ("HAProxy", metric)))


REMOTE = Case(
    name="remote",
    title="A web server on another machine",
    how="The client is a C program (`benches/compare/raw/remote.c`), over loopback. A call is a request of 64 bytes on an open TCP "
        "connection, and its reply. With TLS, both sides have a certificate. HAProxy (`mode tcp`) reserves no slot.",
    rows=(*rows("call", "a call"), *rows("tls", "a call with TLS")),
    serving=serving,
    needs_loads=False,
    goals=(
        Goal("a call over TCP, compared with HAProxy", ("zhit", "call"), ("HAProxy", "call"), most=1.3),
        Goal("a call with TLS, compared with HAProxy", ("zhit", "tls"), ("HAProxy", "tls"), most=1.3),
    ),
)
