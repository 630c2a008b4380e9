"""A server, a handler and a command for broadcasts try what a sandbox must refuse. Without the sandbox, each attempt succeeds."""
# needs: cc landlock
# again with setpriv root: the sandbox of another user

import os
import shutil
import socket
import sys

import fixtures
from support import Site, equal, zhit

HERE = fixtures.TESTS / "sandbox"
SANDBOX = ["--sandbox", "--allow-read", "read", "--allow-write", "write", "--allow-env", "ALLOWED"]
NOBODY = 65534
user = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"] if sys.argv[1:] else []


def results(text):
    return {name: int(error) == 0 for name, error in (line.split()[-2:] for line in text.splitlines() if line[-1:].isdigit())}


def table(name, flags, env=None):
    """Returns the probes that succeed in each way to start."""
    variables = {"SECRET": "1", "ALLOWED": "1", "ZHIT_HIT": "", "TMPDIR": str(site.folder / "tmp"), "HOME": str(site.folder), **(env or {})}
    broadcast = ["--on-broadcast", f"exec {site.folder}/read/probes"]
    pools = {"server": ["--server", "--framing", "raw", "--", "./probes"], "handler": [*broadcast, "--", "./probes"]}
    found = {}
    for way, words in pools.items():
        site.start(*user, "./zhit", "worker", "--pool", f"{name}-{way}", *flags, *words, log=name, env=variables)
        found[way] = site.run(*user, "./zhit", "client", "--pool", f"{name}-{way}", "--wait", "60s", request)
    found["broadcast"] = site.run(*user, "./zhit", "broadcast", "--pool", f"{name}-handler", request)
    return {way: results(text) for way, text in found.items()}


def check(name, found, also=()):
    for way, probes in found.items():
        equal(set(probes), set(plain[way]))
        equal({probe for probe, succeeds in probes.items() if succeeds}, {probe for probe in probes if probe[0] == "+"} | set(also))
        print(f"{name}, {way}: {sum(plain[way].values()) - sum(probes.values())} probes succeed only without the sandbox")


with Site() as site, socket.create_server(("127.0.0.1", 0)) as port:
    for name in "secret", "read/file", "write/file", "tmp/file", ".fonts/file":
        site.write(name, "")
    for name in "probes", "read/probes":
        shutil.copy(fixtures.c(HERE / "probes.c"), site.folder / name)
    shutil.copy(fixtures.c(HERE / "old_kernel.c", "-shared", "-fPIC", "-ldl"), site.folder / "old.so")
    shutil.copy(zhit(), site.folder / "zhit") if user else (site.folder / "zhit").symlink_to(zhit())
    stream, datagrams = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    stream.bind(str(site.folder / "write/stream"))
    stream.listen()
    datagrams.bind(str(site.folder / "write/datagrams"))
    if user:
        for path in site.folder, *site.folder.rglob("*"):
            os.chown(path, NOBODY, NOBODY, follow_symlinks=False)
        site.folder.parent.chmod(site.folder.parent.stat().st_mode | 0o011)
    request = f"{site.folder} {site.start(*user, 'sleep', '1000').pid} {port.getsockname()[1]}\n"

    plain = table("plain", [])
    for probes in plain.values():
        assert len(probes) > 40, probes
        equal([probe for probe, succeeds in probes.items() if not succeeds and probe[0] != "?"], [])
    print("refused anyway:", [probe for probe, succeeds in plain["server"].items() if not succeeds])
    found = table("closed", SANDBOX)
    signals = ["signal"] if "can send signals" in site.log("closed") else []
    check("closed", found, signals)
    check("network", table("network", [*SANDBOX, "--allow-network"]), ["tcp", "udp", *signals])
    # If a call such as chmod ran, it would change the ctime of its file.
    watched = [site.folder / "secret", site.folder / "read/file"]
    before = [path.stat().st_ctime_ns for path in watched]
    found = table("lenient", [*SANDBOX, "--ignore-chmod", "--allow-home", ".fonts"])
    check("lenient", found, ["chmod", "fchmod", "chown", "times", "read-in-home", *signals])
    equal([path.stat().st_ctime_ns for path in watched], before)
    check("oldest", table("oldest", SANDBOX, {"LD_PRELOAD": str(site.folder / "old.so"), "LANDLOCK": "1"}), ["signal"])
    assert "a sandbox can send signals to all processes of its user" in site.log("oldest")

    without = {"LD_PRELOAD": str(site.folder / "old.so"), "LANDLOCK": "-1", "TMPDIR": str(site.folder / "tmp")}
    for words in ["worker", "--sandbox", "--", "cat"], ["client", "--local", "--sandbox", "--handler", "cat", "x"]:
        equal(site.run(*user, "./zhit", *words, env=without, code=2), "")
    equal(site.log("run").count("cannot use a sandbox: this system has no Landlock"), 2)
