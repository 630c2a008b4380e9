"""The web application of examples/glpk, started by the script in its README."""

import contextlib
import http.client
import re
import shutil

import aspnet
import pytest
from support import LIBRARIES, PATIENCE, ROOT, eventually, free_port

pytestmark = pytest.mark.needs("bash", "cc", "curl", "micromamba", "/usr/include/glpk.h")

EXAMPLE = ROOT / "examples/glpk"
SCRIPT, PRINTED = re.findall(r"^```\w+\n(.*?)^```", (EXAMPLE / "README.md").read_text(), re.MULTILINE | re.DOTALL)


@pytest.fixture(scope="module")
def port():
    return free_port()


@pytest.fixture(scope="module")
def folder(shared_site):
    folder = shared_site.folder / "examples/glpk"
    shutil.copytree(EXAMPLE, folder, ignore=shutil.ignore_patterns("glpk.sock*", "bin", "obj"))
    (shared_site.folder / "libraries").symlink_to(LIBRARIES)
    return folder


@pytest.fixture(scope="module", autouse=True)
def output(shared_site, folder, port):
    aspnet.use_sdk(shared_site)
    return shared_site.run("bash", "-euc", SCRIPT.replace(":8080", f":{port}"), cwd=folder, seconds=3 * PATIENCE)


def get(port: int, query: str) -> tuple[int, str]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as web:
        web.request("GET", f"/plan?{query}")
        response = web.getresponse()
        return response.status, response.read().decode()


@contextlib.contextmanager
def moved_away(path):
    saved = path.rename(path.with_suffix(".saved"))
    try:
        yield path
    finally:
        saved.replace(path)


def test_the_script_prints_what_the_readme_says(output):
    assert output == PRINTED


def test_an_invalid_query_gives_400(port):
    assert get(port, "hours=many")[0] == 400


def test_an_infeasible_problem_has_no_plan(port):
    assert get(port, "hours=-1") == (200, "There is no plan for -1 hours.\n")


def test_an_invalid_model_gives_500_and_logs_glpks_message(folder, port):
    with moved_away(folder / "bakery.lp") as model:
        model.write_text("not a model\n")
        assert get(port, "hours=10") == (500, "There is no plan now. Please try again later.\n")
    eventually("the log has the message of GLPK", lambda: "keyword missing" in (folder / "bin/page.log").read_text())


def test_a_missing_socket_gives_503(folder, port):
    with moved_away(folder / "glpk.sock"):
        assert get(port, "hours=10")[0] == 503


def test_a_busy_pool_gives_503(shared_site, folder, port):
    with moved_away(folder / "glpk.sock") as path:
        path.symlink_to(shared_site.listener("--pool", "nobody", "--wait", "10ms", address="busy.sock"))
        assert get(port, "hours=10")[0] == 503
