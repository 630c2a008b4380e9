"""The application for uvicorn. See ../test_web_servers.py for its routes."""

import asyncio
import logging
import sys
import threading

import uvicorn
import zhit
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

KEEP_ALIVE_SECONDS = 600  # Only the test decides when a visitor leaves.


class Download:
    def __init__(self, request: Request, send: Send) -> None:
        self.has_begun = False
        self._request = request
        self._send = send

    async def write(self, piece: bytes) -> None:
        if await self._request.is_disconnected():  # uvicorn would silently discard the piece.
            raise ClientDisconnect
        if not self.has_begun:
            self.has_begun = True
            await self._send({"type": "http.response.start", "status": 200})
        await self._send({"type": "http.response.body", "body": bytes(piece), "more_body": True})


def status_of(error: Exception) -> int:
    statuses = {ValueError: 422, zhit.Busy: 503, zhit.Timeout: 504, zhit.Lost: 502, ClientDisconnect: 400}
    return next((status for kind, status in statuses.items() if isinstance(error, kind)), 500)


def count_running() -> int:
    """Leaves out the main thread, uvicorn's main task and the current request."""
    return threading.active_count() - 1 + len(asyncio.all_tasks()) - 2


async def application(scope: Scope, receive: Receive, send: Send) -> None:
    request = Request(scope, receive)
    method, headers = scope["path"][1:], request.headers
    if method == "running":
        await Response(str(count_running()))(scope, receive, send)
        return
    pool = zhit.Pool(address=headers["Address"]).options(label=headers["Label"], wait=headers["Wait"], timeout=headers["Timeout"])
    upload, download = request.stream(), Download(request, send)
    try:
        if request.method == "POST":
            result = await pool.call_async(method, zhit.Stream(upload))
            await Response(result)(scope, receive, send)
        else:
            await pool.call_async(method, zhit.Into(download))
            await send({"type": "http.response.body"})
    except (ValueError, zhit.Error, ClientDisconnect) as error:
        if not download.has_begun:
            await Response(status_code=status_of(error))(scope, receive, send)
    assert not upload.ag_running, "the client is still reading the body of a request that has ended"


# Returning early is how an ASGI application cuts the connection.
logging.getLogger("uvicorn.error").addFilter(lambda record: "without completing response" not in record.getMessage())
uvicorn.run(application, host="127.0.0.1", port=int(sys.argv[1]), lifespan="off", log_config=None, timeout_keep_alive=KEEP_ALIVE_SECONDS)
