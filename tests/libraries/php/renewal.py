"""A long-running PHP process keeps connecting after its certificates are renewed as in a Kubernetes secret."""
# needs: php openssl

from support import LIBRARIES, Site, equal

# Another process switches the link, because PHP's own file functions would clear its cache.
PAGE = """<?php
require $argv[1];
set_error_handler(fn (int $level, string $message) => exit($message));
foreach ([1, 2] as $version) {
    exec("rm -rf v?; mkdir v$version; cp own.pem ca.pem v$version; ln -sfn v$version secret");
    echo (new Zhit\\Hit($argv[2], '', __DIR__ . '/secret/own.pem', __DIR__ . '/secret/ca.pem'))->ask("$version");
}
"""

with Site() as site:
    site.worker("--builtin", "echo")
    address = site.tls_listener("--wait", "30s")
    page = site.write("page.php", PAGE)
    for allowed in ("", f"{LIBRARIES}:{site.folder}"):
        equal(site.run("php", "-d", f"open_basedir={allowed}", page, LIBRARIES / "php/zhit.php", address), "12")
