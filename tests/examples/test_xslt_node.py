"""The Node application of examples/xslt, started by the scripts in its README. It must pass the same checks as the servlet."""

import re

import fixtures
import pytest
from npm import INSTALL_SECONDS
from support import free_port

from . import test_xslt_tomcat as servlet

pytestmark = pytest.mark.needs("bash", "cc", "curl", "node", "npm", "openssl", "pkg-config", "/usr/include/libxslt/xslt.h")

CALL, PRINTED = servlet.blocks("Call it from Node")
FAKE = """
import assert from "node:assert/strict";
import { PassThrough, type Writable } from "node:stream";
import { Raised } from "zhit";
import type { Stylesheet, Upload, Xslt } from "./xslt.mts";

async function transform(server: Xslt, xslt: Upload, xml: Upload, into: Writable) {
  using stylesheet = await server.compile({ xslt });
  await stylesheet.apply({ xml }, { into });
}

const [data, into] = [new Blob(["<any/>"]), new PassThrough()];
let isReleased = false;
const stylesheet: Stylesheet = {
  apply: async (_, { into }) => void into.write("4 x Tea"),
  [Symbol.dispose]: () => void (isReleased = true),
};
await transform({ compile: async () => stylesheet }, data, data, into);
assert.deepEqual([String(into.read()), isReleased], ["4 x Tea", true]);
const failing: Xslt = { compile: () => Promise.reject(new Raised("cannot parse line 1", ["native:InvalidXml"])) };
await assert.rejects(transform(failing, data, data, into), { type: "InvalidXml" });
"""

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


def test_a_fake_can_have_handles_and_downloads(shared_site, folder):
    (folder / "fake.mts").write_text(FAKE)
    script = "npx tsc --ignoreConfig --noEmit --allowImportingTsExtensions --module nodenext fake.mts; node fake.mts"
    shared_site.run("bash", "-euc", script, cwd=folder)
