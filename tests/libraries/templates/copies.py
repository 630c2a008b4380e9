"""With --preload, each server is a copy of one template, and the worker treats it like any other server."""

import os
import re
import signal

from preloaded import Lost, Served, runs
from support import Site, equal, eventually, raises

PIDS = "TEMPLATE, os.getpid()"

with Site() as site:
    code = "NUMBER = os.environ.get('ZHIT_PROCESS'); print('loaded'); import atexit; atexit.register(print, 'cleaned')"
    served = Served(site, code, "--processes", "2", "--max-hits", "1")
    templates, copies = map(set, zip(*(served(PIDS) for _ in range(20))))
    equal((len(templates), len(copies - templates)), (1, 20))

    def on_both_processes():
        """If one process is still starting, the successor of the other one takes the second Hit, with the same number."""
        hits = served.hit(), served.hit()
        if {hit("NUMBER, os.environ['ZHIT_PROCESS']") for hit in hits} == {(None, "1"), (None, "2")}:
            return hits
        for hit in hits:
            hit.socket.close()

    first, second = eventually("two Hits have the numbers 1 and 2, and the template has none", on_both_processes)
    equal(first("os.getpgid(0) == os.getpid(), os.getppid()"), (True, served.process.pid))
    pid = first("print('mine', flush=True) or os.getpid()")
    eventually("the log has the copy's output", lambda: f"server {pid}: mine" in served.log())

    # A crash has its status and its report. It ends what the copy has started, and harms nothing else.
    child = first("os.spawnlp(os.P_NOWAIT, 'setsid', 'setsid', 'sleep', '1000')")
    fork = first("os.fork() or os.setsid() or signal.pause()")
    with raises(Lost, "(signal 6)"):
        first("os.abort()")
    eventually("the report is there", lambda: list(site.folder.glob(f"crashes/**/*-{pid}.zhit.txt")))
    eventually("its processes have ended", lambda: not runs(child) and not runs(fork))
    equal({second("TEMPLATE"), served("TEMPLATE")}, templates)

    # Running Hits and their processes outlive a template that dies or hangs.
    orphan = second(
        "(lambda r, w: (os.fork() or os.fork() and os._exit(0) or os.write(w, b'%9d' % os.getpid()) and signal.pause()) and int(os.read(r, 9)))(*os.pipe())"
    )
    os.kill(template := templates.pop(), signal.SIGKILL)
    eventually("another template works", lambda: served("TEMPLATE") != template)
    equal((second("TEMPLATE"), runs(orphan)), (template, True))
    second.socket.close()
    served.stop()
    equal([served.log().count(text) for text in (": loaded", ": cleaned")], [2, 1])
    # The worker first notices either the end of the template, or an order that fails. It warns once.
    equal(re.findall(r"WARN the template \(pid (\d+)\) .* another one", served.log()), [str(template)])

    served = Served(site, "", "--processes", "1", "--max-hits", "1")
    os.kill(template := served("TEMPLATE"), signal.SIGSTOP)
    eventually("another template works", lambda: served("TEMPLATE") != template)
    assert f"the template (pid {template}) hangs" in served.log()
    eventually("the hung template has ended", lambda: not runs(template))
    served.stop()

    # Nothing outlives the worker. A wrapper need not use exec.
    served = Served(site, "", wrapper=("sh", "-c", '"$@"; exit', "sh"))
    pids = served(PIDS)
    served.process.kill()
    eventually("template and copy have ended", lambda: not any(map(runs, pids)))

    # --kill-memory limits each copy, and the template.
    served = Served(site, "", "--processes", "1", "--kill-memory", "100MiB")
    template = served("TEMPLATE")
    with raises(Lost, "exceeded --kill-memory"):
        served("(b'x' * 120_000_000, signal.pause())")
    equal(served("TEMPLATE"), template)
    served.stop()
    assert "needs more memory than --kill-memory" in Served(site, "x = b'x' * 120_000_000", "--kill-memory", "100MiB").failure()
