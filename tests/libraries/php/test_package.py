"""The Composer package."""

import json
from pathlib import Path

import pytest
from support import LIBRARIES, equal_bytes

pytestmark = [pytest.mark.release, pytest.mark.needs("php", "composer")]

PAGE = """<?php
require 'vendor/autoload.php';

echo (new Zhit\\Hit($argv[1]))->ask('incr x');
"""


def build(site, folder):
    return Path(site.run(LIBRARIES / "php/package", folder, env={"SOURCE_DATE_EPOCH": "1700000000"}).strip())


def test_the_build_is_reproducible(site):
    equal_bytes(build(site, "packages").read_bytes(), build(site, "again").read_bytes())


def test_the_package_works_in_an_empty_project(site):
    build(site, "packages")
    site.write("composer.json", json.dumps({"repositories": {"packagist.org": False}}))
    env = {"COMPOSER_HOME": str(site.folder / "home"), "COMPOSER_DISABLE_NETWORK": "1", "COMPOSER_ALLOW_SUPERUSER": "1"}
    site.run("composer", "config", "repositories.zhit", "artifact", "packages", env=env)
    site.run("composer", "require", "--no-interaction", "--no-cache", "zhit/zhit", env=env)

    site.worker("--builtin", "echo")
    socket = site.listener("--wait", "30s")
    assert site.run("php", site.write("page.php", PAGE), socket) == "incr x"
    assert (site.folder / "vendor/zhit/zhit/README.md").is_file()
