"""The sandbox of a copy uses the paths that its template resolved, so a link can move before the reload."""

import pytest
from preloaded import SANDBOX, Served
from support import eventually

pytestmark = pytest.mark.needs("landlock")


@pytest.fixture
def today(site):
    for day in ("monday", "tuesday"):
        site.write(f"days/{day}", day)
    today = site.folder / "today"
    today.symlink_to("days/monday")
    return today


def test_copies_keep_the_old_target_until_a_reload(site):
    old = site.write("one/prices", "one")
    site.write("two/prices", "two")
    current = site.folder / "current"
    current.symlink_to("one")
    served = Served(site, "", *SANDBOX, "--allow-read", "current", "--processes", "1", "--max-hits", "1")
    read = "open('current/prices').read()"
    assert served(read) == "one"
    current.unlink()
    current.symlink_to("two")
    for _ in range(3):
        assert served(f"{read}, open('{old}').read()") == ("one", "one")
    served.reload()
    eventually("the new release serves", lambda: served(read) == "two")
    served.stop()


def test_a_running_copy_follows_the_link_if_both_targets_are_allowed(site, today):
    served = Served(site, "", *SANDBOX, "--allow-read", "days", "--allow-read", "today", "--processes", "1")
    assert served("open('today').read()") == "monday"
    today.unlink()
    today.symlink_to("days/tuesday")
    assert served("open('today').read()") == "tuesday"
    served.stop()


def test_a_running_copy_follows_a_link_between_system_paths(site, today):
    today.unlink()
    today.symlink_to("/proc/sys/kernel/osrelease")
    served = Served(site, "", *SANDBOX, "--allow-read", "today", "--processes", "1")
    assert served("open('today').read().strip()") == today.read_text().strip()
    today.unlink()
    today.symlink_to("/proc/sys/kernel/ostype")
    assert served("open('today').read().strip()") == "Linux"
    served.stop()


def test_the_next_copy_follows_the_link_if_the_new_target_is_allowed_anyway(site, today):
    served = Served(site, "", *SANDBOX, "--allow-read", "today", "--processes", "1", "--max-hits", "1")
    assert served("open('today').read()") == "monday"
    today.unlink()
    today.symlink_to("/proc/sys/kernel/ostype")
    eventually("a copy follows the link", lambda: served("open('today').read().strip()") == "Linux")
    served.stop()
