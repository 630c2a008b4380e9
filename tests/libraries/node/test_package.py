"""The npm package."""

import contextlib
import http.client
from pathlib import Path

import pytest
from support import LIBRARIES, PATIENCE, equal_bytes, eventually, free_port

pytestmark = [pytest.mark.release, pytest.mark.needs("node", "npm")]

PAGE = """
import http from "node:http";
import { Hit } from "zhit";

const [address, port] = process.argv.slice(2);
http.createServer(async (request, response) => {
  response.end(await Hit.with(address, { label: request.url }, (hit) => hit.ask("incr x")));
}).listen(Number(port), "127.0.0.1");
"""


def build(site, folder):
    return Path(site.run(LIBRARIES / "node/package", folder, env={"SOURCE_DATE_EPOCH": "1700000000"}).strip())


def get(port):
    with contextlib.suppress(ConnectionRefusedError), contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, PATIENCE)) as web:
        web.request("GET", "/")
        response = web.getresponse()
        return response.status, response.read()
    return None


def test_the_build_is_reproducible(site):
    equal_bytes(build(site, "packages").read_bytes(), build(site, "again").read_bytes())


def test_the_package_works_in_an_empty_project(site):
    package = build(site, "packages")
    site.write("package.json", "{}")
    site.run("npm", "install", "--offline", "--no-audit", "--no-fund", "--no-update-notifier", "--cache", "cache", package)
    installed = site.folder / "node_modules/zhit"
    assert (installed / "zhit.d.mts").is_file() and (installed / "README.md").is_file()

    site.worker("--builtin", "echo")
    socket, port = site.listener("--wait", "30s"), free_port()
    site.start("node", site.write("page.mjs", PAGE), socket, str(port))
    assert eventually("the web server answers", lambda: get(port)) == (200, b"incr x")
    assert get(port) == (200, b"incr x")  # The first page has freed the only slot.
