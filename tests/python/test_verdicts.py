"""Closing a `Hit` or `AsyncHit` raises if its program fails at its exit."""

import asyncio
import contextlib
import os
from pathlib import Path
from typing import Any

import pytest
import zhit
from support import PATIENCE, Site, free_port

# The last request says what to do at the end of the input.
NOTES = """
while read -r note; do last=$note; echo noted; done
case $last in
fail) echo "the disk is full" >&2; exit 3 ;;
linger) exec sleep 600 ;;
*) sleep 0.2; echo saved >"$last" ;;
esac
"""


@pytest.fixture(scope="module")
def addresses(shared_site: Site) -> dict[str, str]:
    program = shared_site.write("notes.sh", NOTES)
    shared_site.worker("--slots", "4", "--framing", "lines", "--exit-wait", "10m", "--", "sh", program)
    tcp = shared_site.listener("--wait", f"{PATIENCE}s", address=f"127.0.0.1:{free_port()}")
    return {"unix": shared_site.listener("--wait", f"{PATIENCE}s"), "tcp": f"tcp://{tcp}"}


def note(address: str, text: str, error: Any = None, **options: Any) -> Any:
    with zhit.Hit(address, **options) as hit:
        assert hit.ask(text) == b"noted"
        if error:
            raise error
    return hit


def note_async(address: str, text: str, error: Any = None, **options: Any) -> Any:
    async def run() -> Any:
        async with zhit.AsyncHit(address, **options) as hit:
            assert await hit.ask(text) == b"noted"
            if error:
                raise error
        return hit

    return asyncio.run(run())


both_clients = pytest.mark.parametrize("block", [note, note_async])


@both_clients
@pytest.mark.parametrize("kind", ["unix", "tcp"])
def test_closing_waits_for_the_exit_and_raises_its_failure(addresses: Any, tmp_path: Path, block: Any, kind: str) -> None:
    for name in "first", "second":  # Over TCP, these Hits share a connection.
        with pytest.raises(zhit.Failed, match="the disk is full") as caught:
            block(addresses[kind], "fail")
        assert caught.value.code == 1
        block(addresses[kind], str(tmp_path / name))
        assert (tmp_path / name).read_text() == "saved\n"


@both_clients
def test_a_block_that_raises_does_not_wait(addresses: Any, block: Any) -> None:
    with pytest.raises(KeyError):
        block(addresses["unix"], "linger", KeyError())


@both_clients
def test_only_a_sessions_last_hit_raises(addresses: Any, block: Any) -> None:
    key = block(addresses["unix"], "fail", ttl="1h").key
    with pytest.raises(zhit.Failed):
        block(addresses["unix"], "fail", hit=key)


def test_a_forked_child_leaves_the_verdict_to_its_parent(addresses: Any) -> None:
    hit = zhit.Hit(addresses["unix"])
    hit.ask("fail")
    if (child := os.fork()) == 0:
        with contextlib.suppress(BaseException):
            hit.close()
            os._exit(0)
        os._exit(1)
    assert os.waitpid(child, 0)[1] == 0
    with pytest.raises(zhit.Failed):
        hit.close()
    hit.close()
