"""The same small library in C and in Python, for the tests of reports, metrics and replays. It crashes unless $REPAIRED is set."""

import json
import re
import resource
import sys

import fixtures
from support import ROOT, eventually

NAPS = [f"nap{number}" for number in range(70)]  # Each of these methods takes a millisecond or more.

IN_C = """
#include "zhit_methods.h"

static void load(zhit_call *c) {
    char piece[65536];
    int64_t *size = calloc(1, sizeof *size);
    for (ssize_t count; (count = zhit_receive(c, piece, sizeof piece)) > 0; *size += count)
        if (memchr(piece, '!', count) && !getenv("REPAIRED")) abort();
    zhit_return_handle(c, "Doc", size);
}
static void create(zhit_call *c) { zhit_return_handle(c, "Doc", calloc(1, 8)); }
static void size(zhit_call *c) { zhit_return_int64(c, *(int64_t *)zhit_self(c)); }
static void fail(zhit_call *c) { zhit_raise(c, "Broken", "%s", zhit_text(c, 0)); }
static void hang(zhit_call *c) { for (;;) pause(); }
static void merge(zhit_call *c) { if (!getenv("REPAIRED")) abort(); }
static void die(zhit_call *c) { raise(SIGKILL); }
static void nap(zhit_call *c) { poll(NULL, 0, 1); }
static void destroy(void *size) { if (*(int64_t *)size == 13 && !getenv("REPAIRED")) abort(); free(size); }
static const zhit_type types[] = {{"Doc", destroy}, {0}};
static const zhit_method methods[] = {{"load(stream file)", load}, {"create()", create}, {"fail(text why)", fail}, {"die()", die},
    {"Doc.size()", size}, {"Doc.hang()", hang}, {"Doc.merge(Doc other)", merge}, NAPS, {0}};

int main(int count, char **words) {
    zhit_methods server = {.size = sizeof server, .methods = methods, .types = types};
    return zhit_serve_methods(&server, count > 1 ? words[1] : NULL);
}
""".replace("NAPS", ", ".join(f'{{"{name}()", nap}}' for name in NAPS))
IN_PYTHON = """
import os, sys, threading, time

class Broken(Exception): pass

class Doc:
    length = 0
    def size(self): return self.length
    def hang(self): threading.Event().wait()
    def merge(self, other):
        if "REPAIRED" not in os.environ: os.abort()

class Library:
    handles = (Doc,)
    def load(self, file):
        doc = Doc()
        while piece := file.read(65536):
            if b"!" in piece and "REPAIRED" not in os.environ: os.abort()
            doc.length += len(piece)
        return doc
    def create(self): return Doc()
    def fail(self, why): raise Broken(why)
    def die(self): os.kill(os.getpid(), 9)

for name in NAPS: setattr(Library, name, lambda self: time.sleep(0.001))

if __name__ == "__main__":
    import zhit.host, zhit.server
    zhit.server.DEFAULT_ADDRESS = sys.argv[-1]
    zhit.host.main(["library:Library"])
""".replace("NAPS", repr(NAPS))


def without_core_files():
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))


def servers(site):
    """Returns the command of each language. Append an address to make the server listen there."""
    site.env["PYTHONPATH"] = str(ROOT / "python")
    in_c = fixtures.c(IN_C, "-w", name="library.c")
    return {"c": [in_c], "python": [sys.executable, site.write("library.py", IN_PYTHON)]}


def report_of(site, error):
    """Returns the report that an error names, as soon as it has been written."""
    path = site.folder / re.search(r"see the report (.+?) on ", str(error))[1]
    return eventually("the report is written", lambda: path.exists() and path.read_text())


def all_of(*calls):
    """Returns the request `all` with these calls."""
    messages = [json.dumps(call).encode() + b"\n" for call in calls]
    return b"".join([json.dumps({"do": "all", "buffers": [len(message) for message in messages]}).encode(), b"\n", *messages])


def lines_of(text):
    return [json.loads(line) for line in text.split("\n")[:-1]]
