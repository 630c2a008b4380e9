"""zhit_methods.h compiles as C99 and C++11 without a warning of GCC."""
# needs: gcc g++

from support import LIBRARIES, PATIENCE, Site

DRIVER = LIBRARIES / "conformance/drivers/c-methods/driver.c"
WARNINGS = ["-Wall", "-Wextra", "-Wpedantic", "-Wconversion", "-Wshadow", "-Wcast-qual", "-Wwrite-strings", "-Werror"]

with Site() as site:
    # Some warnings need the optimizer.
    site.run("gcc", "-std=c99", "-O1", "-c", *WARNINGS, f"-I{LIBRARIES}/c", DRIVER, seconds=3 * PATIENCE)
    for exceptions in ("-fexceptions", "-fno-exceptions"):
        site.run("g++", "-std=c++11", exceptions, "-fsyntax-only", *WARNINGS, f"-I{LIBRARIES}/c", "-xc++", DRIVER)
