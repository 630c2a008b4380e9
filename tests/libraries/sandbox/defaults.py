"""A sandbox reads the settings of the system's converters, and with the network those of the resolver, but none of their neighbours."""
# needs: landlock containers

from support import Site, equal

SETTINGS = ["/etc/libreoffice/a", "/etc/texmf/a", "/etc/magic"]
RESOLVER = "/run/systemd/resolve/stub-resolv.conf"
FILES = [*SETTINGS, RESOLVER, "/etc/secret", "/run/systemd/secret"]
# These files exist only in a private view of the file system.
PREPARE = f"""
    set -e; mount -t tmpfs none /etc; mount -t tmpfs none /run
    for file in {" ".join(FILES)}; do mkdir -p "${{file%/*}}"; echo "$file" > "$file"; done
    exec "$@"
"""

with Site() as site:
    inside = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", PREPARE, "sh"]
    client = ["zhit", "client", "--local", "--sandbox", "--handler", f"cat {' '.join(FILES)}; true", "x"]
    equal(site.run(*inside, *client).split(), SETTINGS)
    equal(site.run(*inside, *client, "--allow-network").split(), [*SETTINGS, RESOLVER])
