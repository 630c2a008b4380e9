"""Sessions, streams that throw, busy listeners, interrupts and deadlines in Java, over a Unix socket and over TCP."""
# needs: java javac openssl

from pathlib import Path

from support import JAVAC, LIBRARIES, Site, equal, free_port

with Site() as site:
    site.worker("--slots", "1", "--builtin", "echo")
    busy = site.listener("--pool", "none", "--wait", "50ms", address="busy.sock")
    local = site.listener("--wait", "30s")
    remote = "tcp://" + site.listener("--wait", "30s", address=f"127.0.0.1:{free_port()}")
    site.run(*JAVAC, "-d", ".", LIBRARIES / "java/Zhit.java", Path(__file__).resolve().with_name("Page.java"))
    equal(site.run("java", "-ea", "-cp", ".", "Page", busy, site.tls_listener("--wait", "30s"), local, remote), "done\n")
