"""Python, PHP and Node keep the values of calls in a German locale, where the C library writes 1.5 as 1,5."""
# needs: php node locale localedef /usr/share/i18n/locales/de_DE

import sys

from support import LIBRARIES, Site, equal

FOLDER = LIBRARIES / "conformance"
ROLES = {"python-class": "calls-server", "python-calls": "calls-client", "php-calls": "calls-client", "node-calls": "calls-client"}

with Site() as site:
    site.run("localedef", "--inputfile=de_DE", "--charmap=ISO-8859-1", site.folder / "de_DE")
    german = {"LOCPATH": str(site.folder), "LC_ALL": "de_DE", "PYTHONUTF8": "1"}
    equal(site.run("locale", "decimal_point", env=german), ",\n")
    for driver, role in ROLES.items():
        print(site.run(sys.executable, FOLDER / "run", role, "--only=values:", "--", FOLDER / "drivers" / driver / "start", env=german))
