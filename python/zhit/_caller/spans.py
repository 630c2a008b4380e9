"""Creates a Hit's spans if the application has imported OpenTelemetry. This module never imports it."""

from __future__ import annotations

import sys
import time
from typing import Any

from zhit._wire import failures
from zhit._wire.keys import Request
from zhit.client import Busy

_tracer: tuple[Any, Any] = (None, None)  # The application's provider, and the tracer that zhit obtained from it.


def tracer() -> Any:
    """Returns zhit's tracer, or None if the application has not set a provider."""
    global _tracer
    api: Any = sys.modules.get("opentelemetry.trace")
    if api is None or not hasattr(api, "use_span"):  # Another thread may still be importing it.
        return None
    provider, known = api.get_tracer_provider(), _tracer
    if provider is not known[0]:
        is_off = isinstance(provider, (api.ProxyTracerProvider, api.NoOpTracerProvider))
        known = _tracer = (provider, None if is_off else provider.get_tracer("zhit"))
    return known[1]


class Spans:
    """One Hit's spans. The Hit's span is never made current, because a framework may enter and exit the block in different contexts."""

    def __init__(self, tracer: Any, name: str, label: str | None, since: int | None) -> None:
        """For a job, `since` is the time it was queued, in nanoseconds."""
        self._api: Any = sys.modules["opentelemetry.trace"]
        self._tracer, self._outer, since = tracer, self._api.get_current_span(), since or time.time_ns()
        attributes = {"zhit.class": name, "zhit.label": str(label)} if label else {"zhit.class": name}
        self._hit_span = tracer.start_span("zhit.page", attributes=attributes, start_time=since)
        self.function: str | None = None  # The function name, for an executor's job.
        self._inside = self._api.set_span_in_context(self._hit_span)
        self._wait = tracer.start_span("zhit.wait", self._inside, start_time=since)

    def trace_id(self) -> str | None:
        context = self._hit_span.get_span_context()
        return f"{context.trace_id:032x}" if context.is_valid else None

    def begin_call(self, message: Request) -> Any:
        """Starts a call's span and adds it to the request. The parent is the Hit's span, unless the block started a span of its own."""
        current = self._api.get_current_span()
        parent = None if current is not self._outer and current.get_span_context().is_valid else self._inside
        name = message.get("method") or f"{message['do']} {message.get('name', '')}".rstrip()
        span = self._tracer.start_span(f"zhit.call {name}", parent, self._api.SpanKind.CLIENT)
        if "last" in message:
            for each in span, self._hit_span:
                each.set_attribute("zhit.function", self.function or name)
        if (context := span.get_span_context()).is_valid:
            message["traceparent"] = f"00-{context.trace_id:032x}-{context.span_id:016x}-{context.trace_flags:02x}"
            if context.trace_state:
                message["tracestate"] = context.trace_state.to_header()
        return span

    def end_call(self, span: Any, sent_at: int, waited: float | None, error: BaseException | None) -> None:
        """Ends a call's span. The first call includes the wait for a slot, which the listener reports as `waited` seconds."""
        self._end_wait(None if isinstance(error, Busy) else min(sent_at + int((waited or 0) * 1e9), time.time_ns()), error)
        if isinstance(error, Exception):
            span.record_exception(error)
        self._end(span, error)

    def end(self, error: BaseException | None) -> None:
        self._end_wait(None, error)
        self._end(self._hit_span, error)

    def _end_wait(self, at: int | None, error: BaseException | None) -> None:
        wait, self._wait = self._wait, None
        if wait is not None:
            self._end(wait, None if at else error, at)

    def _end(self, span: Any, error: BaseException | None, at: int | None = None) -> None:
        if isinstance(error, Exception):
            span.set_attribute("error.type", type(error).__qualname__)
            span.set_status(self._api.Status(self._api.StatusCode.ERROR, failures.summary(error)))
        span.end(at)
