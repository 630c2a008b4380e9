"""Makes the class's spans children of the call's span, if the server has imported OpenTelemetry."""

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
    """Returns the `opentelemetry.context` module, or None if OpenTelemetry is not loaded."""
    return sys.modules["opentelemetry.context"] if hasattr(sys.modules.get("opentelemetry.trace"), "get_tracer") else None


@contextlib.contextmanager
def child_of(parent: object, state: object) -> Iterator[None]:
    """Continues the trace given by the W3C Trace Context headers `traceparent` and `tracestate`. Invalid values are ignored."""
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
    """Clears the current span, in case the class left one active. Call this between Hits."""
    if "opentelemetry.trace" in sys.modules and (contexts := _contexts()):
        trace = sys.modules["opentelemetry.trace"]
        if trace.get_current_span() is not trace.INVALID_SPAN:
            contexts.attach(trace.set_span_in_context(trace.INVALID_SPAN))
