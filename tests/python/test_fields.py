"""Jobs and `ask_all` decide by zhit's fields. They read its sentences only if release 0.4.0 has sent no field."""

import socket
import struct
import threading

import pytest
import zhit
from support import PATIENCE, equal
from zhit._page import broadcasts


def frame(kind, payload):
    return kind + struct.pack(">I", len(payload)) + payload


def tries_again(address, cause, text):
    """A listener refuses a job in this way, and its second attempt in another."""
    refusals = [(cause, text), (b"other", "second")]

    def refuse():
        for word, reason in refusals:
            with listener.accept()[0] as page:
                if not page.recv(1):
                    return
                page.sendall((frame(b"B", word) if word else b"") + frame(b"X", struct.pack(">IQQ", 5, 0, 0) + reason.encode()))
                while page.recv(1000):
                    pass

    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as last:
        listener.bind(address)
        listener.listen()
        thread = threading.Thread(target=refuse, daemon=True)
        thread.start()
        error = zhit.Pool("lib:Lib", address=address).submit("work").exception(PATIENCE)
        last.connect(address)
        last.close()
        thread.join(PATIENCE)
    equal(type(error), zhit.Busy)
    return error.reason == "second"


@pytest.mark.parametrize(
    ("cause", "text", "expected"),
    [
        (b"full", "any text", True),
        (b"starting", "any text", True),
        (b"other", "the broker's queue is full", False),
        (b"of a later release", "the broker's queue is full", False),
        (None, "no slot of pool a became free within --wait: 2 of 2 are leased", True),
        (None, "no slot of pool a could serve within --wait: 0 of 2 are leased, and 2 cannot serve yet", True),
        (None, "no worker serves pool a on this host", False),
    ],
)
def test_the_cause_decides_whether_a_job_tries_again(site, cause, text, expected):
    equal(tries_again(str(site.folder / "page.sock"), cause, text), expected)


def problems(**more):
    evidence = "the server (pid 7) has ended (exit 9); the server (pid 8) has not answered for 5s"
    answers = zhit.Answers()
    broadcasts._add_problems(answers, {"member": "a/w1", "verdict": "hung", "evidence": evidence, **more})
    return {name: str(error) for name, error in answers.failed.items()}, answers.hung


def test_ask_all_reads_the_field_of_failed_servers():
    servers = [{"pid": 1, "verdict": "failed", "evidence": "any text"}, {"pid": 2, "verdict": "held", "evidence": "any text"}]
    equal(problems(failed_servers=servers), ({"a/w1/1": "any text"}, ["a/w1/2"]))
    equal(problems(failed_servers=[]), ({}, ["a/w1"]))


@pytest.mark.parametrize("old", [{}, {"failed_servers": None}])
def test_ask_all_reads_the_sentence_without_the_field(old):
    equal(problems(**old), ({"a/w1/7": "the server (pid 7) has ended (exit 9)"}, ["a/w1/8"]))
