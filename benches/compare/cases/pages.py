"""Shared by the comparisons with HAProxy: compiles and runs their programs."""

import contextlib
import os
import statistics
import subprocess

from harness.processes import LIMIT_SECONDS, running

BODY_PAGES = 10
BODY_BYTES = 20_000_000
HAPROXY = """global
  maxconn 4000
defaults
  mode tcp
  timeout connect 5s
  timeout client 60s
  timeout server 60s
listen pages
  bind unix@{ours}
  server one unix@{theirs}
"""


def compiled(bench, source, name, *words):
    program = bench.scratch / name
    if not program.exists():
        compiler = os.environ.get("CC", "cc").split()
        subprocess.run([*compiler, "-O2", "-pthread", "-o", program, source, *words], check=True)
    return program


@contextlib.contextmanager
def haproxy(bench, name, server):
    """Runs HAProxy in front of a server's Unix socket. Yields the path of HAProxy's socket, and its process."""
    path, settings = bench.scratch / f"{name}.haproxy", bench.scratch / f"{name}.cfg"
    settings.write_text(HAPROXY.format(ours=path, theirs=server))
    with running("haproxy", "-db", "-f", settings) as process:
        yield path, process


def median(program, path, *words):
    """Returns the median of the microseconds that raw/pages.c prints."""
    done = subprocess.run([program, path, *map(str, words)], stdout=subprocess.PIPE, text=True, check=True, timeout=LIMIT_SECONDS)
    return statistics.median(map(float, done.stdout.split()))
