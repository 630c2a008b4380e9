"""The messages between a keeper, its users and its servers. Each is one line of JSON, whose first key identifies its kind.

A keeper or user may keep running across a package upgrade, so keep each key that the previous release needs, and make readers
tolerate the absence of a new one. Only type checkers import this module."""

from __future__ import annotations

from typing import Literal, Optional, TypedDict, Union, final

Stamp = Optional[list[int]]  # Changes whenever the file is edited. None if the file is missing.


# How a user describes the servers it needs


class ScriptFile(TypedDict):
    """The script that the servers run."""

    path: str
    module: str | None  # The module name given to `python -m`.


class _Source(TypedDict, total=False):
    """Without `copy` or `script`, the server imports the class."""

    copy: str  # A pickle of the class, in base64.
    script: ScriptFile
    imports: list[str]  # The modules of a script that the servers must not run.


class _Preloads(TypedDict, total=False):
    preload: list[str]  # Extra modules to import, if the pool uses `preload`. The list is part of the pool's family hash.


class Recipe(_Source, _Preloads):
    """How a server finds the class."""

    name: str
    identity: str | None
    path: list[str]
    files: dict[str, str]  # Keyed by module name.


class _RareRights(TypedDict, total=False):
    """These keys are omitted unless used. The rights are part of the family hash, which must stay the same across an upgrade."""

    home: list[str]
    ignore_chmod: bool


class Rights(_RareRights):
    """The arguments of a `Sandbox`."""

    read: list[str]
    write: list[str]
    env: list[str]
    network: bool
    accepted: list[str]  # The accepted types, followed by the reply size limit.


class Allowed(TypedDict):
    """The rights as reported to a sandboxed server, so that its error hints are accurate. Paths are absolute."""

    read: list[str]
    write: list[str]
    network: bool
    ignore_chmod: bool
    user_home: str


class SandboxPlan(TypedDict):
    flags: list[str]  # Extra flags for the interpreter's and the class's files. These may differ between users of one pool.
    env: list[str]
    code: list[str]  # The files and folders that the servers can import from.
    allowed: Allowed


class _Sandboxed(TypedDict, total=False):
    sandbox: SandboxPlan


class Plan(_Sandboxed):
    recipe: Recipe
    origin: str | None  # The recipe's identity.
    django: dict[str, dict[str, str]] | None  # During Django tests, the databases by alias.
    setup_args: str  # A message in base64. Empty if it is large: see `WantsArguments`.
    flags: list[str]  # Flags for `zhit serve`.
    watch: list[str]
    is_isolated: bool
    shared_as: str | None  # The `pool` argument, unless the process is isolated.
    databases: str | None  # For a named pool, a digest of Django's databases, if known.
    argv: list[str]
    environment: dict[str, str]
    directory: str
    directory_id: list[int] | None
    path: list[str]  # `sys.path`.
    socket: str  # The name of the socket that callers open Hits on.
    program: str  # The path to the zhit executable.
    server: list[str]  # The command that starts a server.
    replay: str  # The replay command, to which a recording's path is appended.
    start_seconds: float
    grace_seconds: float
    warnings: str  # The user's ZHIT_WARNINGS.


# From a user to the keeper


@final
class Join(TypedDict):
    """Sent along with the user's stderr descriptor."""

    plan: Plan
    why: str | None  # Why the user cannot share another pool of this class.


@final
class Close(TypedDict):
    close: Literal[True]


@final
class Interrupted(TypedDict):
    """Follows `Close` if Ctrl-C terminated the user, or interrupted its wait for the pool to stop."""

    interrupted: Literal[True]


@final
class InterruptCalls(TypedDict):
    """Follows `Close` if the user caught a Ctrl-C that ended its Hit. The pool still gets the usual time for `teardown`."""

    interrupt_calls: Literal[True]


@final
class CtrlC(TypedDict):
    """Asks for SIGINT to the servers that have reported `OwnSigint`. The user stays, and waits for its jobs."""

    ctrl_c: Literal[True]


@final
class Forks(TypedDict):
    """The user has forked, so a child may hold the connections of its Hits."""

    forks: Literal[True]


@final
class Spare(TypedDict):
    """The user deleted its Pool and created another for the same class."""

    spare: Literal[True]


@final
class Terminate(TypedDict):
    """Follows `Close` to kill the servers immediately."""

    terminate: Literal[True]


@final
class Stdout(TypedDict):
    """May precede `Join`. Carries the user's stdout descriptor, which the servers write to if this user starts the pool."""

    stdout: Literal[True]


@final
class Arguments(TypedDict):
    """Answers `WantsArguments`. The text replaces the plan's `setup_args`. If it is empty, the line carries a file with the message."""

    arguments: str


FromUser = Union[Join, Arguments, Stdout, Terminate, Close, Interrupted, InterruptCalls, CtrlC, Forks, Spare]


# From the keeper to a user. If the keeper closes the connection without answering, the user retries.


class _Signals(TypedDict, total=False):
    own_sigint: bool  # Whether a server has reported `OwnSigint`.


class Serves(_Signals):
    """What a caller needs to know to use a pool."""

    address: str
    key: str  # Authorizes the use of pickle.
    pid: int  # The pid of `zhit serve`.
    cluster: str
    pool: str
    wait: float  # In seconds, as is `timeout`.
    timeout: float


@final
class Serving(TypedDict):
    serves: Serves
    ready: bool  # Whether all servers are up.


@final
class Warned(TypedDict):
    """A keeper warning that this user treats as an error. Sent once per name, and may arrive even after the last `Serving`."""

    warned: str  # The warning's name.
    text: str


@final
class WantsArguments(TypedDict):
    """Asks for large `setup_args`. Only the user that starts the pool must send them: those of the others are equal."""

    wants_arguments: Literal[True]


class _Outdated(TypedDict, total=False):
    is_outdated: bool  # Whether this pool has stopped accepting users.


@final
class Mismatch(_Outdated):
    """The user cannot share this pool's servers."""

    other: str | None  # The reason.


@final
class Blocked(TypedDict):
    """A start attempt raised this exception while an older pool was still running. The keeper will retry."""

    blocked: str


class _Noted(TypedDict, total=False):
    home: str | None  # The host's runtime directory.
    reason: str  # Shown by `zhit ping`.


@final
class StartRaised(_Noted):
    failure: str  # The exception, as a message in base64.


class _Cause(_Noted, total=False):
    is_late: Literal[True]  # The start took too long.
    has_remedy: bool  # Whether the output already suggests a fix, so that a wider sandbox would not help.


@final
class StartEnded(_Cause):
    """The start failed without an exception."""

    output: str


FailedStart = Union[StartRaised, StartEnded]
Answer = Union[Serving, Mismatch, Blocked, StartRaised, StartEnded]
ToUser = Union[Serving, Mismatch, Blocked, StartRaised, StartEnded, Warned, WantsArguments]


# Between the keeper and a server


class _Advises(TypedDict, total=False):
    allowed: Allowed  # Only in a sandbox.


class ToServer(_Advises):
    """The only message sent to a server. Outside a sandbox, it contains the whole `Plan`.

    It carries the file from `Arguments` if `setup_args` is empty, and then, outside a sandbox, the descriptor from `Stdout`."""

    recipe: Recipe
    django: dict[str, dict[str, str]] | None
    setup_args: str
    path: list[str]
    argv: list[str]
    key: str
    # Needed by: 0.18.0, which sends `Teardown` and `OwnSigint` only if these keys are present.
    follows_teardown: Literal[True]
    follows_sigint: Literal[True]


@final
class Loaded(TypedDict):
    source: str  # The path of a file.
    stamp: Stamp


@final
class Works(TypedDict):
    """Sent by a sandboxed server before it reads its first request."""

    works: Literal[True]


@final
class Unable(TypedDict):
    """The import or `setup` raised an exception."""

    failure: str  # As in `StartRaised`.
    text: str
    is_bug: bool  # True if an older pool cannot have caused the failure.


@final
class Teardown(TypedDict):
    teardown: Literal["begins", "ends"]  # Sent for each thread separately.


@final
class OwnSigint(TypedDict):
    """After `setup`, the server ignores SIGINT or has its own handler for it."""

    own_sigint: Literal[True]


FromServer = Union[Teardown, OwnSigint, Loaded, Works, Unable]
