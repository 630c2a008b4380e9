"""The wheel without the program is reproducible, installs, and serves a page, also on a system like Windows. mypy knows its types."""

import re
import shutil
import sys
import zipfile
from pathlib import Path

import pytest
from support import LIBRARIES, ROOT, cache, equal, free_port

PROGRAMS = Path(__file__).parent / "programs/test_package"
SERVER = "import zhit; zhit.serve(dict, lambda state, request: request.upper())"
FIND = "import zhit.server; print(zhit.server.program())"


def build(site, folder):
    return Path(site.run(sys.executable, LIBRARIES / "python/package", folder, env={"SOURCE_DATE_EPOCH": "1700000000"}).strip())


@pytest.fixture(scope="module")
def wheel(shared_site):
    return build(shared_site, "out")


@pytest.fixture(scope="module")
def run_page(shared_site, wheel):
    site = shared_site
    site.env.pop("PYTHONPATH", None)
    site.run(sys.executable, "-m", "venv", "--without-pip", "env")
    python = site.folder / "env/bin/python"
    pip = (sys.executable, "-m", "pip", "--python", python)
    site.run(*pip, "install", "--no-index", "--no-deps", "--no-cache-dir", "--disable-pip-version-check", wheel)

    site.worker("--server", "--", python, "-c", SERVER)
    address = "tcp://" + site.listener("--wait", "60s", address=f"127.0.0.1:{free_port()}")
    page = shutil.copy(PROGRAMS / "page.py", site.folder)
    return lambda system: site.run(python, page, address, system)


def test_the_oldest_python_compiles_each_file(site):
    """Its own tests are in the release tier, and ruff misses some syntax that it lacks."""
    python = cache("") / "python-3.9/bin/python3"
    if not python.exists():
        pytest.skip("needs Python 3.9, which .ci/install installs")
    site.run(
        python, "-X", f"pycache_prefix={site.folder}", "-m", "compileall", "-q", ROOT / "python", LIBRARIES / "python", ROOT / "examples"
    )


def test_the_wheel_is_reproducible(shared_site, wheel):
    again = build(shared_site, "again")
    assert wheel.name.endswith("-py3-none-any.whl") and wheel.read_bytes() == again.read_bytes()


def test_the_wheel_has_all_modules_and_needs_only_cloudpickle(wheel):
    with zipfile.ZipFile(wheel) as archive:
        metadata = archive.read(next(name for name in archive.namelist() if name.endswith("/METADATA"))).decode()
        modules = {name for name in archive.namelist() if name.endswith(".py")}
    equal(modules, {str(path.relative_to(ROOT / "python")) for path in (ROOT / "python").rglob("*.py")})
    equal(re.findall(r"^Requires-Dist: (\w+)", metadata, re.MULTILINE), ["cloudpickle"])


def test_the_installed_wheel_serves_a_page(run_page):
    equal(run_page("linux"), "PAGE\nNo such file or directory\n")


def test_the_installed_wheel_serves_a_page_on_a_system_like_windows(run_page):
    assert run_page("windows").startswith("PAGE\nthis system has no Unix sockets")


@pytest.fixture(params=["--target", "--prefix"])
def vendored(request, site, wheel):
    """Installs a wheel with a program outside the environment, and returns that program. The PATH has no other."""
    with zipfile.ZipFile(shutil.copy(wheel, site.folder), "a") as linux_wheel:
        script = zipfile.ZipInfo(wheel.name.replace("-py3-none-any.whl", ".data/scripts/zhit"))
        script.external_attr = 0o100755 << 16
        linux_wheel.writestr(script, "#!/bin/sh\n")
    site.run(sys.executable, "-m", "pip", "install", "--no-index", "--no-deps", "--no-compile", "-I", request.param, "vendor", wheel.name)
    (package,), (program,) = site.folder.glob("vendor/**/zhit/server.py"), site.folder.glob("vendor/**/bin/zhit")
    site.env.update(PYTHONPATH=str(package.parents[1]), PATH=str(site.folder / "path"))
    return program


def test_a_package_outside_the_environment_finds_its_own_program(site, vendored):
    equal(site.run(sys.executable, "-c", FIND), f"{vendored}\n")


@pytest.mark.parametrize("folder", ["path", "worker"])
def test_the_program_of_the_path_or_the_worker_comes_before_a_vendored_one(site, vendored, folder):
    other = site.write(f"{folder}/zhit", "#!/bin/sh\n")
    other.chmod(0o755)
    equal(site.run(sys.executable, "-c", FIND, env={"ZHIT_PROGRAM": str(site.folder / "worker/zhit")}), f"{other}\n")


def test_a_pool_does_without_a_vendored_program_that_was_built_for_another_machine(site, vendored):
    vendored.write_bytes(b"\x7fELF" + bytes(60))
    source = "import collections, zhit\nwith zhit.Pool(collections.Counter).open('aab') as letters: print(letters.most_common(1))"
    equal(site.run(sys.executable, "-c", source), "[('a', 2)]\n")


def test_a_vendored_program_that_hangs_is_given_up(site, vendored):
    vendored.write_text("#!/bin/sh\nexec /bin/sleep 600\n")
    site.run(sys.executable, "-c", f"import zhit.server; zhit.server._VERSION_SECONDS = 0.1; {FIND}", code=1)
    assert "cannot find the program zhit" in site.log("run")


def test_mypy_refuses_exactly_the_wrong_lines(site):
    del site.env["PYTHONPATH"]
    source = (PROGRAMS / "typed.py").read_text()
    options = ("--strict", "--follow-imports=silent", "--cache-dir", cache("python-types/cache"))
    command = (sys.executable, "-m", "mypy", *options, site.write("page.py", source))
    output = site.run(*command, code=1, env={"MYPYPATH": str(ROOT / "python")}, seconds=300)
    print(output)
    expected = {number for number, line in enumerate(source.split("\n"), 1) if "  # " in line}
    equal({int(number) for number in re.findall(r"page.py:(\d+): error", output)}, expected)


def test_a_clone_without_symbolic_links_gives_the_same_wheel(site, wheel):
    clone = site.folder / "clone"
    for folder in ("python/zhit", "libraries/python"):
        shutil.copytree(ROOT / folder, clone / folder, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
    for path in [*ROOT.glob("*.toml"), *ROOT.glob("LICENSE-*"), ROOT / "README.md"]:
        shutil.copy(path, clone)
    for link in [path for path in clone.rglob("*") if path.is_symlink()]:
        target = link.readlink()
        link.unlink()
        link.write_text(str(target))  # Git for Windows does this by default.
    built = site.run(sys.executable, clone / "libraries/python/package", "out", env={"SOURCE_DATE_EPOCH": "1700000000"})
    assert Path(built.strip()).read_bytes() == wheel.read_bytes()
