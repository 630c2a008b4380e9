"""The system files that every sandbox may read."""

import pytest

pytestmark = pytest.mark.needs("landlock", "containers")

SETTINGS = ["/etc/libreoffice/a", "/etc/texmf/a", "/etc/magic"]
RESOLVER = "/run/systemd/resolve/stub-resolv.conf"
FILES = [*SETTINGS, RESOLVER, "/etc/secret", "/run/systemd/secret"]
# These files exist only in a private view of the file system.
PREPARE = f"""
    set -e; mount -t tmpfs none /etc; mount -t tmpfs none /run
    for file in {" ".join(FILES)}; do mkdir -p "${{file%/*}}"; echo "$file" > "$file"; done
    exec "$@"
"""
INSIDE = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", PREPARE, "sh"]
CLIENT = ["zhit", "client", "--local", "--sandbox", "--handler", f"cat {' '.join(FILES)}; true", "x"]


def test_a_sandbox_reads_the_settings_of_converters_but_not_their_neighbours(site):
    assert site.run(*INSIDE, *CLIENT).split() == SETTINGS


def test_a_sandbox_with_the_network_also_reads_the_resolvers_settings(site):
    assert site.run(*INSIDE, *CLIENT, "--allow-network").split() == [*SETTINGS, RESOLVER]
