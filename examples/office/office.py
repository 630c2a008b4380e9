"""LibreOffice as a library, through LibreOfficeKit. This file runs in the sandbox."""

import atexit
import ctypes
import os
import tempfile
from collections.abc import Callable
from ctypes import c_char_p, c_int, c_void_p
from pathlib import Path
from typing import Any

PROGRAM = Path("/usr/lib/libreoffice/program")  # Fedora has /usr/lib64.

# Places in the tables of LibreOfficeKit.h. LibreOffice adds new methods only at their end.
OFFICE_LOAD = 2
DOCUMENT_DESTROY, DOCUMENT_SAVE_AS = 1, 2


class BadDocument(ValueError):
    pass


def method(thing: int, place: int, result: Any, *arguments: Any) -> Callable[..., Any]:
    """An object of LibreOfficeKit begins with a pointer to the table of its methods."""
    table = ctypes.cast(thing, ctypes.POINTER(ctypes.POINTER(c_void_p)))[0]
    function = ctypes.CFUNCTYPE(result, c_void_p, *arguments)(table[place])
    return lambda *values: function(thing, *values)


def url(path: Path) -> bytes:
    return path.as_uri().encode()


class Office:
    kit: int

    @classmethod
    def setup(cls) -> None:
        """Starts LibreOffice, once in each server."""
        os.environ["SAL_DISABLE_CUPS"] = "1"  # It would look for printers.
        # The host's extensions are in /var/spool. If root has ever run LibreOffice, it aborts unless it can read them.
        os.environ["UNO_SHARED_PACKAGES_CACHE"] = Path(tempfile.mkdtemp()).as_uri()
        merged = PROGRAM / "libmergedlo.so"
        start = ctypes.CDLL(str(merged if merged.exists() else PROGRAM / "libsofficeapp.so")).libreofficekit_hook_2
        start.restype = c_void_p
        cls.kit = start(bytes(PROGRAM), url(Path(tempfile.mkdtemp())))
        if not cls.kit:
            raise RuntimeError(f"cannot start LibreOffice in {PROGRAM}")
        atexit.register(os._exit, 0)  # LibreOffice crashes in a normal exit.

    def pdf(self, upload: bytes) -> bytes:
        with tempfile.TemporaryDirectory() as folder:
            source, target = Path(folder, "in"), Path(folder, "out")
            source.write_bytes(upload)
            document = method(self.kit, OFFICE_LOAD, c_void_p, c_char_p)(url(source))
            if not document:
                raise BadDocument("LibreOffice cannot read this file")
            is_saved = method(document, DOCUMENT_SAVE_AS, c_int, c_char_p, c_char_p, c_char_p)(url(target), b"pdf", None)
            method(document, DOCUMENT_DESTROY, None)()
            if not is_saved:
                raise BadDocument("LibreOffice cannot convert this file")
            return target.read_bytes()
