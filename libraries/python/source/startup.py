# The steps that run when the server library is imported.

from __future__ import annotations

import os

from .context import _find_memory
from .crashes import _crashes
from .listener import _is_listen_pid
from .logs import _prepare_log
from .process import _after_fork, _after_fork_in_child, _before_fork

if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_after_fork_in_child)

if "ZHIT_SERVER_SOCKET" in os.environ or ("ZHIT_POOL" in os.environ and _is_listen_pid()):
    _prepare_log()  # This cannot wait for `serve`, because a library may print or crash while it loads.
    _crashes.log()
    _crashes.hold(_find_memory())
