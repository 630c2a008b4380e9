"""The Node client behaves well in the process of a page: each case of pages.mjs passes, and frees its slot."""
# needs: node openssl

import sys
from pathlib import Path

from support import Site, free_port

# A server without a library. Its requests:
# - "wait" reports progress, and fails when it is cancelled. It also ends with the connection.
# - "endless" replies until the connection ends.
# - "count" returns the number of requests of this Hit.
# - All other requests return themselves.
SERVER = """
import contextlib, select, socket, struct, threading

def serve(connection):
    def send(kind, payload):
        connection.sendall(kind + struct.pack(">I", len(payload)) + payload)

    with contextlib.suppress(OSError), connection, connection.makefile("rb") as stream:
        request, count, is_waiting = bytearray(), 0, False
        while len(head := stream.read(5)) == 5:
            kind, payload = head[:1], stream.read(int.from_bytes(head[1:], "big"))
            if kind in b"DE":
                request += payload
            if kind == b"C" and is_waiting:
                send(b"F", struct.pack(">I", 125) + b"cancelled")
            if kind != b"E":
                continue
            count += 1
            while request == b"endless" and not select.select([connection], [], [], 0)[0]:
                send(b"D", bytes(65536))
            is_waiting = request == b"wait"
            if is_waiting:
                send(b"P", struct.pack(">QQ", 1, 2) + b"half")
            else:
                send(b"E", b"%d" % count if request == b"count" else request)
            request.clear()

listener = socket.socket(fileno=3)
while True:
    threading.Thread(target=serve, args=[listener.accept()[0]]).start()
"""

with Site() as site:
    site.worker("--slots", "1", "--server", "--", sys.executable, site.write("server.py", SERVER))
    site.worker("--pool", "echo", "--builtin", "echo")
    unix = site.listener("--wait", "30s")
    tcp = "tcp://" + site.listener("--wait", "30s", address=f"127.0.0.1:{free_port()}")
    for address in (unix, tcp):
        site.run("node", Path(__file__).with_suffix(".mjs"), address)
    site.run("node", Path(__file__).with_suffix(".mjs"), site.tls_listener("--wait", "30s"), "a last page")
