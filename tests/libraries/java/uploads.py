"""A call lets go of the caller's streams: Uploads.java passes."""
# needs: javac

import fixtures
from support import Site, equal

with Site() as site:
    equal(site.run(*fixtures.java("Uploads")), "done\n")
