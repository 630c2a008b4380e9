"""Prepares the packages' descriptions for registries, on whose pages a relative link leads nowhere.

ZHIT_REPOSITORY is the repository's web address. With it, links lead to the files at this version's tag. Without it, they become text."""

from __future__ import annotations

import argparse
import base64
import gzip
import hashlib
import io
import os
import posixpath
import re
import sys
import tarfile
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Code comes first, so that `calls[0](1)` is not taken for a link.
CODE_OR_LINK = re.compile(r"(?ms)^ *```.*?^ *```|`[^`]*`|(?P<image>!?)\[(?P<text>(?:`[^`]*`|[^][`])*)\]\((?P<target>[^)\s:]+)\)")


def repository() -> str:
    """Returns the address, or "". It has no credentials, and no character that JSON, XML or sed would need escaped."""
    address = os.environ.get("ZHIT_REPOSITORY", "").rstrip("/").removesuffix(".git")
    if address and not re.fullmatch(r"https?://[\w.-]+(:\d+)?(/[\w.~-]+)+", address):
        sys.exit("cannot use ZHIT_REPOSITORY: it is not a plain web address; write it as https://HOST/OWNER/NAME")
    return address


def page(markdown: str, path: str) -> str:
    """Replaces the relative links in a text that comes from this path in the repository."""
    address = repository()
    version = re.findall(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(encoding="utf-8"), re.MULTILINE)[0]

    def replace(found: re.Match[str]) -> str:
        if not found["target"]:
            return found[0]
        if not address:
            return found["text"]
        file, mark, anchor = found["target"].partition("#")
        file = posixpath.normpath(posixpath.join(posixpath.dirname(path), file)) if file else path
        view = "raw" if found["image"] else "blob"
        return f"{found['image']}[{found['text']}]({address}/{view}/v{version}/{file}{mark}{anchor})"

    return CODE_OR_LINK.sub(replace, markdown)


def python_metadata(original: bytes) -> bytes:
    fields, _, readme = original.decode().partition("\n\n")
    if address := repository():
        fields += f"\nProject-URL: Repository, {address}"
    return f"{fields}\n\n{page(readme, 'README.md')}".encode()


def record_row(name: str, content: bytes) -> str:
    """Returns a file's line in the RECORD of a wheel."""
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(content)}\n"


def rewrite_wheel(path: Path) -> None:
    with zipfile.ZipFile(path) as wheel:
        entries = wheel.infolist()
        files = {entry.filename: wheel.read(entry) for entry in entries}
    metadata = next(name for name in files if name.endswith(".dist-info/METADATA"))
    record = metadata.replace("/METADATA", "/RECORD")
    files[metadata] = python_metadata(files[metadata])
    rows = [record_row(name, content) for name, content in files.items() if name != record]
    files[record] = "".join([*rows, f"{record},,\n"]).encode()
    with zipfile.ZipFile(path, "w") as wheel:
        for entry in entries:
            wheel.writestr(entry, files[entry.filename])


def rewrite_source_package(path: Path) -> None:
    result = io.BytesIO()
    with tarfile.open(path) as old, tarfile.open(fileobj=result, mode="w") as new:
        for entry in old:
            file = old.extractfile(entry)
            content = file.read() if file else b""
            if entry.name.partition("/")[2] == "PKG-INFO":
                content = python_metadata(content)
                entry.size = len(content)
            new.addfile(entry, io.BytesIO(content))
    path.write_bytes(gzip.compress(result.getvalue(), mtime=0))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("repository", help="print the address, or an empty line")
    commands.add_parser("page", help="convert Markdown on stdin, which comes from this path in the repository").add_argument("path")
    commands.add_parser("python", help="rewrite a wheel or source package that maturin has built").add_argument("path", type=Path)
    options = parser.parse_args()
    if options.command == "repository":
        print(repository())
    elif options.command == "page":
        sys.stdout.buffer.write(page(sys.stdin.buffer.read().decode(), options.path).encode())
    elif options.path.suffix == ".whl":
        rewrite_wheel(options.path)
    else:
        rewrite_source_package(options.path)


if __name__ == "__main__":
    main()
