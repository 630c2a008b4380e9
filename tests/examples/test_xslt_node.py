"""The Node application of examples/xslt, started by the scripts in its README. It must pass the same checks as the servlet."""

import re

import fixtures
import pytest
from npm import INSTALL_SECONDS
from support import LIBRARIES, free_port

from . import test_xslt_tomcat as servlet

pytestmark = pytest.mark.needs("bash", "cc", "curl", "node", "npm", "openssl", "pkg-config", "/usr/include/libxslt/xslt.h")

CALL, PRINTED = servlet.blocks("Call it from Node")
README = (LIBRARIES / "node/README.md").read_text()

port, folder = servlet.port, servlet.folder
test_a_large_invoice_arrives_exactly = servlet.test_a_large_invoice_arrives_exactly
test_a_bad_upload_gives_422 = servlet.test_a_bad_upload_gives_422
test_a_crash_gives_502_and_the_next_visitor_is_served = servlet.test_a_crash_gives_502_and_the_next_visitor_is_served


@pytest.fixture(scope="module", autouse=True)
def output(shared_site, folder, port):
    ports = {"7000": free_port(), "8081": port}
    script = re.sub("7000|8081", lambda found: str(ports[found[0]]), servlet.START + CALL)
    npm = {f"npm_config_{name}": "false" for name in ("audit", "fund", "update_notifier")} | {"npm_config_prefer_offline": "true"}
    with fixtures.without_time_limit():
        return shared_site.run("bash", "-euc", script, cwd=folder, env=npm, seconds=INSTALL_SECONDS)


def test_the_script_prints_what_the_readme_says(output):
    assert output == PRINTED


def test_the_clients_readme_generates_the_module_and_tests_it_with_a_fake(shared_site, folder):
    (generate,) = re.findall(r"^zhit client --local --methods .*", README, re.MULTILINE)
    (check,) = re.findall(r"`(npx tsc .*?) transform.mts`", README)
    files = dict(re.findall(r"^```ts\n// (\S+)\n(.*?)^```", README, re.MULTILINE | re.DOTALL))
    assert list(files) == ["transform.mts", "transform.test.mts"]
    for name, source in files.items():
        (folder / name).write_text(source)
    script = f"rm xslt.mts; {generate}; {check} transform.test.mts; node transform.test.mts"
    shared_site.run("bash", "-euc", script, cwd=folder)
