"""PHP calls the methods of real servers. The PHP files contain the checks."""

import socket
import struct
from pathlib import Path

import fixtures
import pytest
from common import C_METHODS, class_worker
from support import PATIENCE, ROOT

from ..dotnet import shops

pytestmark = pytest.mark.needs("php")


def run(site, name):
    return site.run("php", "-d", "display_errors=stderr", Path(__file__).with_name(name), site.listener("--wait", "30s"))


def test_values_handles_and_errors_of_a_python_class_reach_php(site):
    class_worker(site, "shop:Shop", "--processes", "2")
    assert run(site, "calls.php").strip() == "passed"


@pytest.mark.needs("cc")
def test_values_streams_and_errors_of_a_c_server_reach_php(site):
    site.worker("--slots", "2", "--server", "--", C_METHODS)
    assert run(site, "methods.php").strip() == "passed"


@pytest.mark.needs("c++")
def test_a_cpp_generator_is_read_in_batches(site):
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/library.cpp"))
    assert run(site, "batches.php") == "passed\n"


@pytest.mark.needs("c++")
def test_close_waits_for_destructors_and_throws_if_they_may_not_have_run(site):
    site.worker("--slots", "4", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/safeguards.cpp"))
    assert run(site, "endings.php") == "passed\n"


def test_close_is_quiet_if_the_server_died_after_a_reply_that_x_does_not_count(site):
    """A server writes its reply before it counts it (rule C3 in src/worker/README.md)."""
    page = "$server = Zhit\\Instance::open('mock.sock'); $server->call('load'); $server->call('render'); $server->close(); echo 'closed';"
    replies = [b'{"value":null}\n', b'{"value":{"$":"handle","class":"native:Doc","v":1}}\n', b'{"value":1}\n']
    with socket.create_server(str(site.folder / "mock.sock"), family=socket.AF_UNIX) as mock:
        mock.settimeout(PATIENCE)
        caller = site.start("php", "-r", f"require '{ROOT}/libraries/php/zhit.php'; {page}", log="page")
        with mock.accept()[0] as connection, connection.makefile("rb") as frames:
            while replies:
                kind, length = struct.unpack(">cI", frames.read(5))
                frames.read(length)
                if kind == b"E":
                    connection.sendall(b"E" + struct.pack(">I", len(replies[0])) + replies.pop(0))
            connection.sendall(b"X" + struct.pack(">IIQQ", 20, 6, 2, 3))
    assert (caller.wait(PATIENCE), site.log("page")) == (0, "closed")


@pytest.mark.needs("c++")
def test_a_large_result_is_in_memory_only_once(site):
    site.worker("--server", "--", fixtures.c(fixtures.TESTS / "c/large_values.cpp"))
    assert run(site, "large.php") == "60000000 true 70000000\n"


@pytest.mark.parametrize("language", shops.LANGUAGES)
def test_a_saved_handle_lasts_until_it_is_released_and_only_the_last_block_commits(site, language):
    shops.serve(site, language)
    assert run(site, "sessions.php").split() == (["committed"] if language == "python" else ["destroyed"] * 2)
