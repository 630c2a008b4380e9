"""The program of each server of a pool that runs by itself: `python boot.py FOLDER`. It imitates the caller, and then serves the class."""

from __future__ import annotations

import json
import os
import sys


def main(folder: str) -> None:
    with open(os.path.join(folder, "plan"), encoding="ascii") as file:
        plan = json.load(file)
    sys.path[:] = [*plan["path"], os.path.dirname(os.path.dirname(__file__))]
    from zhit import errors, host, script, sources

    sys.path[:], sys.argv[:] = plan["path"], plan["argv"]
    with open(os.path.join(folder, "name"), "a", encoding="ascii") as file:
        if not file.tell():
            print(os.environ["ZHIT_POOL"], file=file)
    recorder = sources.Recorder(os.path.join(folder, "sources"))
    recorder.follow_imports()
    failure = os.path.join(folder, "failure")
    if plan["script"]:
        recorder.add(plan["script"]["path"])
        try:
            script.load(plan["target"].partition(":")[2], **plan["script"])
        except BaseException as error:
            errors.write_failure(failure, error)
            raise
    host.serve_class(plan["target"], plan["key"], failure)


if __name__ == "__main__":
    main(sys.argv[1])
