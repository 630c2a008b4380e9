"""Replaces the package under a running process, whose keeper then starts new servers. The process also starts a new keeper."""

import os

import zhit
from lib import Lib
from support import equal, raises


class Fresh(Lib):
    def is_new(self):
        return os.path.exists(os.path.join(os.path.dirname(self.home()), "new"))

    def crash(self):
        os._exit(1)


if __name__ == "__main__":
    running = zhit.Pool(Fresh, processes=1, wait=60)
    equal(running.submit(Fresh.is_new).result(), False)
    os.rename("site/zhit", "site/previous")
    os.rename("next", "site/zhit")
    with raises(zhit.Lost), running.open() as lib:
        lib.crash()
    for pool in running, zhit.Pool(Fresh, processes=1, isolated=True):
        equal(pool.submit(Fresh.is_new).result(), True)
        pool.close()
