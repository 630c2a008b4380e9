"""What users bring from multiprocessing works, or says why not."""

import subprocess
import sys

import pytest
from pools import User, host, wait_for_end
from support import PATIENCE, equal

WORK = """
import os, subprocess, sys
from multiprocessing.shared_memory import SharedMemory

class Work:
    @classmethod
    def setup(cls, queue=None):
        if queue is not None:
            queue.put("set up")
    def put(self, queues):
        queues[0].put("called")
    def read(self, block):
        block = SharedMemory(block) if isinstance(block, str) else block
        return block.buf[0], os.getpid()
    def has_tracker(self):
        return sys.modules["multiprocessing.resource_tracker"]._resource_tracker._fd is not None
    def run_child(self, target):
        code = f"import zhit; print(zhit.Pool({target!r}).call('run', '6 * 7'))"
        return subprocess.run([sys.executable, "-c", code], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout
"""

FIRST_PROCESS = """
import os, time, zhit

for _ in range(2):
    with zhit.Pool("probe:Probe") as pool:
        pool.call("pool")
while [name for name in os.listdir("/proc") if name.isdecimal()] != ["1"]:
    for name in filter(str.isdecimal, os.listdir("/proc")):
        try:
            if b"--elected" in open(f"/proc/{name}/cmdline", "rb").read():
                os.kill(int(name), 9)
        except OSError:
            pass
    time.sleep(0.01)
"""
BOX = ["unshare", "--user", "--map-current-user", "--pid", "--fork", "--kill-child", "--mount-proc"]


@pytest.fixture
def user(site):
    site.write("work.py", WORK)
    return User(site, "'work:Work'")


def test_a_block_outlives_the_servers_that_have_used_it(user):
    user("(block := __import__('work').SharedMemory(create=True, size=1)).buf.__setitem__(0, 7)")
    for block in "block", "block.name":
        answer = user(f"pool.call('read', {block})")
        assert isinstance(answer, tuple), answer
        value, server = answer
        equal((value, user("pool.call('has_tracker')")), (7, False))
        user("pool.close()")
        wait_for_end(server)
    equal(user("block.unlink()"), None)


def test_a_child_program_can_have_a_pool_but_not_of_the_class_that_runs_it(user):
    equal(user("pool.call('run_child', 'probe:Probe')"), "42\n")
    assert "in a child program of its own servers" in user("pool.call('run_child', 'work:Work')")


def test_the_proxy_of_a_manager_works_except_behind_an_address(site, user):
    # A fork server, the default since Python 3.14, would run the console again, which has no main guard.
    user("(queue := (manager := __import__('multiprocessing').get_context('fork').Manager()).Queue()) and None")
    equal(user("pool.call('put', [queue]) or queue.get()"), "called")
    equal(user("zhit.Pool('work:Work', setup_args=(queue,)).start() or queue.get()"), "set up")
    host(site, "work", "work:Work", "--pickle")
    refusal = user("zhit.Pool('work:Work', address='work.sock', pickle=True).call('put', [queue])")
    assert "proxy of a Manager" in refusal and "address=" in refusal, refusal
    user("manager.shutdown()")


def test_the_first_process_of_a_container_collects_the_keepers_and_the_broker(site):
    if subprocess.run(["sh", "-c", '"$@" true', "sh", *BOX], capture_output=True, check=False).returncode:
        pytest.skip("needs user namespaces")
    equal(site.start(*BOX, sys.executable, "-c", FIRST_PROCESS, log="box").wait(PATIENCE), 0)
