"""Installs npm packages for tests."""

import fcntl
from pathlib import Path

import fixtures
from support import LIBRARIES, Site, Word, cache

VERSIONS = {
    "@vercel/nft": "1.11.36",
    "esbuild": "0.28.2",
    "jest": "30.5.2",
    "rollup": "5.2.1",
    "@rollup/plugin-node-resolve": "16.1.0",
    "typescript": "7.1.2",
    "@types/node": "26.6.13",
}
INSTALL_SECONDS = 600
# The checks that `--strict` omits, and the options that Node needs to run a file by stripping its types.
STRICTEST = """--strict --noUnusedLocals --noUnusedParameters --noImplicitReturns --noImplicitOverride --noUncheckedIndexedAccess
    --noPropertyAccessFromIndexSignature --exactOptionalPropertyTypes --verbatimModuleSyntax --erasableSyntaxOnly --isolatedModules"""


def installed(site: Site, tool: str) -> Path:
    """Returns the tool's folder in node_modules, and installs it if this is its first use."""
    folder = cache(f"node-{tool.rpartition('/')[2]}-{VERSIONS[tool]}")
    with fixtures.without_time_limit(), (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "installed").exists():
            options = ("--save-exact", "--ignore-scripts", "--no-audit", "--no-fund", "--no-update-notifier", "--loglevel=error")
            site.run("npm", "install", "--prefix", folder, *options, f"{tool}@{VERSIONS[tool]}", seconds=INSTALL_SECONDS)
            (folder / "installed").touch()
    return folder / "node_modules" / tool


def install_client(site: Site, project: Path) -> None:
    package = project / "node_modules/zhit"
    package.mkdir(parents=True)
    site.run("tar", "-C", package, "--strip-components=1", "-xf", site.run(LIBRARIES / "node/package", "out").strip())


def generate(site: Site, name: str, *source: Word) -> None:
    """Writes the module for a server, which `source` selects, to the site's folder."""
    code = site.run("zhit", "client", "--methods", "--format", "typescript", "--interface", name.title(), *source)
    site.write(f"{name}.mts", code)


def tsc(site: Site, *words: Word, code: int = 0) -> str:
    """Runs the compiler in the site's folder, and returns its messages."""
    types = ("--typeRoots", installed(site, "@types/node").parent, "--types", "node", "--skipLibCheck")
    flags = (*STRICTEST.split(), "--module", "nodenext", "--target", "es2022", *types)
    return site.run("node", installed(site, "typescript") / "bin/tsc", *flags, *words, code=code)
