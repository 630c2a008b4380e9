"""A server without a worker serves only its user and root. It gets a network of its own, because its port is fixed."""

import contextlib
import encodings.idna  # noqa: F401  The other users may be unable to read the modules of Python.
import multiprocessing
import os
import socket
import sys
import threading

import pytest
import zhit
import zhit.server
from support import equal

pytestmark = pytest.mark.needs("root", "bridges")


def connect(user, host, port):
    """A socket belongs to the user that creates it."""
    os.seteuid(user)
    while True:
        with contextlib.suppress(ConnectionRefusedError):
            connection = socket.create_connection((host, port))
            os.seteuid(0)
            return connection


def serve():
    os.setuid(1001)
    threading.Thread(target=lambda: zhit.serve(list, lambda state, request: request, address="tcp://127.0.0.1:7001")).start()
    zhit.serve(list, lambda state, request: request)


def several_users_ask():
    multiprocessing.get_context("fork").Process(target=serve, daemon=True).start()
    for host in ("127.0.0.1", "::ffff:127.0.0.1") if socket.has_dualstack_ipv6() else ("127.0.0.1",):
        for user, port, kind in ((0, 7000, b"E"), (1001, 7000, b"E"), (1002, 7000, b"X"), (1002, 7001, b"E")):
            with connect(user, host, port) as connection:
                connection.sendall(b"E\0\0\0\1x")
                assert connection.recv(1) == kind, (user, host, port)


def the_kernel_forgets_the_owner_of_a_closed_socket():
    with socket.create_server(("127.0.0.1", 7002)) as listener:
        client = connect(1002, "127.0.0.1", 7002)
        with listener.accept()[0] as connection:
            equal(zhit.server.user_of_client(connection), 1002)
            client.close()
            equal(zhit.server.user_of_client(connection), None)


def run_in_own_network(site, function):
    code = f"import {__name__}; {__name__}.{function.__name__}()"
    script = 'ip link set lo up && exec "$@"'
    site.run("unshare", "--net", "sh", "-c", script, "sh", sys.executable, "-c", code, env={"PYTHONPATH": os.pathsep.join(sys.path)})


def test_only_the_default_address_refuses_other_users(site):
    run_in_own_network(site, several_users_ask)
    assert "cannot serve user 1002" in site.log("run")


def test_a_closed_socket_has_no_user(site):
    run_in_own_network(site, the_kernel_forgets_the_owner_of_a_closed_socket)
