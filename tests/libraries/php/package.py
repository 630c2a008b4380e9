"""Composer installs the package from its file into an empty project, and the page of the README works."""
# needs: php composer
# release: packages

import json
import re
from pathlib import Path

from support import LIBRARIES, Site, equal

with Site() as site:
    build = LIBRARIES / "php/package"
    first, second = (Path(site.run(build, out, env={"SOURCE_DATE_EPOCH": "1700000000"}).strip()) for out in ("packages", "again"))
    equal(first.read_bytes(), second.read_bytes())

    site.write("composer.json", json.dumps({"repositories": {"packagist.org": False}}))
    env = {"COMPOSER_HOME": str(site.folder / "home"), "COMPOSER_DISABLE_NETWORK": "1", "COMPOSER_ALLOW_SUPERUSER": "1"}
    site.run("composer", "config", "repositories.zhit", "artifact", "packages", env=env)
    site.run("composer", "require", "--no-interaction", "--no-cache", "zhit/zhit", env=env)

    site.worker("--builtin", "echo")
    socket = site.listener("--wait", "30s")
    page = re.findall(r"```php\n(.*?)```", (site.folder / "vendor/zhit/zhit/README.md").read_text(), re.DOTALL)[0]
    equal(site.run("php", site.write("page.php", "<?php\n" + page.replace("/run/zhit-pages.sock", socket))), "incr x")
