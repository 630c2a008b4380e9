"""A sandbox can read the libraries that wheels install in a virtual environment, but not the application's files beside them."""

import sys

import pytest
from support import equal

READER = """
import os, sys, zhit

def read(name):
    with open(os.path.join(sys.prefix, name)) as file:
        return file.read()

with zhit.Executor(1, sandbox=True) as executor:
    print(*(name for name in sys.argv[1:] if not executor.submit(read, name).exception()))
"""
FILES = ["lib/libmesh.so.4.13", "lib/mesh/table.dat", "bin/secrets"]


@pytest.mark.parametrize(
    ("folder", "script"),
    [
        pytest.param("env", "main.py", id="a folder of its own"),
        pytest.param("env", "env/bin/tool", id="an installed tool"),
        pytest.param(".", "main.py", id="the application's folder"),
        pytest.param("env", "env/lib/mesh/main.py", id="an application in lib"),
    ],
)
def test_a_sandbox_reads_only_the_libraries_of_a_virtual_environment(site, folder, script):
    import cloudpickle

    site.run(sys.executable, "-m", "venv", "--without-pip", folder)
    for name in FILES:
        site.write(f"{folder}/{name}", "content")
    packages = cloudpickle.__path__[0].removesuffix("/cloudpickle")
    site.write(script, READER)
    output = site.run(f"{folder}/bin/python", script, *FILES, env={"PYTHONPATH": f"{site.env['PYTHONPATH']}:{packages}"})
    equal(output.split(), FILES[:1])
