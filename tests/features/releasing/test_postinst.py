"""The Debian package restarts the services after an upgrade, unless the new version would refuse one of them."""

import pytest
from support import ROOT

pytestmark = pytest.mark.needs("root", "containers")

# Runs the script with its own /etc, /run and /var/lib.
MACHINE = """
set -e
for folder in /etc /run /var/lib; do mount -t tmpfs none $folder; done
mkdir -p /etc/zhit /run/systemd/system /var/lib/zhit
cp layout.yaml /etc/zhit
PATH=$PWD/fakes:$PATH exec sh "$1" configure
"""

FAKES = {
    "adduser": "",
    "systemctl": 'case "$*" in *zhit-serve@*) echo "zhit-serve@pages.service loaded active running";; esac',
    "deb-systemd-invoke": 'echo "$*"',
}


def upgrade(site, pool):
    site.write("layout.yaml", f"cluster: default\npools:\n  pages: {{handler: [cat], {pool}}}\n")
    for name, script in FAKES.items():
        site.write(f"fakes/{name}", f"#!/bin/sh\n{script}\n").chmod(0o755)
    return site.run("unshare", "--mount", "sh", "-c", MACHINE, "sh", ROOT / "packaging/debian/postinst")


def test_an_upgrade_restarts_the_services(site):
    assert upgrade(site, "slots: 2") == "restart zhit-serve@pages.service\n"


@pytest.mark.parametrize(
    ("pool", "cause"), [("listen: '127.0.0.1:7000'", "without TLS"), ("sandbox: true, allow_read: [/run]", "runtime directory (/run/zhit/")]
)
def test_an_upgrade_restarts_nothing_if_a_pool_would_be_refused(site, pool, cause):
    assert upgrade(site, pool) == ""
    assert cause in site.log("run")
    assert "no service was restarted" in site.log("run")
