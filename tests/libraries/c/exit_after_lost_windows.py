"""With `exit_after_lost_ms`, a server under wine exits if a call outlives its page, and serves again after a restart."""
# needs: x86_64-w64-mingw32-gcc wine wineserver

from restarts import LIMIT_MS, SOURCE, check_restarts
from support import LIBRARIES, free_port
from wine import wine_site

with wine_site() as site:
    site.run("x86_64-w64-mingw32-gcc", "-Wall", "-Wextra", "-Werror", f"-I{LIBRARIES}/c", SOURCE, "-lws2_32", "-o", "hanging.exe")
    site.run("wineserver", "--persistent")  # Otherwise each restart would also start wine again.
    address = f"127.0.0.1:{free_port()}"
    check_restarts(site, ["wine", "hanging.exe", f"tcp://{address}", LIMIT_MS], address)
