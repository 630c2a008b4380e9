"""Starts a pool on the route in the first argument, and collects spans. Each case appends its own code to this script."""

import sys

import zhit
from support import equal

route = sys.argv[1]
pool = zhit.Pool("lib:Lib", **{"own": {}, "address": {"address": "page.sock"}, "here": {"in_process": True}}[route])
if route != "here":
    pool.call("leak")
    equal([pool.call("parent"), pool.call("kept"), "opentelemetry" in sys.modules], [None, None, False])

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider, export
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

equal(pool.call("parent"), None)
exporter, provider = InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(export.SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
tracer = trace.get_tracer("page")


def taken(parents):
    spans = exporter.get_finished_spans()
    exporter.clear()
    names = {span.context.span_id: span.name for span in spans}
    equal(sorted((span.name, span.parent and names[span.parent.span_id]) for span in spans), sorted(parents.items()))
    return {span.name: span for span in spans}


def ids(span):
    return [span.context.trace_id, span.context.span_id]


def page(parent, *calls):
    return {"zhit.page": parent, "zhit.wait": "zhit.page", **{f"zhit.call {name}": "zhit.page" for name in calls}}
