"""A long-running PHP process keeps connecting after its certificates are renewed as in a Kubernetes secret."""

import pytest
from support import LIBRARIES

pytestmark = pytest.mark.needs("php", "openssl")

# Another process switches the link, because PHP's own file functions would clear its cache.
PAGE = """<?php
require $argv[1];
set_error_handler(fn (int $level, string $message) => exit($message));
foreach ([1, 2] as $version) {
    exec("rm -rf v?; mkdir v$version; cp own.pem ca.pem v$version; ln -sfn v$version secret");
    echo (new Zhit\\Hit($argv[2], certificate: __DIR__ . '/secret/own.pem', ca: __DIR__ . '/secret/ca.pem'))->ask("$version");
}
"""


@pytest.mark.parametrize("has_open_basedir", [False, True])
def test_a_renewed_certificate_is_used_despite_the_path_cache(site, has_open_basedir):
    site.worker("--builtin", "echo")
    address = site.tls_listener("--wait", "30s")
    page = site.write("page.php", PAGE)
    allowed = f"{LIBRARIES}:{site.folder}" if has_open_basedir else ""
    assert site.run("php", "-d", f"open_basedir={allowed}", page, LIBRARIES / "php/zhit.php", address) == "12"
