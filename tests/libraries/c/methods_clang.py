"""zhit_methods.h compiles without a warning of Clang, and passes the conformance tests under its sanitizers."""
# needs: clang clang++ -fsanitize=address,undefined

import sys

from support import LIBRARIES, PATIENCE, Site

FOLDER = LIBRARIES / "conformance"
DRIVER = FOLDER / "drivers/c-methods/driver.c"
ALLOWED = (
    "padded",
    "declaration-after-statement",
    "old-style-cast",
    "zero-as-null-pointer-constant",
    "c++98-compat-pedantic",
    "unknown-warning-option",
    "unsafe-buffer-usage",
)
FLAGS = ["-Weverything", *(f"-Wno-{name}" for name in ALLOWED), "-Werror", f"-I{LIBRARIES}/c"]
SANITIZERS = ["-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"]

with Site() as site:
    site.run("clang++", "-std=c++11", "-fsyntax-only", *FLAGS, "-xc++", DRIVER)
    site.run("clang", "-std=c99", "-pthread", *FLAGS, *SANITIZERS, DRIVER, "-o", "driver")
    print(site.run(sys.executable, FOLDER / "run", "methods-server", "--", site.folder / "driver", seconds=3 * PATIENCE))
