"""With Windows' Python and the pure wheel: the README's example, the checks of all pools, examples/pdf, and `address`."""

# alone

import re
import shutil
import sys

import pytest
from support import LIBRARIES, ROOT, cache, equal, free_port
from wine import wine_site

HOME = cache("") / "python-windows"
pytestmark = [pytest.mark.release, pytest.mark.needs("wine", "wineserver", HOME / "Lib/site-packages/pypdfium2")]

PDF = """
import io, app, pypdfium2
document, file, client = pypdfium2.PdfDocument.new(), io.BytesIO(), app.app.test_client()
document.new_page(123, 45)
document.save(file)
app.pdfs = app.pdfs.options(timeout=60)
png = client.post("/render/0", data=file.getvalue()).data
print(png[1:4].decode(), png[19], client.post("/render/0", data=b"no PDF").status_code)
"""
ADDRESS = """
import asyncio, sys, zhit
pool = zhit.Pool("sums:Sums", address=sys.argv[1])
print(pool.call("double", 1), asyncio.run(pool.call_async("double", 2)))
"""


def python(site, *words, program=None):
    variables = {"WINEPATH": f"Z:{HOME};Z:{HOME}/Library/bin", "PYTHONPATH": f"Z:{site.folder}/wheel", "PYTHONDONTWRITEBYTECODE": ""}
    # Under wine, Python cannot start if its streams are files.
    command = ["bash", "-c", 'set -o pipefail; : | wine "$@" 2> >(cat >&2) | cat', "-", program or HOME / "python.exe", *words]
    site.write("run.log", "")
    printed = site.run(*command, env=variables, seconds=150).strip()
    assert "zhit: warning" not in site.log("run")
    return printed


@pytest.fixture(scope="module")
def site():
    with wine_site() as site:
        shutil.unpack_archive(site.run(sys.executable, LIBRARIES / "python/package", "out").strip(), site.folder / "wheel", "zip")
        site.write("wheel/_wmi.py", "raise ImportError")  # With this module, `platform.system()` crashes wine 8.
        site.run("wineserver", "--persistent")
        site.run("wine", "cmd", "/c", "exit")  # Otherwise wine's services would keep the first pipe open.
        yield site


def test_the_example_of_the_readme_runs_in_a_venv(site):
    example = r"shop.py <<'PY'\n(.*?)\nPY\npython3 -c '(.*?)'.*?```text\n(.*?)\n```"
    shop, pages, printed = re.search(example, (ROOT / "README.md").read_text(), re.DOTALL).groups()
    site.write("shop.py", shop)
    python(site, "-m", "venv", "--without-pip", "env")
    equal(python(site, "-c", pages, program="env/Scripts/python.exe").splitlines(), printed.splitlines())


def test_the_checks_of_all_pools_pass(site):
    for path in ROOT / "tests/python/portable.py", ROOT / "tests/support/python/support.py":
        site.write(f"tests/checks/{path.name}", path.read_text())
    python(site, "tests/checks/portable.py")


def test_the_pdf_example_renders(site):
    of_linux = 'kill_memory="500MiB", sandbox=sandbox, preload=True, max_hits=1'
    site.write("app.py", (ROOT / "examples/pdf/app.py").read_text().replace(f"20, {of_linux}", "120"))
    equal(python(site, site.write("pdf.py", PDF).name), "PNG 123 400")


def test_a_pool_reaches_an_address(site):
    site.write("sums.py", "class Sums:\n    def double(self, number): return 2 * number")
    site.worker("--server", "--", sys.executable, "-m", "zhit.host", "sums:Sums", env={"PYTHONPATH": str(site.folder / "wheel")})
    address = site.listener("--wait", "60s", address=f"127.0.0.1:{free_port()}")
    equal(python(site, site.write("address.py", ADDRESS).name, f"tcp://{address}"), "2 4")
