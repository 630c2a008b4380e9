"""The messages between a keeper, its users and its servers. Each is a line of JSON, and its first key tells its kind.

A keeper or a user may outlive an upgrade of the package. So never rename or remove a key, and let the reader do without a new one.
Only type checkers import this module."""

from __future__ import annotations

from typing import Literal, Optional, TypedDict, Union, final

Stamp = Optional[list[int]]  # It changes with each edit of a file. None: the file is missing.


# A user describes the servers that it needs.


class ScriptLine(TypedDict):
    """The line of a script that has started the pool."""

    path: str
    module: str | None  # The name after `python -m`.
    line: int
    text: str
    is_hosted: bool


class _Source(TypedDict, total=False):
    """A server that gets neither of these imports the class."""

    copy: str  # A pickle of the class, in base64.
    script: ScriptLine


class _Preloads(TypedDict, total=False):
    preload: list[str]  # Further modules, if the pool has this argument. The family depends on it, so no older keeper gets this key.


class Recipe(_Source, _Preloads):
    """How a server finds the class."""

    name: str
    identity: str | None
    is_script: bool
    path: list[str]
    files: dict[str, str]  # By the names of modules.


class Settings(TypedDict):
    argv: list[str]
    environment: dict[str, str]


class _Named(TypedDict, total=False):
    shared_as: str | None  # The argument `pool`, unless the process is isolated.
    databases: str | None  # With that name: a digest of Django's databases, if they are known.


class _RareRights(TypedDict, total=False):
    """These are missing unless they are used, so that other pools have the same family as in 0.7.0."""

    home: list[str]
    ignore_chmod: bool


class Rights(_RareRights):
    """The arguments of a `Sandbox`."""

    read: list[str]
    write: list[str]
    env: list[str]
    network: bool
    accepted: list[str]  # Its types and its limit.


class Allowed(TypedDict):
    """A server in a sandbox gets these rights, so that its advice is true. The paths are absolute."""

    read: list[str]
    write: list[str]
    network: bool
    ignore_chmod: bool
    user_home: str


class _Advises(TypedDict, total=False):
    allowed: Allowed | None  # 0.7.0 lacks it.


class SandboxPlan(_Advises):
    flags: list[str]  # Further flags for the interpreter and the class. They may differ between the users of one pool.
    env: list[str]
    code: list[str]  # The files and folders from which the servers can import.


class _Later(TypedDict, total=False):
    sandbox: SandboxPlan  # The family depends on the sandbox, so no older keeper gets this key.
    grace_seconds: float
    replay: str  # The command that takes the path of a record.
    warnings: str  # The user's ZHIT_WARNINGS. A user without this key does not know `Warned`.


class Plan(_Later, Settings, _Named):
    recipe: Recipe
    origin: str | None  # The identity of the recipe.
    django: dict[str, dict[str, str]] | None  # In Django's tests: the databases, by their aliases.
    setup_args: str  # A message in base64.
    flags: list[str]  # Of `zhit serve`.
    watch: list[str]
    is_isolated: bool
    at_first: Settings  # As they were in `Pool()`.
    directory: str
    directory_id: list[int] | None
    path: list[str]  # `sys.path`.
    socket: str  # The name of the socket for pages.
    program: str  # The path of zhit.
    server: list[str]  # The command of a server.
    start_seconds: float


# From a user to the keeper


@final
class Join(TypedDict):
    """The user's stderr comes with it."""

    plan: Plan
    why: str | None  # Why the user cannot share another pool of this class.


@final
class Close(TypedDict):
    close: Literal[True]


@final
class Interrupted(TypedDict):
    """Follows `Close` if Ctrl-C ends the user, or its wait for the end of the pool."""

    interrupted: Literal[True]


@final
class InterruptCalls(TypedDict):
    """Follows `Close` if the user has caught a Ctrl-C that has ended its page. The pool keeps its usual time for `teardown`."""

    interrupt_calls: Literal[True]


@final
class Forks(TypedDict):
    """A child of the user may have the connections of its pages."""

    forks: Literal[True]


@final
class Spare(TypedDict):
    """The user has deleted its Pool, and made another one for the same class."""

    spare: Literal[True]


@final
class Terminate(TypedDict):
    """Follows `Close` if the servers must end at once."""

    terminate: Literal[True]


@final
class Stdout(TypedDict):
    """May precede `Join`. The user's stdout comes with it, and the servers write there if this user starts the pool."""

    stdout: Literal[True]


FromUser = Union[Join, Stdout, Terminate, Close, Interrupted, InterruptCalls, Forks, Spare]


# From the keeper to a user. If the keeper closes the connection instead, the user tries again.


class Serves(TypedDict):
    """The facts about a pool that a page needs."""

    address: str
    key: str  # It allows pickle.
    pid: int  # Of `zhit serve`.
    cluster: str
    pool: str
    wait: float  # In seconds, as is `timeout`.
    timeout: float


class _Skipped(TypedDict, total=False):
    skipped: int | None  # The first line of the script that a server has not run.


class _Warned(_Skipped, total=False):
    warning: str | None  # The user prints it.


@final
class Serving(_Warned):
    serves: Serves
    ready: bool  # Whether all servers work.


@final
class Warned(TypedDict):
    """The keeper has a warning that is an error for this user. It comes once for each name, also after the last `Serving`."""

    warned: str  # The name.
    text: str


class _Outdated(TypedDict, total=False):
    is_outdated: bool  # Whether this pool takes no more users.


@final
class Mismatch(_Outdated):
    """The user needs other servers."""

    other: str | None  # Why.


@final
class Blocked(TypedDict):
    """An attempt has raised this while a predecessor lives. The start goes on."""

    blocked: str


class _Noted(_Skipped, total=False):
    home: str | None  # The runtime directory of the host. The program of 0.5.0 does not name it.
    reason: str  # For `zhit ping`.


@final
class StartRaised(_Noted):
    failure: str  # The exception, as a message in base64.


class _Late(_Noted, total=False):
    is_late: Literal[True]  # The start took too long.


@final
class StartEnded(_Late):
    """The start has failed without an exception."""

    output: str


FailedStart = Union[StartRaised, StartEnded]
Answer = Union[Serving, Mismatch, Blocked, StartRaised, StartEnded]
ToUser = Union[Serving, Mismatch, Blocked, StartRaised, StartEnded, Warned]


# Between the keeper and a server


class _Follows(TypedDict, total=False):
    follows_teardown: Literal[True]  # Whether the keeper knows `Teardown`.


class ToServer(_Follows, _Advises):
    """The only message that a server gets. Outside of a sandbox, it has the whole `Plan`, and the descriptor of `Stdout` comes with it."""

    recipe: Recipe
    django: dict[str, dict[str, str]] | None
    setup_args: str
    path: list[str]
    argv: list[str]
    key: str


@final
class Loaded(_Skipped):
    source: str  # The path of a file.
    stamp: Stamp


@final
class Skips(TypedDict):
    """A server in a sandbox sends this instead of `Loaded`."""

    skips: int  # A line of the script.


@final
class Works(TypedDict):
    """A server in a sandbox sends this before it reads its first request."""

    works: Literal[True]


@final
class Read(TypedDict):
    read: str  # A variable, or a name from sharing.py for other settings.


@final
class Unable(TypedDict):
    """The import or `setup` has raised an exception."""

    failure: str  # As in `StartRaised`.
    text: str
    is_bug: bool  # Whether a predecessor cannot be the cause.


@final
class Teardown(TypedDict):
    teardown: Literal["begins", "ends"]  # On one thread.


FromServer = Union[Teardown, Loaded, Skips, Works, Read, Unable]
