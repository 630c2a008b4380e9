"""Converts office documents, and writes each PDF beside its document: python convert.py FILE..."""

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import zhit
from office import BadDocument, Office

PROCESSES = 2

sandbox = zhit.Sandbox(types=[BadDocument], max_reply="50MiB")
# The name lets this command and all processes of the web application share the servers.
offices = zhit.Pool(Office, pool="office", processes=PROCESSES, timeout=20, wait=60, kill_memory="500MiB", max_hits=200, sandbox=sandbox)


def convert(source: Path) -> bool:
    target = source.with_name(source.name + ".pdf")
    try:
        target.write_bytes(offices.call(Office.pdf, source.read_bytes()))
    except (OSError, ValueError, zhit.Error) as error:
        sys.stderr.write(f"cannot convert {source}: {error}\n")
        return False
    return True


if __name__ == "__main__":
    if not sys.argv[1:]:
        sys.exit(__doc__)
    with ThreadPoolExecutor(PROCESSES) as threads:
        results = list(threads.map(convert, map(Path, sys.argv[1:])))
    sys.exit(0 if all(results) else 1)
