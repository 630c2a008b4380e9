"""Uploads and downloads through Node's `http` harm neither the web server nor the pool."""
# needs: node

from matrix import FOLDER, cells
from support import Site

with Site() as site:
    cells.run(site, "node", FOLDER / "application.mjs")
