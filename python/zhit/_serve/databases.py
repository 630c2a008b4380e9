"""Django support: manages connections per Hit as Django does per web request, and keeps a test's servers away from the real database."""

from __future__ import annotations

import functools
import importlib.util
import os
import sys
from collections.abc import Callable
from typing import Any

from zhit.client import _importing

Databases = dict[str, dict[str, str]]  # Keyed by database alias.

_ADDRESS = ("ENGINE", "NAME", "HOST", "PORT", "USER", "PASSWORD")
_WAYS_TO_CONNECT = ("connect", "get_connection_params")  # A connection pool calls only the second method.

_redirection: _Redirection | None = None  # Set only in servers that a test started.


def set_up_django() -> None:
    """Sets up Django if the program uses it. Models cannot be imported until this has run."""
    uses_django = os.environ.get("DJANGO_SETTINGS_MODULE") and importlib.util.find_spec("django")
    if uses_django and not importlib.import_module("django.apps").apps.ready:
        importlib.import_module("django").setup()
    redirect_settings()


def renew_connections() -> None:
    """Closes this thread's connections if they are broken or older than CONN_MAX_AGE, as Django does around each web request."""
    if "django.db" in sys.modules and (db := _configured_db()) is not None:
        db.reset_queries()
        db.close_old_connections()


def _configured_db() -> Any:
    """Returns `django.db` once it is fully imported and configured, or else None. Another thread may still be importing it."""
    db = sys.modules.get("django.db")
    return db if hasattr(db, "close_old_connections") and sys.modules["django.conf"].settings.configured else None


def of_tests() -> Databases | None:
    """Runs in the caller. Returns the databases that this process currently uses, or None unless it is running Django tests."""
    if "django.conf" not in sys.modules or not _runs_tests():
        return None
    if (db := _configured_db()) is None:
        return {} if os.environ.get("DJANGO_SETTINGS_MODULE") else None
    return {alias: {key: str(settings.get(key) or "") for key in _ADDRESS} for alias, settings in db.connections.databases.items()}


def digest() -> str | None:
    """Runs in the caller. Returns a hash that matches across processes with the same databases, or None if Django is not configured."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if settings is None or not settings.configured:
        return None
    addresses = sorted((alias, [str(database.get(key) or "") for key in _ADDRESS]) for alias, database in settings.DATABASES.items())
    with _importing:
        import hashlib
    # Skips the empty placeholder database that Django adds.
    return hashlib.sha256(ascii([entry for entry in addresses if any(entry[1][1:])]).encode()).hexdigest()


def _runs_tests() -> bool:
    """Also checks the command line, because a pool may start in `AppConfig.ready`, before the test runner has set anything up."""
    if hasattr(getattr(sys.modules.get("django.test.utils"), "_TestState", None), "saved_data") or "pytest_django.plugin" in sys.modules:
        return True
    return "django.core.management" in sys.modules and getattr(sys, "argv", [])[1:2] in (["test"], ["testserver"])


def use_only(databases: Databases) -> None:
    """Runs in the server. Makes every connection either go to the caller's test database or fail.

    This patches the connection class, because a script may not configure Django until later."""
    global _redirection
    redirection = _redirection = _Redirection(databases)
    base = importlib.import_module("django.db.backends.base.base").BaseDatabaseWrapper
    initialize = base.__init__
    backends: set[type] = set()

    def initialize_guarded(connection: Any, *args: Any, **kwargs: Any) -> None:
        if (backend := type(connection)) not in backends:  # Patch each backend, since it may never call its base class's methods.
            for name in _WAYS_TO_CONNECT:
                setattr(backend, name, redirection.guard(getattr(backend, name)))
            backends.add(backend)
        initialize(connection, *args, **kwargs)

    base.__init__ = initialize_guarded


def redirect_settings() -> None:
    """In a test's servers, updates `settings.DATABASES` as the test runner does, since some code reads it to connect directly."""
    if _redirection and (db := _configured_db()) is not None:
        for alias, settings in db.connections.databases.items():
            _redirection.apply(alias, settings)


class _Redirection:
    """Swaps a server's real databases for its caller's test databases."""

    def __init__(self, databases: Databases) -> None:
        self._databases = databases
        self._real: set[str] = set()  # The names of the real databases.
        self._written: set[str] = set()  # The names that `apply` has written into the settings.

    def guard(self, method: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(method)
        def guarded(connection: Any, *args: Any, **kwargs: Any) -> Any:
            if obstacle := self.apply(connection.alias, connection.settings_dict):
                raise RuntimeError(
                    f"cannot use the database {connection.alias!r} in a server during a test: {obstacle}, "
                    "or pass in_process=True to the Pool"
                )
            return method(connection, *args, **kwargs)

        return guarded

    def apply(self, alias: str, settings: dict[str, Any]) -> str | None:
        """Redirects one database's settings. If the server must not connect to that database, returns the reason."""
        name = str(settings.get("NAME") or "")
        if name not in self._written and name != str(settings.get("TEST", {}).get("NAME")):
            self._real.add(name)
        of_caller = self._databases.get(alias)
        is_in_memory = of_caller and (of_caller["NAME"] == ":memory:" or "mode=memory" in of_caller["NAME"])
        if not of_caller or (of_caller["NAME"] in self._real and not is_in_memory):
            return "it had no test database when the pool started; start the pool in a test that may use this database"
        self._written.add(of_caller["NAME"])
        settings["NAME"] = of_caller["NAME"]
        if is_in_memory:
            return "the test database is in the memory of the test's process; name a file in DATABASES[...]['TEST']['NAME']"
        if of_caller["ENGINE"] != settings.get("ENGINE"):
            return "the test has changed its ENGINE; choose the engine in the settings"
        # The test runner cannot drop a database with open connections, so no connection may outlive its Hit.
        options = {key: value for key, value in settings.get("OPTIONS", {}).items() if key != "pool"}
        settings.update(of_caller, CONN_MAX_AGE=0, OPTIONS=options)
        return None
