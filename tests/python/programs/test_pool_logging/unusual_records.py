"""Logs records that are malformed, too long, too many, or from another thread of the server."""

import logging
import sys
import warnings

from page import pool, taken, texts
from support import equal

logging.getLogger("lib.part").setLevel(logging.DEBUG)
with pool.open() as lib:
    lib.run("log.warning('%d', 'no number'); log.warning('x' * 100_000, extra={'id': uuid.UUID(int=0), 'n': 10**5000})")
    (record,) = taken()
    equal([record.msg[65_000:].lstrip("x"), record.id], [" [cut]", "00000000-0000-0000-0000-000000000000"])
    lib.run("try: 1 / 0\nexcept Exception: log.error({'event': 'as from structlog', 'exc_info': True}, extra={'_logger': log})")
    (record,) = taken()
    equal([type(record.msg["exc_info"]), record._logger], [ZeroDivisionError, logging.getLogger("lib")])
    with warnings.catch_warnings(record=True) as caught:  # Python shows a DeprecationWarning only for a line of __main__.
        line = lib.old() or sys._getframe().f_lineno
    equal([(str(each.message), each.filename, each.lineno) for each in caught], [("use new", __file__, line)])
    lib.run("for number in range(10_002): log.warning('number %d.', number)\nlog.getChild('part').debug('hidden in the server')")
    *numbers, last = texts()
    equal(numbers, [f"number {number}." for number in range(10_000)])
    assert "(NOTES)" in last, last
    lib.run("other = threading.Thread(target=log.warning, args=['a thread']); other.start(); other.join()")
    equal(texts(), [])
pool.close()
