"""Starts a pool on the route in the first argument, and collects the log records that reach this process."""

import contextvars
import logging
import sys
import threading

import zhit
from lib import Lib

route = sys.argv[1]
pool = zhit.Pool(Lib, logging=True, **{"own": {"slots": 2}, "address": {"address": "page.sock"}, "here": {"in_process": True}}[route])
request, seen = contextvars.ContextVar("request", default=None), []


class Keep(logging.Handler):
    def emit(self, record):
        record.request, record.handled_on = request.get(), threading.current_thread()
        seen.append(record)


logging.root.handlers[:] = [Keep()]


def taken():
    records, seen[:] = seen[:], []
    return records


def texts():
    return [record.getMessage() for record in taken()]
