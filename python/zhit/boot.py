"""The program of each server of a pool that runs by itself. It gets the plan from the keeper, imitates the caller, and serves the class.

A keeper that has outlived an upgrade of the package also starts it by this name."""

from __future__ import annotations

import os
import socket
import sys

from zhit._keeper.peers import Peer
from zhit._keeper.protocol import FromServer, ToServer
from zhit._load import nesting, origins, recording, setup_arguments
from zhit._serve import hosting
from zhit._serve.ending import Ending
from zhit._serve.session import to_base64
from zhit._wire import failures

_BUGS = (SyntaxError, ImportError, NameError, AttributeError, TypeError)  # No lock of an older pool causes these.


def main() -> None:
    keeper: Peer[ToServer, FromServer] = Peer(socket.socket(socket.AF_UNIX))
    keeper.socket.connect(sys.argv[2])
    while (lines := keeper.receive(takes_file=True)) == []:
        pass
    if not lines:
        sys.exit("cannot serve: the pool has ended")
    while keeper.files:
        os.dup2(stdout := keeper.files.pop(), 1)
        os.close(stdout)
    plan, recorder = lines[0], recording.Recorder(keeper)
    sys.path[:], sys.argv[:] = plan["path"], plan["argv"]
    nesting.note_server(plan["recipe"]["name"])
    ending = Ending(lambda moment: recorder.report({"teardown": moment}) if "follows_teardown" in plan else None)
    recorder.follow_imports()
    recorder.follow_settings()

    def report(error: BaseException) -> None:
        failure = to_base64(failures.pack_error(error, may_pickle=True)).decode()
        recorder.report({"failure": failure, "text": failures.summary(error), "is_bug": isinstance(error, _BUGS)})

    hosting.serve_class(
        lambda: origins.load(plan["recipe"], plan["django"], recorder.add),
        lambda: setup_arguments.load(plan["setup_args"]),
        plan["key"],
        report,
        ending,
    )
