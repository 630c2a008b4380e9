"""The caller receives each record and warning once, subject to its own levels and warning filters."""

import logging
import threading
import warnings

from lib import Stale
from page import pool, request, taken, texts
from support import equal, raises

request.set("r1")
with pool.options(label="/a").open(True) as lib:
    equal([texts(), lib.value("zhit.label()")], [["opens"], "/a"])
    lib.run("log.info('hidden'); log.warning('%s of %d', 'once', 2, extra={'order': {'$': [7]}})")
    (record,) = taken()
    equal([record.name, record.msg, record.args, record.order, record.lineno], ["lib", "%s of %d", ("once", 2), {"$": [7]}, 1])
    equal([record.request, record.handled_on, record.process], ["r1", threading.current_thread(), lib.value("os.getpid()")])

    logging.getLogger("lib.part").setLevel(logging.DEBUG)
    lib.run("log.debug('hidden'); log.getChild('part.deep').debug('%r', uuid.UUID(int=0))")
    equal(texts(), ["UUID('00000000-0000-0000-0000-000000000000')"])
    equal(lib.value("log.getChild('part.deep').getEffectiveLevel()"), logging.DEBUG)  # structlog's filter_by_level asks this.
    lib.run("log.warning('%x', 1 << 2048)")
    equal(texts(), ["1" + "0" * 512])
    lib.run("logging.getLogger('noisy').setLevel('ERROR'); logging.getLogger('noisy').warning('hidden')")
    with raises(KeyError):
        lib.run("try: {}['k']\nexcept KeyError: log.exception('failed'); raise")
    (record,) = taken()
    equal([record.exc_info[0], str(record.exc_info[1])], [KeyError, "'k'"])
    assert 'File "<string>", line 1' in logging.Formatter().format(record)
    equal([(row, texts()) for row in lib.rows()], [(0, ["row 0"]), (1, ["row 1"])])
    equal([lib.value("log.warning('before') or bytes(300_000)"), texts()], [bytes(300_000), ["before"]])

    for _ in range(2):
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("ignore")
            warnings.filterwarnings("always", module="lib")
            lib.run("warnings.warn(Stale('x'))\nwith warnings.catch_warnings(): warnings.simplefilter('ignore'); warnings.warn('hidden')")
        equal([(each.category, str(each.message), each.lineno) for each in caught], [(Stale, "x is stale", 1)])
    with warnings.catch_warnings(), raises(UserWarning, "strict"):
        warnings.simplefilter("error")
        lib.run("warnings.warn('strict')")
equal([texts(), pool.call("value", "zhit.label()")], [["closes /a"], ""])
pool.close()
