"""All comparisons, in the order of the run and of README.md."""

from .beside import BESIDE
from .bulk import BULK
from .forwarded import FORWARDED
from .lines import LINES
from .oneshot import ONESHOT
from .pipelined import PIPELINED
from .remote import REMOTE
from .roundtrip import ROUNDTRIP
from .slots import SLOTS

CASES = (ROUNDTRIP, PIPELINED, LINES, ONESHOT, BULK, BESIDE, SLOTS, FORWARDED, REMOTE)
