"""The command line reports each outcome, a page can choose options as text, and basics.php passes."""
# needs: php php-pcntl cc

from pathlib import Path

from common import command_reports_each_outcome, passes_with_mock, stop
from support import LIBRARIES, Site

CLIENT = LIBRARIES / "php/zhit.php"
PAGE = "require $argv[1]; try { (new Hit($argv[2], 'timeout=100ms'))->ask('c'); } catch (Failed $why) { echo $why->getMessage(); }"

with Site() as site:
    passes_with_mock(site, "php", Path(__file__).resolve().with_suffix(".php"))
    address = command_reports_each_outcome(site, "php", CLIENT)
    assert "the deadline of 100ms passed" in site.run("php", "-r", PAGE, CLIENT, address)
    stop(site)
