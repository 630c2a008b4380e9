"""The npm package under file tracers, bundlers and Jest, which each resolve its `exports` in their own way."""

import shutil

import pytest
from npm import install_client, installed

pytestmark = pytest.mark.needs("node", "npm")

ASK = 'Hit.with(process.env.ADDRESS, {}, (hit) => hit.ask("an echo"))'
PRINT = f"{ASK}.then((reply) => console.log(String(reply)));"
APPLICATIONS = {
    "import.mjs": f'import {{ Hit }} from "zhit"; {PRINT}',
    "require.cjs": f'const {{ Hit }} = require("zhit"); {PRINT}',
    "both.mjs": f'import {{ Hit }} from "zhit"; import required from "./library.cjs"; if (required.Hit === Hit) {PRINT}',
}
# Nitro gives the tracer conditions such as "module", which Node lacks.
TRACE = """
const [tracer, application, ...conditions] = process.argv.slice(1);
require(tracer).nodeFileTrace([application], { conditions }).then(({ fileList }) => console.log([...fileList].join("\\n")));
"""


@pytest.fixture(scope="module")
def address(shared_site):
    shared_site.worker("--builtin", "echo")
    return shared_site.listener("--wait", "30s")


@pytest.fixture
def project(site, address):
    """A folder with the applications and the package."""
    folder = site.write("project/package.json", "{}").parent
    for name, source in {**APPLICATIONS, "library.cjs": 'module.exports = require("zhit");'}.items():
        (folder / name).write_text(source)
    install_client(site, folder)
    site.env["ADDRESS"] = address
    return folder


@pytest.mark.parametrize("conditions", ["node", "node module"])
@pytest.mark.parametrize("application", APPLICATIONS)
def test_an_application_runs_with_only_its_traced_files(site, project, application, conditions):
    traced = site.run("node", "-e", TRACE, installed(site, "@vercel/nft"), application, *conditions.split(), cwd=project)
    for name in traced.splitlines():
        site.write(f"deployed/{name}", (project / name).read_text())
    shutil.rmtree(project)
    assert site.run("node", f"deployed/{application}") == "an echo\n"


@pytest.mark.parametrize(
    ("application", "options"),
    [
        ("both.mjs", "--format=esm"),
        ("both.mjs", "--format=cjs"),
        ("import.mjs", "--format=esm --conditions=development"),
        ("import.mjs", "--format=cjs --conditions=development"),
        ("require.cjs", "--format=cjs --conditions=development"),
    ],
)
def test_a_bundle_of_esbuild_runs(site, project, application, options):
    bundle = site.folder / ("bundle.mjs" if "esm" in options else "bundle.cjs")
    esbuild = installed(site, "esbuild") / "bin/esbuild"
    site.run(esbuild, project / application, "--bundle", "--platform=node", *options.split(), f"--outfile={bundle}")
    shutil.rmtree(project)
    assert site.run("node", bundle) == "an echo\n"


@pytest.mark.parametrize("option", ["--treeshake", "--no-treeshake"])
def test_rollup_bundles_the_package_into_one_file(site, project, option):
    bundle = site.folder / "bundle.mjs"
    rollup, resolver = installed(site, "rollup") / "dist/bin/rollup", installed(site, "@rollup/plugin-node-resolve") / "dist/cjs/index.js"
    site.run(rollup, project / "import.mjs", "--plugin", resolver, option, "--failAfterWarnings", "--file", bundle)
    shutil.rmtree(project)
    assert site.run("node", bundle) == "an echo\n"


@pytest.mark.release
@pytest.mark.parametrize(
    ("name", "load", "flags"),
    [("a.test.cjs", 'const { Hit } = require("zhit");', []), ("a.test.mjs", 'import { Hit } from "zhit";', ["--experimental-vm-modules"])],
    ids=["require", "import"],
)
def test_jest_loads_the_package(site, project, name, load, flags):
    (project / name).write_text(f'{load} test("an echo", async () => expect(String(await {ASK})).toBe("an echo"));')
    options = ("--runInBand", "--testTimeout=60000", f"--cacheDirectory={site.folder}/jest", "--testRegex=test.[cm]js$")
    site.run("node", *flags, installed(site, "jest") / "bin/jest.js", *options, cwd=project)
