"""Generated TypeScript calls each example that has methods. test_xslt_node.py covers examples/xslt."""

import sys

import fixtures
import pytest
from common import listens
from npm import generate, install_client, tsc
from support import PATIENCE, ROOT, Site, Word, cache, eventually, free_port
from wine import wine_site

from .test_poppler import COMPILE_SERVER, pdf

pytestmark = pytest.mark.needs("node", "npm")

EXAMPLES = ROOT / "examples"
# The arguments of the class, the body of the block, and the text of its result.
CALLS = {
    "glpk": ("", "return generated.Problem.of((await server.create()) as zhit.Handle).add_rows({ count: 2 });", "1"),
    "iis": ("", 'return server.count({ text: new Blob(["green tea"]) });', "2,9"),
    "poppler": (
        "",
        "const page = await (await server.load({ pdf }))!.page({ index: 0 }); return (await page!.words())[0]!.box.length;",
        "4",
    ),
    "pdf": ("pdf", "return (await server.render({ page: 0 })).subarray(1, 4);", "PNG"),
    "charts": ("", 'await server.line({ name: "figs", values: [3, 5] }); return (await server.png()).subarray(1, 4);', "PNG"),
    "office": ("", 'return (await server.pdf({ upload: Buffer.from("tea") })).subarray(1, 4);', "PDF"),
    "dll": ("", 'return server.sort({ names: ["page10", "page2"] });', "page2,page10"),
}
CALLER = """
import fs from "node:fs";
import * as zhit from "zhit";
import * as generated from "./NAME.mjs";

export const pdf = fs.readFileSync("one.pdf");
const work = async (server: generated.INTERFACE) => { BODY };
console.log(String(await zhit.Instance.with("NAME.sock", [ARGUMENTS], {}, (instance) => work(generated.INTERFACE.of(instance)))));
"""


def host(example: str, name: str) -> list[Word]:
    path = f"PYTHONPATH={ROOT / 'python'}:{EXAMPLES / example}"
    return ["--server", "--", "env", path, f"MPLCONFIGDIR={cache('matplotlib')}", sys.executable, "-m", "zhit.host", name]


def check(site: Site, workers: dict[str, list[Word]]) -> None:
    install_client(site, site.folder)
    (site.folder / "one.pdf").write_bytes(pdf(1))
    for name, flags in workers.items():
        site.worker("--pool", name, *flags)
        site.listener("--pool", name, "--wait", f"{PATIENCE}s", address=f"{name}.sock")
        generate(site, name, "--pool", name)
        arguments, body, _ = CALLS[name]
        source = CALLER.replace("NAME", name).replace("INTERFACE", name.title()).replace("ARGUMENTS", arguments)
        site.write(f"call-{name}.mts", source.replace("BODY", body))
    tsc(site, *(f"call-{name}.mts" for name in workers))
    assert {name: site.run("node", f"call-{name}.mjs").strip() for name in workers} == {name: CALLS[name][2] for name in workers}


@pytest.mark.needs("cc", "c++", "pkg-config", "/usr/include/glpk.h", "/usr/include/poppler/cpp/poppler-document.h")
def test_the_examples_in_c_cpp_and_python_answer(site):
    poppler = fixtures.by_script(COMPILE_SERVER.replace("../../", ""), {"server.cpp": (EXAMPLES / "poppler/server.cpp").read_text()})
    programs = {
        "glpk": fixtures.c(EXAMPLES / "glpk/server.c", "-Wall", "-Wextra", "-Werror", "-lglpk", "-pthread"),
        "iis": fixtures.c(EXAMPLES / "iis/server.c"),
        "poppler": poppler / "server",
    }
    native: dict[str, list[Word]] = {name: ["--server", "--", program] for name, program in programs.items()}
    check(site, {**native, "pdf": host("pdf", "app:Pdf"), "charts": host("charts", "app:Chart")})


@pytest.mark.release
@pytest.mark.needs("/usr/lib/libreoffice/program/libswlo.so")
def test_the_office_example_answers(site):
    check(site, {"office": host("office", "office:Office")})


@pytest.mark.release
@pytest.mark.needs("x86_64-w64-mingw32-g++", "wine", "wineserver")
def test_the_dll_example_answers():
    server = fixtures.c(EXAMPLES / "dll/server.cpp", "-static", compiler="x86_64-w64-mingw32-g++")
    with wine_site() as site:
        port = free_port()
        site.start("wine", server, f"tcp://127.0.0.1:{port}", log="server")
        eventually("the server listens", lambda: listens(port))
        check(site, {"dll": ["--connect", f"127.0.0.1:{port}"]})
