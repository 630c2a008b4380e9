"""Serves a class to the pages of `zhit.Pool`:

zhit serve --listen pdf.sock --processes 4 -- python -m zhit.host pdf:Pdf"""

from __future__ import annotations

import argparse
import contextlib
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NoReturn

from zhit import classes, databases
from zhit.errors import write_failure
from zhit.server import serve
from zhit.session import ANY_KEY, Session, call_classmethod

Report = Callable[[BaseException], None]


def main(arguments: Sequence[str] | None = None) -> NoReturn:
    """Serves until SIGTERM."""
    parser = argparse.ArgumentParser(prog="python -m zhit.host", description="Serve a class. Start this command with zhit serve.")
    parser.add_argument("target", metavar="MODULE:CLASS", help="the class, such as pdf:Pdf or lib/pdf.py:Pdf")
    parser.add_argument(
        "words", nargs="*", metavar="WORD", help="arguments for the classmethod setup; write -- before a word that begins with -"
    )
    parser.add_argument("--pickle", action="store_true", help="let pages use pickle. Everyone who reaches this pool can then run code here")
    parser.add_argument("--failure", metavar="FILE", help="write the exception to this file if the import or setup fails")
    words = list(sys.argv[1:] if arguments is None else arguments)
    end = words.index("--") if "--" in words else len(words)
    options = parser.parse_intermixed_args(words[:end])
    try:
        classes.split_target(options.target)
    except ValueError as error:
        parser.error(str(error))

    def report(error: BaseException) -> None:
        if options.failure:
            with contextlib.suppress(OSError):  # The log gets the exception anyway.
                write_failure(options.failure, error)

    serve_class(lambda: import_class(options.target), lambda: options.words + words[end + 1 :], ANY_KEY if options.pickle else None, report)


def serve_class(
    load: Callable[[], type], setup_args: Callable[[], Sequence[Any]], key: str | None, report: Report, finish_hits: bool = False
) -> NoReturn:
    """`Session` gets `key`, and `serve` gets `finish_hits`. `report` gets the exception of a failed start."""
    with _reporting(report):
        cls = load()
        classes.check(cls)
        databases.renew_connections()

    def setup() -> None:
        with _reporting(report):
            classes.set_up(cls, setup_args())
            databases.renew_connections()

    def open_page() -> Session:
        databases.renew_connections()
        return Session(cls, key)

    def close_page(session: Session) -> None:
        try:
            session.close()
        finally:
            databases.renew_connections()

    def answer_broadcast(request: bytes) -> bytes:
        databases.renew_connections()
        try:
            return b"%d %b" % (os.getpid(), call_classmethod(cls, request, key))
        finally:
            databases.renew_connections()

    serve(
        open_page,
        Session.answer_pieces,
        close_page,
        answer_broadcast,
        setup=setup,
        teardown=classes.teardown_of(cls),
        stream=True,
        finish_hits=finish_hits,
    )


@contextlib.contextmanager
def _reporting(report: Report) -> Iterator[None]:
    try:
        yield
    except BaseException as error:
        report(error)
        raise


def import_class(target: str) -> type:
    target = classes.add_to_path(target)
    databases.set_up_django()
    return classes.load(target)


if __name__ == "__main__":
    main()
