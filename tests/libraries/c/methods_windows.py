"""zhit_methods.h compiles for Windows without a warning, and passes the conformance tests under wine."""
# needs: x86_64-w64-mingw32-gcc wine wineserver

import sys

from support import LIBRARIES, PATIENCE, eventually, free_port
from wine import listens, wine_site

FOLDER = LIBRARIES / "conformance"
WARNINGS = ["-Wall", "-Wextra", "-Wpedantic", "-Wconversion", "-Wshadow", "-Wcast-qual", "-Wwrite-strings", "-Werror"]

# Plays all conversations with the running server, because Windows cannot inherit a Unix socket.
CONFORMANCE = """
import os, socket, sys
from suite import main, server
address = "127.0.0.1", int(os.environ["PORT"])
server.ServerPlayer._connect = lambda self, patience: server.Server(socket.create_connection(address), self.transcript, patience)
sys.exit(main.main())
"""

with wine_site() as site:
    driver = FOLDER / "drivers/c-methods/driver.c"
    site.run("x86_64-w64-mingw32-gcc", "-std=c99", *WARNINGS, f"-I{LIBRARIES}/c", driver, "-lws2_32", "-o", "driver.exe")
    port = free_port()
    site.start("wine", "driver.exe", f"tcp://127.0.0.1:{port}", log="server")
    eventually("the server listens", lambda: listens(port))
    suite = {"PYTHONPATH": str(FOLDER), "PORT": str(port)}
    print(site.run(sys.executable, "-c", CONFORMANCE, "methods-server", "--", "true", env=suite, seconds=3 * PATIENCE))
