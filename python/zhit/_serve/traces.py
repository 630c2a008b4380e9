"""Makes the spans of a class children of their call, if the server has imported OpenTelemetry."""

from __future__ import annotations

import contextlib
import functools
import importlib
import sys
from collections.abc import Iterator
from typing import Any


@functools.cache
def _propagator() -> Any:
    return importlib.import_module("opentelemetry.trace.propagation.tracecontext").TraceContextTextMapPropagator()


def _contexts() -> Any:
    """Returns the module `opentelemetry.context`, or None."""
    return sys.modules["opentelemetry.context"] if hasattr(sys.modules.get("opentelemetry.trace"), "get_tracer") else None


@contextlib.contextmanager
def child_of(parent: object, state: object) -> Iterator[None]:
    """The arguments are the headers `traceparent` and `tracestate` of W3C Trace Context. Invalid ones are ignored."""
    if not (contexts := _contexts()):
        yield
        return
    headers = {name: text for name, text in (("traceparent", parent), ("tracestate", state)) if type(text) is str}
    token = contexts.attach(_propagator().extract(headers, contexts.get_current()))
    try:
        yield
    finally:
        contexts.detach(token)


def forget() -> None:
    """Call this between pages. A class may have left a span as the current one."""
    if contexts := _contexts():
        trace = sys.modules["opentelemetry.trace"]
        if trace.get_current_span() is not trace.INVALID_SPAN:
            contexts.attach(trace.set_span_in_context(trace.INVALID_SPAN))
