"""The npm package's CommonJS copy, which Jest needs."""

import tarfile

import pytest
from support import LIBRARIES

pytestmark = pytest.mark.needs("node")

PAGE = """
const assert = require("node:assert/strict");
const zhit = require("zhit");

assert.match(require.resolve("zhit"), /zhit.cjs$/);
import("zhit").then(async (imported) => {
  assert.deepEqual({ ...imported }, zhit);
  assert.deepEqual(Object.keys(imported), Object.keys(await import("./node_modules/zhit/zhit.mjs")));
  await assert.rejects(zhit.Hit.with(process.argv[2], { pool: "none", wait: 1 }, (hit) => hit.ask("")), imported.Busy);
  console.log(String(await zhit.Hit.with(process.argv[2], {}, (hit) => hit.ask("an echo"))));
});
"""


def test_require_and_import_give_the_same_classes(site):
    with tarfile.open(site.run(LIBRARIES / "node/package", "out").strip()) as package:
        for member in filter(tarfile.TarInfo.isfile, package):
            site.write(member.name.replace("package/", "node_modules/zhit/", 1), package.extractfile(member).read().decode())
    site.worker("--builtin", "echo")
    assert site.run("node", site.write("page.cjs", PAGE), site.listener("--wait", "30s")) == "an echo\n"
