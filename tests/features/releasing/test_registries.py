"""What the packages tell a registry: links that work on its pages, and the repository's address if the build knows it."""

import base64
import csv
import email
import hashlib
import json
import re
import subprocess
import sys
import tarfile
import zipfile

import pytest
from support import LIBRARIES, ROOT

ADDRESS = "https://forge.example/owner/zhit"
VERSION = re.findall(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(encoding="utf-8"), re.MULTILINE)[0]
FILES = f"{ADDRESS}/blob/v{VERSION}"
TOOL = (sys.executable, ROOT / "libraries/python/registries.py")

PAGE = """[a guide](../../docs/c.md#limits), [two
lines](#types), [`a[0]`](zhit.mjs), [elsewhere](https://example.com/a)
![a picture](../../docs/overview.svg) `calls[0](1)`
```c
calls[1](2);
```
"""


def links(text):
    return re.findall(r"\]\(([^)]+)\)", re.sub(r"(?s)```.*?```|`[^`]*`", "", text))


def convert(site, address, code=0):
    with site.write("page.md", PAGE).open() as page:
        return site.run(*TOOL, "page", "libraries/node/README.md", stdin=page, env={"ZHIT_REPOSITORY": address}, code=code)


@pytest.mark.parametrize("suffix", ["", "/", ".git"])
def test_links_lead_to_the_files_of_this_release(site, suffix):
    page = convert(site, ADDRESS + suffix)
    assert links(page) == [
        f"{FILES}/docs/c.md#limits",
        f"{FILES}/libraries/node/README.md#types",
        f"{FILES}/libraries/node/zhit.mjs",
        "https://example.com/a",
        f"{ADDRESS}/raw/v{VERSION}/docs/overview.svg",
    ]
    assert page.endswith(PAGE[PAGE.index(" `calls") :])


def test_without_an_address_links_become_text(site):
    assert convert(site, "").startswith("a guide, two\nlines, `a[0]`, [elsewhere](https://example.com/a)\na picture `calls[0](1)`")


@pytest.mark.parametrize("address", ["git@forge.example:owner/zhit", "https://name:secret@forge.example/zhit", f"{ADDRESS}?a&b"])
def test_an_address_that_is_no_public_page_is_refused(site, address):
    assert convert(site, address, code=1) == ""
    assert "cannot use ZHIT_REPOSITORY" in site.log("run") and "secret" not in site.log("run")


def build(site, language, address):
    return site.run(LIBRARIES / language / "package", "out", env={"ZHIT_REPOSITORY": address}).strip()


def assert_describes(metadata, address):
    fields = email.message_from_string(metadata.decode())
    assert fields["Project-URL"] == (f"Repository, {address}" if address else None)
    targets = links(fields.get_payload())
    assert all(target.startswith("https://") for target in targets)
    assert (f"{FILES}/docs/install.md" in targets) == bool(address)


@pytest.mark.parametrize("address", [ADDRESS, ""])
def test_the_wheel_describes_itself_and_has_valid_hashes(site, address):
    with zipfile.ZipFile(build(site, "python", address)) as wheel:
        assert_describes(wheel.read(f"zhit-{VERSION}.dist-info/METADATA"), address)
        for name, digest, size in csv.reader(wheel.read(f"zhit-{VERSION}.dist-info/RECORD").decode().splitlines()):
            content = wheel.read(name)
            actual = "sha256=" + base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
            assert name.endswith("/RECORD") or (digest, int(size)) == (actual, len(content))


@pytest.mark.parametrize("address", [ADDRESS, ""])
def test_the_npm_package_names_the_repository_for_its_provenance(site, address):
    with tarfile.open(build(site, "node", address)) as package:
        fields, page = json.load(package.extractfile("package/package.json")), package.extractfile("package/README.md").read().decode()
    assert fields.get("repository", {}).get("url") == (f"git+{address}.git" if address else None)
    assert all(target.startswith("https://") for target in links(page))
    assert (f"{FILES}/docs/c.md" in links(page)) == bool(address)


@pytest.mark.release
@pytest.mark.needs("cargo", "git")
def test_the_source_package_has_every_file_of_the_repository(site):
    path = site.run(ROOT / "packaging/source-package", "out", env={"ZHIT_REPOSITORY": ADDRESS}, seconds=300).strip()
    tracked = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")[:-1]
    with tarfile.open(path) as package:
        assert_describes(package.extractfile(f"zhit-{VERSION}/PKG-INFO").read(), ADDRESS)
        for name in tracked:
            assert package.extractfile(f"zhit-{VERSION}/{name}").read() == (ROOT / name).read_bytes(), name
