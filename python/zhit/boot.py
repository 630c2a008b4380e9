"""The program of each server of a pool that runs by itself. It gets the plan from the keeper, imitates the caller, and serves the class."""

from __future__ import annotations

import socket
import sys

from zhit import errors, host, origins, setups, sources
from zhit.peers import Peer
from zhit.session import to_base64

_BUGS = (SyntaxError, ImportError, NameError, AttributeError, TypeError)  # No lock of an older pool causes these.


def main() -> None:
    keeper = Peer(socket.socket(socket.AF_UNIX))
    keeper.socket.connect(sys.argv[2])
    while (lines := keeper.receive()) == []:
        pass
    if not lines:
        sys.exit("cannot serve: the pool has ended")
    plan, recorder = lines[0], sources.Recorder(keeper)
    sys.path[:], sys.argv[:] = plan["path"], plan["argv"]
    recorder.follow_imports()
    recorder.follow_settings()

    def report(error: BaseException) -> None:
        failure = to_base64(errors.pack_error(error, may_pickle=True)).decode()
        recorder.report({"failure": failure, "text": errors.summary(error), "is_bug": isinstance(error, _BUGS)})

    host.serve_class(
        lambda: origins.load(plan["recipe"], plan["django"], recorder.add),
        lambda: setups.load(plan["setup_args"]),
        plan["key"],
        report,
        finish_hits=True,
    )
