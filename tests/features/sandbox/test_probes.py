"""A server, a handler and a broadcast command try what a sandbox must refuse. Without the sandbox, each attempt succeeds."""

import os
import shutil
import socket
from pathlib import Path

import fixtures
import pytest
from plugin import reported_site
from support import zhit

pytestmark = pytest.mark.needs("cc", "landlock")

HERE = Path(__file__).parent
SANDBOX = ["--sandbox", "--allow-read", "read", "--allow-write", "write", "--allow-env", "ALLOWED"]
NOBODY = 65534
AS_NOBODY = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]


def results(text):
    return {name: int(error) == 0 for name, error in (line.split()[-2:] for line in text.splitlines() if line[-1:].isdigit())}


class Prober:
    """Prepares the files, sockets and process that probes.c tries to reach. All of them belong to this test."""

    def __init__(self, site, user, port):
        self.site, self.user = site, user
        for name in "secret", "read/file", "write/file", "tmp/file", ".fonts/file":
            site.write(name, "")
        for name in "probes", "read/probes":
            shutil.copy(fixtures.c(HERE / "probes.c"), site.folder / name)
        shutil.copy(fixtures.c(HERE / "old_kernel.c", "-shared", "-fPIC", "-ldl"), site.folder / "old.so")
        if user:  # Another user may be unable to reach the checkout.
            shutil.copy(zhit(), site.folder / "zhit")
            for path in site.folder, *site.folder.rglob("*"):
                os.chown(path, NOBODY, NOBODY, follow_symlinks=False)
            site.folder.parent.chmod(site.folder.parent.stat().st_mode | 0o011)
        else:
            (site.folder / "zhit").symlink_to(zhit())
        self.request = f"{site.folder} {site.start(*user, 'sleep', '1000').pid} {port}\n"
        self.plain = self.table("plain", [])

    def table(self, name, flags, env=None):
        """Returns whether each probe succeeds, for each way to start it."""
        site, user, request = self.site, self.user, self.request
        variables = {
            "SECRET": "1",
            "ALLOWED": "1",
            "ZHIT_HIT": "",
            "TMPDIR": str(site.folder / "tmp"),
            "HOME": str(site.folder),
            **(env or {}),
        }
        broadcast = ["--on-broadcast", f"exec {site.folder}/read/probes"]
        pools = {"server": ["--server", "--framing", "raw", "--", "./probes"], "handler": [*broadcast, "--", "./probes"]}
        found = {}
        for way, words in pools.items():
            site.start(*user, "./zhit", "worker", "--pool", f"{name}-{way}", *flags, *words, log=name, env=variables)
            found[way] = site.run(*user, "./zhit", "client", "--pool", f"{name}-{way}", "--wait", "60s", request)
        found["broadcast"] = site.run(*user, "./zhit", "broadcast", "--pool", f"{name}-handler", request)
        return {way: results(text) for way, text in found.items()}

    def check(self, found, also):
        """Only the probes that are marked with a plus may succeed, and those in `also`."""
        for way, probes in found.items():
            assert set(probes) == set(self.plain[way])
            assert {probe for probe, succeeds in probes.items() if succeeds} == {probe for probe in probes if probe[0] == "+"} | set(also)

    def unavoidable(self, name):
        """An old kernel cannot restrict signals, and the worker then says so."""
        return ["signal"] if "can send signals" in self.site.log(name) else []


@pytest.fixture(
    scope="module", params=[[], pytest.param(AS_NOBODY, marks=pytest.mark.needs("setpriv", "root"))], ids=["own-user", "nobody"]
)
def prober(request):
    stream, datagrams = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    with reported_site() as site, stream, datagrams, socket.create_server(("127.0.0.1", 0)) as port:
        (site.folder / "write").mkdir()
        stream.bind(str(site.folder / "write/stream"))
        stream.listen()
        datagrams.bind(str(site.folder / "write/datagrams"))
        yield Prober(site, request.param, port.getsockname()[1])


def test_every_probe_succeeds_without_a_sandbox(prober):
    for probes in prober.plain.values():
        assert len(probes) > 40, probes
        assert [probe for probe, succeeds in probes.items() if not succeeds and probe[0] != "?"] == []


def test_a_sandbox_refuses_everything_that_it_does_not_allow(prober):
    prober.check(prober.table("closed", SANDBOX), prober.unavoidable("closed"))


def test_allow_network_adds_only_tcp_and_udp(prober):
    prober.check(prober.table("network", [*SANDBOX, "--allow-network"]), ["tcp", "udp", *prober.unavoidable("network")])


def test_ignore_chmod_pretends_success_and_allow_home_adds_only_its_folder(prober):
    # If a call such as chmod ran, it would change the ctime of its file.
    watched = [prober.site.folder / "secret", prober.site.folder / "read/file"]
    before = [path.stat().st_ctime_ns for path in watched]
    found = prober.table("lenient", [*SANDBOX, "--ignore-chmod", "--allow-home", ".fonts"])
    prober.check(found, ["chmod", "fchmod", "chown", "times", "read-in-home", *prober.unavoidable("lenient")])
    assert [path.stat().st_ctime_ns for path in watched] == before


def test_the_oldest_landlock_allows_only_signals_and_causes_a_warning(prober):
    prober.check(prober.table("oldest", SANDBOX, {"LD_PRELOAD": str(prober.site.folder / "old.so"), "LANDLOCK": "1"}), ["signal"])
    assert "a sandbox can send signals to all processes of its user" in prober.site.log("oldest")


def test_a_sandbox_is_refused_without_landlock(prober):
    site, user = prober.site, prober.user
    without = {"LD_PRELOAD": str(site.folder / "old.so"), "LANDLOCK": "-1", "TMPDIR": str(site.folder / "tmp")}
    for words in ["worker", "--sandbox", "--", "cat"], ["client", "--local", "--sandbox", "--handler", "cat", "x"]:
        assert site.run(*user, "./zhit", *words, env=without, code=2) == ""
    assert site.log("run").count("cannot use a sandbox: this system has no Landlock") == 2
