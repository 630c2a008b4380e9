# The example server, which runs when server.py is started as a script.

from __future__ import annotations

import threading

from .broadcast import ask_all_servers
from .constants import BAD_REQUEST
from .serve import serve
from .state import Failed, Reply

if __name__ == "__main__":
    sums: dict[int, int] = {}  # The sum of each Hit, by its thread.

    def begin() -> int:
        """Begins a Hit. Returns its state, which the next two functions get."""
        me = threading.get_native_id()
        sums[me] = 0
        return me

    def answer(me: int, request: bytes) -> Reply:
        """Answers a request of a Hit. Replace this with calls to your library."""
        if request == b"all":
            return ask_all_servers("count")
        try:
            sums[me] += int(request)
        except ValueError:
            raise Failed(BAD_REQUEST, "cannot add this request: it is not a whole number") from None
        return f"{sums[me]}, says thread {me}"

    def end(me: int) -> None:
        """Ends a Hit, even if its client has crashed."""
        del sums[me]

    def answer_broadcast(request: bytes) -> Reply:
        """Answers `zhit broadcast`, if the worker has the flag --broadcast-to-server."""
        return f"{len(sums)} Hits"

    serve(begin, answer, end, answer_broadcast)
