"""With `exit_after_lost_ms`, a server of `--connect` exits if a call outlives its page, and serves again after a restart."""
# needs: cc

from restarts import LIMIT_MS, SOURCE, check_restarts
from support import LIBRARIES, PATIENCE, Site, equal, free_port

with Site() as site:
    site.run("cc", "-std=c99", "-Wall", "-Wextra", "-Werror", "-pthread", f"-I{LIBRARIES}/c", SOURCE, "-o", "hanging")
    program = str(site.folder / "hanging")

    site.run(program, "negative.sock", "-1", code=1)
    assert "`exit_after_lost_ms` is negative" in site.log("run")

    # A smaller `size` hides the field, here with its invalid value. A stop does not wait for the watchdog.
    for name, arguments in ("old", ["-1", "old"]), ("new", [LIMIT_MS]):
        server = site.start(program, f"{name}.sock", *arguments, log=name)
        site.worker("--pool", name, "--connect", site.folder / f"{name}.sock")
        equal(site.run("zhit", "client", "--pool", name, "a0"), "48\n")
        server.terminate()
        equal((server.wait(PATIENCE), site.log(name)), (0, "the exit handler runs\n"))

    with Site() as tcp:
        address = f"127.0.0.1:{free_port()}"
        check_restarts(tcp, [program, f"tcp://{address}", LIMIT_MS], address)
    with Site() as unix:
        check_restarts(unix, [program, "server.sock", LIMIT_MS, "lasting"], str(unix.folder / "server.sock"))
