"""zhit_methods.h passes the conformance tests in a German locale, where the C library writes 1.5 as 1,5."""
# needs: cc locale localedef /usr/share/i18n/locales/de_DE

import sys

from support import LIBRARIES, PATIENCE, Site, equal

FOLDER = LIBRARIES / "conformance"

with Site() as site:
    site.run("localedef", "--inputfile=de_DE", "--charmap=ISO-8859-1", site.folder / "de_DE")
    german = {"LOCPATH": str(site.folder), "LC_ALL": "de_DE", "PYTHONUTF8": "1"}
    equal(site.run("locale", "decimal_point", env=german), ",\n")
    start = FOLDER / "drivers/c-methods/start"
    print(site.run(sys.executable, FOLDER / "run", "methods-server", "--", start, env=german, seconds=3 * PATIENCE))
