"""`Sandbox` defines what the servers of a `Pool` or an `Executor` may access, and what callers accept from them."""

from __future__ import annotations

import enum
import os
import re
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, Union

from zhit._wire import classes, values
from zhit.client import _importing

if TYPE_CHECKING:
    from zhit._keeper.protocol import Rights
    from zhit._wire.guards import Guard

REPLY_BYTES = 256 << 20  # The default for `max_reply`.

Path = Union[str, "os.PathLike[str]"]

_UNITS = {"": 1, "b": 1, "kb": 10**3, "mb": 10**6, "gb": 10**9, "kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30}


class Sandbox:
    """Denies servers access to your application's files, environment variables and network. Callers never unpickle their replies:

        pdfs = zhit.Pool(Pdf, sandbox=zhit.Sandbox(read=["fonts"], types=[pdfium.PdfiumError]))

    Servers can read the system's programs and libraries, Python and its installed packages, and the file that defines the class. They can
    write to a private directory, which is also their working directory. `sandbox=True` allows only that; these arguments allow more:

    - `read` and `write` list extra files and directories. Put your application's other modules in `read`.
    - `home` lists paths in your home directory, such as "~/.fonts", which the servers can then read under their own `HOME`.
    - `env` lists the names of environment variables to pass to the servers.
    - `network=True` allows IPv4 and IPv6.
    - `ignore_chmod=True` makes `chmod`, `chown` and `utime` report success but do nothing. `shutil.copy` and unzip need this.
    - `types` lists the dataclasses, named tuples, enums and exceptions that callers accept, besides Python's and zhit's own.
    - `max_reply` is the maximum size of a reply (256 MiB by default)."""

    # Instances set these attributes only if the argument was given. Stored pickles may lack them too.
    _home: Sequence[str] = ()
    _ignore_chmod = False

    def __init__(
        self,
        *,
        read: Iterable[Path] | Path = (),
        write: Iterable[Path] | Path = (),
        home: Iterable[Path] | Path = (),
        env: Iterable[str] = (),
        network: bool = False,
        ignore_chmod: bool = False,
        types: Iterable[type] = (),
        max_reply: int | str = REPLY_BYTES,
    ) -> None:
        if type(network) is not bool:
            raise TypeError(f"cannot use network={network!r:.100}: write True or False; a sandbox cannot tell hosts apart")
        if type(ignore_chmod) is not bool:
            raise TypeError(f"cannot use ignore_chmod={ignore_chmod!r:.100}: write True or False")
        self._read, self._write, self._env = _paths("read", read), _paths("write", write), _names(env)
        self._network, self._types, self._max_reply = network, _types(types), _size(max_reply)
        if paths := _paths("home", home):
            self._home = paths
        if ignore_chmod:
            self._ignore_chmod = True

    def __repr__(self) -> str:
        return f"zhit.Sandbox({', '.join(f'{name[1:]}={value!r}' for name, value in vars(self).items())})"

    def _rights(self) -> Rights:
        accepted = [*sorted(map(classes.name_of, self._types)), str(self._max_reply)]
        rights: Rights = {"read": self._read, "write": self._write, "env": self._env, "network": self._network, "accepted": accepted}
        if self._home:
            rights["home"] = list(self._home)
        if self._ignore_chmod:
            rights["ignore_chmod"] = True
        return rights

    def _guard(self, *more_types: type) -> Guard:
        with _importing:
            from zhit._wire.guards import Guard
        return Guard([*self._types, *more_types], self._max_reply)


def checked(sandbox: object) -> Sandbox | None:
    if sandbox is None or type(sandbox) is bool:
        return Sandbox() if sandbox else None
    if not isinstance(sandbox, Sandbox):
        raise TypeError(f"cannot use sandbox={sandbox!r:.100}: write True, or zhit.Sandbox(read=[...])")
    return sandbox


def _items(given: Any) -> list[Any]:
    return [given] if isinstance(given, (str, type, dict)) or not isinstance(given, Iterable) else list(given)


def _paths(name: str, given: object) -> list[str]:
    """Servers run this too, in another directory, so checking that the paths exist is left to the `zhit` executable."""
    paths = _items(given)
    if not all(isinstance(path, (str, os.PathLike)) and path for path in paths):
        raise TypeError(f"cannot use {name}={given!r:.100}: write a list of paths")
    return sorted({os.path.expanduser(os.fsdecode(path)) for path in paths})


def _names(given: object) -> list[str]:
    names = _items(given)
    if not all(isinstance(name, str) and re.fullmatch(r"[^=\0]+", name) for name in names):
        raise TypeError("cannot use env: write a list of names without values, such as ['TESSDATA_PREFIX'], and set them in os.environ")
    return sorted(set(names))


def _types(given: object) -> list[type]:
    for kind in (kinds := _items(given)):
        if not (
            isinstance(kind, type)
            and (issubclass(kind, (Exception, enum.Enum)) or values.is_dataclass(kind) or values.is_named_tuple(kind))
        ):
            raise TypeError(
                f"cannot use {kind!r:.100} in types: it is not the class of a dataclass, a named tuple, an enum or an exception; "
                "return its data instead, or keep it in the server with `handles`"
            )
    return kinds


def _size(given: object) -> int:
    parts = re.fullmatch(r"(\d+\.?\d*) ?([a-z]*)", str(given).lower()) if type(given) in (int, str) else None
    if not parts or parts[2] not in _UNITS or not 1 <= (size := int(float(parts[1]) * _UNITS[parts[2]])) <= values.MESSAGE_BYTES:
        raise ValueError(f"cannot use max_reply={given!r:.100}: write a number of bytes, or text like '500MiB', up to 2 GiB")
    return size
