"""Uploads and downloads through an ASGI application harm neither uvicorn nor the pool."""

import sys

from matrix import FOLDER, cells
from support import Site

with Site() as site:
    cells.run(site, sys.executable, FOLDER / "application.py")
