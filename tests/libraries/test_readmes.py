"""Runs the README of each client, and the blocks in its language from the client reference.

A page's code blocks form one program. Each gets its own scope, unless it declares something for the others. A line that prints ends with
a comment, which is the expected output. Blocks that build a package are left to each client's test_package.py."""

import contextlib
import re
import shlex
import sqlite3
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import fixtures
import npm
import pytest
from support import LIBRARIES, PATIENCE, ROOT, Site, Word, eventually

pytestmark = pytest.mark.needs("bash", "c++", "openssl")

HOSTS = re.compile(r"""["']tls://alpha:7000,tls://beta:7000["']""")
OUTPUT = re.compile(r"^ *(?:System\.out\.println|Console\.WriteLine|console\.log|echo)\b.*; +// (.*)$", re.MULTILINE)
IMPORT = re.compile(r"^(?:import .*|use .*|using \w+);\n", re.MULTILINE)
DECLARATION = re.compile(r"(?:static|class|interface|function|async function) ")

JAVA = """import java.io.*;
import java.time.Duration;

class App {{
{declarations}
public static void main(String[] words) throws IOException {{
{statements}
}}
}}
"""


def blocks(path: Path, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", path.read_text(), re.MULTILINE | re.DOTALL)


@dataclass
class Program:
    imports: str
    declarations: list[str]
    statements: str
    output: list[str]


def program_of(client: str, language: str, addresses: str) -> Program:
    """`addresses` is an expression for the variable ADDRESSES. A port in the source would defeat the cache of builds."""
    found = blocks(LIBRARIES / client / "README.md", language) + blocks(LIBRARIES / "reference.md", language)
    code = [HOSTS.sub(addresses, IMPORT.sub("", block)) for block in found]
    return Program(
        imports="".join(IMPORT.findall("".join(found))),
        declarations=[block for block in code if DECLARATION.match(block)],
        statements="".join(f"{{\n{block}}}\n" for block in code if not DECLARATION.match(block)),
        output=OUTPUT.findall("".join(found)),
    )


def run_scripts(site: Site, client: str, generator: Sequence[Word] = ()) -> None:
    """Runs the page's `sh` blocks, and serves the shop over TLS too. `generator` replaces `dotnet run`, which would compile the client."""
    readme = LIBRARIES / client / "README.md"
    script = "".join(block for block in blocks(readme, "sh") if "/package " not in block).replace("~/zhit", shlex.quote(str(ROOT)))
    (build,) = re.findall(r"^c\+\+ .*", script, re.MULTILINE)
    built = fixtures.by_script(build, {"shop.cpp": (ROOT / "examples/shop/shop.cpp").read_text()})
    script = script.replace(build, shlex.join(["cp", str(built / "shop"), "."]))
    script = re.sub(r"^dotnet run .*? -- ", lambda _: shlex.join(map(str, generator)) + " ", script, flags=re.MULTILINE)
    printed = site.run("bash", "-euc", script, env={"PYTHONPATH": str(ROOT / "python")}, seconds=3 * PATIENCE)
    assert [printed] == blocks(readme, "text")
    eventually("the orders are served", (site.folder / "orders.sock").exists)
    site.run("zhit", "ping", "--pool", "orders", "--wait-ready", f"{PATIENCE}s", seconds=2 * PATIENCE)
    site.env["ADDRESSES"] = site.tls_listener("--pool", "shop")
    (site.folder / "web1.both.pem").symlink_to("own.pem")


def check(site: Site, program: Program, *command: Word) -> None:
    assert site.run(*command).splitlines() == program.output
    assert (site.folder / "invoice.txt").read_text() == "4 x tea\n1 x jam\n"
    with contextlib.closing(sqlite3.connect(site.folder / "orders.db")) as database:
        assert database.execute("SELECT * FROM orders").fetchall() == [("tea", 4), ("jam", 1)]


@pytest.mark.needs("javac")
def test_java(site: Site) -> None:
    program = program_of("java", "java", 'System.getenv("ADDRESSES")')
    run_scripts(site, "java")
    source = JAVA.format(declarations="".join(program.declarations), statements=program.statements)
    check(site, program, *fixtures.strict_java({"App.java": source, "Shop.java": (site.folder / "Shop.java").read_text()}), "App")


@pytest.mark.needs("dotnet")
def test_dotnet(site: Site) -> None:
    program = program_of("dotnet", "csharp", 'Environment.GetEnvironmentVariable("ADDRESSES")')
    run_scripts(site, "dotnet", generator=fixtures.dotnet("Zhit"))
    functions_first = sorted(program.declarations, key=lambda block: not block.startswith("static "))  # Types must come last.
    source = "using System;\nusing System.IO;\n" + program.imports + program.statements + "".join(functions_first)
    check(site, program, *fixtures.dotnet_page(source, (site.folder / "Shop.cs").read_text()))


@pytest.mark.needs("node", "npm")
def test_node(site: Site) -> None:
    program = program_of("node", "ts", 'process.env["ADDRESSES"]!')
    site.write("app.mts", program.imports + "".join(program.declarations) + program.statements)
    npm.install_client(site, site.folder)
    modules = site.folder / "node_modules"
    (modules / "@types").symlink_to(npm.installed(site, "@types/node").parent)
    (modules / ".bin").symlink_to(npm.installed(site, "typescript").with_name(".bin"))
    site.env["npm_config_update_notifier"] = "false"
    run_scripts(site, "node")
    check(site, program, "node", "app.mts")


@pytest.mark.needs("php")
def test_php(site: Site) -> None:
    program = program_of("php", "php", "getenv('ADDRESSES')")
    run_scripts(site, "php")
    source = "<?php\n" + program.imports + "".join(program.declarations) + program.statements
    site.env["CONTENT_LENGTH"] = str((site.folder / "list.txt").stat().st_size)
    check(site, program, "php", site.write("app.php", source.replace("php://input", "list.txt")))
