"""npm installs the package from its file into an empty project, and the page of the README works."""
# needs: node npm
# release: packages

import contextlib
import http.client
import re
from pathlib import Path

from support import LIBRARIES, PATIENCE, Site, equal, eventually, free_port


def get(port):
    with contextlib.suppress(ConnectionRefusedError), contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, PATIENCE)) as web:
        web.request("GET", "/")
        response = web.getresponse()
        return response.status, response.read()
    return None


with Site() as site:
    build = LIBRARIES / "node/package"
    first, second = (Path(site.run(build, out, env={"SOURCE_DATE_EPOCH": "1700000000"}).strip()) for out in ("packages", "again"))
    equal(first.read_bytes(), second.read_bytes())

    site.write("package.json", "{}")
    site.run("npm", "install", "--offline", "--no-audit", "--no-fund", "--no-update-notifier", "--cache", "cache", first)
    installed = site.folder / "node_modules/zhit"
    assert (installed / "zhit.d.mts").is_file()

    site.worker("--builtin", "echo")
    socket, port = site.listener("--wait", "30s"), free_port()
    page = re.findall(r"```js\n(.*?)```", (installed / "README.md").read_text(), re.DOTALL)[0]
    site.start("node", site.write("page.mjs", page.replace("/run/zhit-pages.sock", socket).replace("8080", f'{port}, "127.0.0.1"')))
    equal(eventually("the web server answers", lambda: get(port)), (200, b"incr x"))
    equal(get(port), (200, b"incr x"))  # The first page has freed the only slot.
