"""All of the package's public names, for type hints, editors and tools such as `pdoc zhit.api`.

`from zhit import *` omits `Stream`, `Into`, `Sandbox` and `result`, and so do tools that follow `zhit.__all__`. Three classes are exported
only here: `Page` and `Later` are the types that `pool.open()` and `pool.later()` return, and `ServerTraceback` is the `__cause__` of an
exception raised in a server.

`ProcessPoolExecutor` is missing from both `__all__` lists, because `import *` would replace the standard class."""

from zhit._caller.later import Later
from zhit._caller.pages import Page
from zhit._caller.placeholders import result
from zhit._caller.proxies import AsyncProxy
from zhit._caller.transfers import Into, Stream
from zhit.client import AsyncHit, Busy, Error, Failed, Hit, Lost, Timeout
from zhit.errors import Raised, ServerTraceback
from zhit.everywhere import Answers
from zhit.executor import Executor
from zhit.executor import ProcessPoolExecutor as ProcessPoolExecutor  # noqa: PLC0414
from zhit.pool import Pool
from zhit.sandbox import Sandbox
from zhit.server import ask_all_servers, cancelled, label, program, progress, retire, serve

__all__ = [
    "Answers",
    "AsyncHit",
    "AsyncProxy",
    "Busy",
    "Error",
    "Executor",
    "Failed",
    "Hit",
    "Into",
    "Later",
    "Lost",
    "Page",
    "Pool",
    "Raised",
    "Sandbox",
    "ServerTraceback",
    "Stream",
    "Timeout",
    "ask_all_servers",
    "cancelled",
    "label",
    "program",
    "progress",
    "result",
    "retire",
    "serve",
]
