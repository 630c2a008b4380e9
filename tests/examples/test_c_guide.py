"""The examples in docs/c.md, libraries/c/README.md and libraries/c/bindings.md."""

import re
import shutil

import fixtures
import pytest
import zhit
from support import LIBRARIES, ROOT, Site, eventually

GUIDE = (ROOT / "docs/c.md").read_text()
BINDINGS = (LIBRARIES / "c/bindings.md").read_text()
DATABASE = pytest.param("database", marks=pytest.mark.needs("/usr/include/sqlite3.h"))
HEADERS = ["zhit.h", "zhit_methods.h", "zhit.hpp"]
CACHE = """
#include "zhit.hpp"
EXAMPLE
int main() {
    zhit::server server;
    clear_caches_on_broadcast(server);
    server.function("remember(key)", [](std::string key) { return cache[key], cache.size(); });
    return server.serve();
}
"""
USINGS = "using System;\nusing System.Collections.Generic;\nusing System.Threading;\nusing System.Threading.Tasks;\n"
# Each caller prints what its comments show.
CALLERS = {
    "database": """
await using var hit = new Zhit("database.sock");
var sqlite = hit.As<ISqlite>();
await sqlite.Run("create table files(id integer primary key, data not null)");
var db = await sqlite.Open("shop.db");
Console.WriteLine(await sqlite.Describe(db, "files", "data")); // Column { NotNull = 1, PrimaryKey = 0 }
var insert = await db.Prepare("insert into files values (1, ?) returning length(data)");
await insert.Bind(1, await sqlite.Random(3));
await insert.Step();
Console.WriteLine(await insert.Number()); // 3

var endless = "with n(i) as (select 1 union all select i + 1 from n) select max(i) from n";
var stop = new CancellationTokenSource();
try { await sqlite.RunLong(db, endless, new Progress<Zhit.Progress>(_ => stop.Cancel()), stop.Token); }
catch (OperationCanceledException) { Console.WriteLine("cancelled"); } // cancelled
await db.Close();

public record Column(int NotNull, int PrimaryKey);
public interface IDatabase { Task<IQuery> Prepare(string sql); Task Close(); }
public interface IQuery { Task Bind(int index, byte[] data); Task<bool> Step(); Task<long> Number(); }
public interface ISqlite
{
    Task<IDatabase> Open(string path);
    Task Run(string sql);
    Task<Column> Describe(IDatabase db, string table, string name);
    Task<byte[]> Random(int size);
    Task RunLong(IDatabase db, string sql, IProgress<Zhit.Progress> progress, CancellationToken token);
}
""",
    "notes": """
await using var hit = new Zhit("notes.sock");
var book = await hit.As<INotes>().Create();
await book.Add(new Note("milk", ["shop"]));
Console.WriteLine((await book.At(0)).Text); // milk

public record Note(string Text, string[] Tags);
public interface IBook { Task Add(Note note); Task<Note> At(int index); }
public interface INotes { Task<IBook> Create(); }
""",
    "counter": """
await using var hit = new Zhit("counter.sock");
using var counter = await hit.CallAsync<Zhit.Handle>("create");
await counter.CallAsync("add", new[] { 20.0, 1.0 });
Console.WriteLine(await counter.CallAsync<double>("add", new[] { 21.0 })); // 42
""",
}


@pytest.mark.parametrize("language", ["cpp", "csharp"])
def test_the_readme_quotes_the_tutorial(language):
    quoted = (ROOT / "README.md").read_text().split(f"```{language}\n")[1].partition("```")[0]
    assert quoted in re.sub(r"(?m)^ +", "", (ROOT / "docs/tutorial.md").read_text())


def blocks(text: str, kind: str) -> list[str]:
    return re.findall(rf"^```{kind}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def section(name: str) -> str:
    """Returns the part of the guide from this server's source to the next server's."""
    return next(part for part in re.split(r"Save \w+ as\s+", GUIDE) if part.startswith(f"`{name}."))


def serve(site: Site, name: str) -> None:
    """Builds and starts a server with the guide's commands. The blocks `cpp more` extend the `main` of the SQLite server."""
    text = section(name)
    additions = "".join(blocks(GUIDE + BINDINGS, "cpp more")) if name == "database" else ""
    source = blocks(text, "c(?:pp)?")[0].replace("    return server.serve();", additions + "    return server.serve();")
    files = {text.split("`")[1]: source, **{header: (LIBRARIES / "c" / header).read_text() for header in HEADERS}}
    compiles, _, serves = blocks(text, "sh")[0].partition("\n")
    shutil.copy(fixtures.by_script(compiles, files) / name, site.folder)
    site.run("bash", "-euc", serves)
    eventually("the socket exists", (site.folder / f"{name}.sock").exists)


@pytest.mark.needs("bash", "c++")
@pytest.mark.parametrize("name", [DATABASE, "notes"])
def test_the_shell_prints_what_the_guide_shows(site: Site, name: str) -> None:
    serve(site, name)
    session = "".join(blocks(section(name), "console"))
    steps = re.findall(r"^\$ (.*\n(?: .*\n)*)((?:[^$].*\n)*)", session, re.MULTILINE)  # Indented lines continue a command.
    assert steps
    for command, shown in steps:
        printed = site.run("bash", "-euc", command)
        # The guide lists the methods before it adds more.
        assert printed.startswith(shown) if "--methods" in command else printed == shown


@pytest.mark.needs("bash", "cc", "c++", "dotnet")
@pytest.mark.parametrize("name", [DATABASE, "notes", "counter"])
def test_dotnet_calls_the_servers_of_the_guide(site: Site, name: str) -> None:
    serve(site, name)
    printed = site.run(*fixtures.dotnet_page(USINGS + CALLERS[name]))
    assert printed == "".join(re.findall(r"WriteLine.* // (.*\n)", CALLERS[name]))


@pytest.mark.needs("bash", "cc")
def test_the_client_of_the_readme_calls_the_server_and_its_fake(site: Site) -> None:
    readme = (LIBRARIES / "c/README.md").read_text()
    first, callbacks, call = blocks(readme, "c")
    streaming = re.sub(r"zhit_answer answer = .*\n", lambda _: call, first).replace("int main", callbacks + "int main")
    asks, streams = (fixtures.c(source, name="client.c") for source in (first, streaming))
    for script, replies in zip(blocks(readme, "sh"), [("apple\npear\n", "jam\ntea\n"), ("fake\n", "fake\n")], strict=True):
        server = site.start("bash", "-euc", "exec " + script.removesuffix(" &\n"))
        eventually("the socket exists", (site.folder / "app.sock").exists)
        assert (site.run(asks), site.run("sh", "-c", 'printf "tea\\njam\\n" | "$0"', streams)) == replies
        server.terminate()
        server.wait()


@pytest.mark.needs("c++")
def test_a_broadcast_clears_the_thread_local_caches_of_open_hits(site):
    example = BINDINGS.partition("To clear a `thread_local` cache")[2].split("```")[1].removeprefix("cpp")
    site.worker("--slots", "2", "--broadcast-to-server", "--server", "--", fixtures.c(CACHE.replace("EXAMPLE", example), name="cache.cpp"))
    pool = zhit.Pool(address=site.listener("--wait", "30s"))
    with pool.open() as one, pool.open() as other:
        assert [one.remember("a"), other.remember("a"), one.remember("b"), other.remember("b")] == [1, 1, 2, 2]
        site.run("zhit", "broadcast", "--call", "drop_caches")
        assert [one.remember("c"), other.remember("c"), one.remember("d")] == [1, 1, 2]
