"""Django: each page gets its connections as a request does, and the servers of a test never reach the real database."""

from __future__ import annotations

import importlib.util
import os
import sys
from typing import Any

Databases = dict[str, dict[str, str]]  # By their aliases.

_ADDRESS = ("ENGINE", "NAME", "HOST", "PORT", "USER", "PASSWORD")


def set_up_django() -> None:
    """Models cannot be imported before this."""
    uses_django = os.environ.get("DJANGO_SETTINGS_MODULE") and importlib.util.find_spec("django")
    if uses_django and not importlib.import_module("django.apps").apps.ready:
        importlib.import_module("django").setup()


def renew_connections() -> None:
    """Closes this thread's connections if they are broken or older than CONN_MAX_AGE. Django does this around each request."""
    if (db := _configured_db()) is not None:
        db.reset_queries()
        db.close_old_connections()


def _configured_db() -> Any:
    """Another thread may still be importing the modules."""
    db = sys.modules.get("django.db")
    return db if hasattr(db, "close_old_connections") and sys.modules["django.conf"].settings.configured else None


def of_tests() -> Databases | None:
    """The page's side. Returns the databases that this process uses now, or None unless it runs Django's tests."""
    if "django.conf" not in sys.modules or not _runs_tests():
        return None
    if (db := _configured_db()) is None:
        return {} if os.environ.get("DJANGO_SETTINGS_MODULE") else None
    return {alias: {key: str(settings.get(key) or "") for key in _ADDRESS} for alias, settings in db.connections.databases.items()}


def _runs_tests() -> bool:
    """A pool may start in `AppConfig.ready`, before the runner has prepared anything."""
    if hasattr(getattr(sys.modules.get("django.test.utils"), "_TestState", None), "saved_data") or "pytest_django.plugin" in sys.modules:
        return True
    return "django.core.management" in sys.modules and getattr(sys, "argv", [])[1:2] in (["test"], ["testserver"])


def use_only(databases: Databases) -> None:
    """The server's side. Each connection goes to the page's test database, or fails. A script may configure Django only later."""
    wrapper = importlib.import_module("django.db.backends.base.base").BaseDatabaseWrapper
    connect = wrapper.connect
    own: dict[str, dict[str, Any]] = {}  # The settings before their change.

    def connect_to_test_database(connection: Any) -> None:
        alias = connection.alias
        if obstacle := _obstacle(own.setdefault(alias, dict(connection.settings_dict)), databases.get(alias)):
            raise RuntimeError(
                f"cannot use the database {alias!r} in a server during a test: {obstacle}, or pass in_process=True to the Pool"
            )
        connection.settings_dict.update(databases[alias], CONN_MAX_AGE=0)  # The runner cannot drop a database that has connections.
        connect(connection)

    wrapper.connect = connect_to_test_database


def _obstacle(own: dict[str, Any], of_page: dict[str, str] | None) -> str | None:
    if of_page and (of_page["NAME"] == ":memory:" or "mode=memory" in of_page["NAME"]):
        return "the test database is in the memory of the test's process; name a file in DATABASES[...]['TEST']['NAME']"
    if not of_page or (of_page["NAME"] == str(own["NAME"] or "") and own["NAME"] != own.get("TEST", {}).get("NAME")):
        return "it had no test database when the pool started; start the pool in a test that may use this database"
    if of_page["ENGINE"] != own["ENGINE"]:
        return "the test has changed its ENGINE; choose the engine in the settings"
    return None
