"""examples/glpk avoids each trap of its README. A copy without the remedies falls into each."""
# needs: cc /usr/include/glpk.h

from __future__ import annotations

import shutil
from pathlib import Path

from support import LIBRARIES, ROOT, Site, equal

EXAMPLE = ROOT / "examples/glpk"
UNKNOWN_HANDLE = "error 3: cannot use the problem: it was deleted, or belongs to another Hit\n"

# What a first attempt has in place of each remedy.
WITHOUT_REMEDIES = [
    ("rglp.c", "realpath(path, NULL)", "strdup(path)"),
    ("server.c", "path[0] != '/'", "false"),
    ("rglp.c", "return name->text;", "return reply.tail;"),
    ("server.c", "problem->lp = glp_create_prob();", "problem->lp = glp_create_prob(); problem->handle = (uint64_t)i + 1;"),
]


def build(site: Site, name: str, changes: list[tuple[str, str, str]]) -> Path:
    """Compiles a changed copy of the example, starts its server in the site's folder, and returns the folder of the copy."""
    folder = site.folder / name
    shutil.copytree(EXAMPLE, folder, ignore=shutil.ignore_patterns("glpk.sock*"))
    for file, old, new in changes:
        text = (folder / file).read_text()
        equal(text.count(old), 1)
        (folder / file).write_text(text.replace(old, new))
    cc = ("cc", "-Wall", "-Wextra", "-Werror", "-pthread", "-I.", f"-I{LIBRARIES / 'c'}")
    site.run(*cc, "server.c", "-lglpk", "-o", "server", cwd=folder)
    site.run(*cc, "rglp.c", Path(__file__).with_name("calls.c"), "-o", "calls", cwd=folder)
    site.worker("--pool", name, "--slots", "2", "--server", "--", folder / "server")
    site.listener("--pool", name, "--wait", "60s", address=f"{name}/glpk.sock")
    return folder


def call(site: Site, folder: Path, case: str) -> str:
    return site.run(folder / "calls", "glpk.sock", case, cwd=folder, code=0 if folder.name == "good" else None)


with Site() as site:
    site.write("bakery.lp", "Maximize\n wrong\nSubject To\n wrong + file <= 1\nEnd\n")  # in the working directory of the servers
    good, naive = build(site, "good", []), build(site, "naive", WITHOUT_REMEDIES)

    equal(call(site, good, "relative_path"), "bread\n")
    equal(call(site, naive, "relative_path"), "wrong\n")

    equal(call(site, good, "foreign_handle"), "0\n" + UNKNOWN_HANDLE)
    equal(call(site, naive, "foreign_handle"), "3\n")  # The problem of this handle has 7 columns.

    equal(call(site, good, "two_names"), "bread cake\n")
    shutil.copy(EXAMPLE / "bakery.lp", site.folder)  # So only the third trap is left.
    equal(call(site, naive, "relative_path"), "bread\n")
    assert call(site, naive, "two_names") != "bread cake\n"

    equal(call(site, good, "deleted_handle"), UNKNOWN_HANDLE)
    equal(call(site, good, "short_arrays"), "error 2: cannot return the column: it has more than count_max elements\n")
    equal(call(site, good, "large_matrix"), "500\n")
    refusal = "GLPK has refused the call, and deleted all problems of this Hit: glp_get_col_name: j = 99; column number out of range"
    equal(call(site, good, "invalid_argument"), f"error 4: {refusal}\n{UNKNOWN_HANDLE}2 2\n")
