"""`zhit client --methods` and `--call` behave alike with servers in C, C++ and Python."""

import json
import socket

import pytest

from .rig import Client

EVERY_BYTE = bytes(range(256))
INVALID_REPLIES = {
    "empty": "",
    "no-json": "World\n",
    "unknown-marker": '{"value":{"$":"unknown","v":1}}\n',
    "missing-buffer": '{"value":{"$":"bytes","v":1},"buffers":[1]}\nx',
    "cut-buffer": '{"value":{"$":"bytes","v":0},"buffers":[5]}\ncut',
    "huge-buffer": '{"value":{"$":"bytes","v":0},"buffers":[99999999999]}\n',
    "deeply-nested": '{"value":' + "[" * 100_000 + "]" * 100_000 + "}\n",
}


def check_methods(client: Client) -> None:
    assert b"subtract(int64 a, int64 b)" in client.run("--methods")[0]
    names = {line.partition(b"(")[0] for line in client.run("--methods")[0].splitlines()}
    assert {b"subtract", b"say", b"copy"} <= names, names


def test_methods_lists_the_signatures(client):
    check_methods(client)


def test_json_arguments_are_passed_exactly_by_position_or_name(client):
    for words in (":=5", ":=3"), ("b:=3", "a:=5"), (":=5", "b:=3"):
        assert client.call("subtract", *words) == b"2\n"
    assert client.call("subtract", ":=9223372036854775807", ":=2") == b"9223372036854775805\n"


def test_text_arguments_are_passed_literally(client):
    for text in "a@b", "a:=1", "@-", "=", "6", '"ü"\t\\n', "":
        assert client.call("say", f"to={text}") == f"{text}\n".encode()
    assert client.call("say", "=positional") == b"positional\n"


def test_files_and_stdin_are_passed_as_bytes_or_json(client):
    (client.site.folder / "a=b").write_bytes(EVERY_BYTE)
    assert client.call("raw", "data@a=b") == EVERY_BYTE
    assert client.call("raw", "@/dev/stdin", stdin=EVERY_BYTE) == EVERY_BYTE
    client.site.write("five.json", "5\n")
    assert client.call("subtract", "a:=@five.json", "b:=@-", stdin=b"3") == b"2\n"


def test_text_that_looks_like_an_existing_file_is_refused(client):
    client.site.write("five.json", "5\n")
    output, errors = client.run("--call", "say", "to=@five.json", code=2)
    assert output == b"" and "write to@five.json" in errors and """to:='"@five.json"'""" in errors, (output, errors)
    assert client.run("--call", "say", 'to:="@five.json"') == (b"@five.json\n", "")
    assert client.run("--call", "say", "to=@nobody")[1] == ""


def test_results_are_printed_plainly(client):
    assert client.call("nothing") == b""
    assert client.call("say", "=two\nlines\n") == b"two\nlines\n"
    assert client.call("raw", "@/dev/null") == b""


def test_json_prints_results_as_objects(client):
    assert json.loads(client.call("nothing", "--json"))["value"] is None
    assert json.loads(client.call("say", "=tea", "--json"))["value"] == "tea"
    assert json.loads(client.call("raw", "@/dev/stdin", "--json", stdin=b"tea"))["value"] == "dGVh"


def test_a_generator_prints_one_line_per_item(client):
    for start in 0, 1100:
        assert client.call("countdown", f":={start}") == b"".join(b"%d\n" % number for number in range(start, 0, -1))
    assert [json.loads(line)["item"] for line in client.call("countdown", ":=2", "--json").splitlines()] == [2, 1]


def test_an_exception_is_printed_with_its_name_and_message(client):
    client.fails("--call", "fail", "why=out of tea", says=("Broken", "out of tea"))
    client.fails("--call", "missing", says=("AttributeError", "missing"))
    client.fails("--call", "subtract", ":=1", says=("TypeError",))
    output, _ = client.run("--json", "--call", "fail", "why=out of tea", code=1)
    assert json.loads(output)["error"]["message"] == "out of tea"


def test_the_commands_under_hold_share_their_handles(client):
    script = 'n=$(zhit client --call create); for i in 20 22; do zhit client --object "$n" --call add :=$i; done'
    assert client.run("--hold", "--", "sh", "-ec", script)[0] == b"20\n42\n"


def test_handles_in_a_session_survive_an_exception(client):
    with client.shared_hit() as hit:
        first, second = (str(int(hit.call("create"))) for _ in range(2))
        check_methods(hit)
        hit.fails("--call", "fail", "=the Hit survives")
        assert [hit.call("add", ":=1", "--object", handle) for handle in (first, second, first)] == [b"1\n", b"1\n", b"2\n"]
        hit.fails("--object", "99", "--call", "add", ":=1", says=("handle",))


def test_on_selects_the_host(client):
    assert client.call("say", "=here", "--on", socket.gethostname()) == b"here\n"
    client.fails("--on", "elsewhere", "--wait", "50ms", "--call", "nothing", code=2, says=("elsewhere",))


def test_a_full_pool_exits_with_5(client):
    with client.shared_hit():
        client.fails("--wait", "50ms", "--call", "nothing", code=5)


def test_a_deadline_exits_with_124(client):
    client.fails("--timeout", "50ms", "--call", "hang", code=124)


def test_a_plain_request_fails_with_a_hint_to_use_call(client):
    for words, stdin in (["say"], b""), ([], b"say\n"), ([], b"42\n"), ([], b'{"name": "tea"}\n'):
        output, errors = client.run(*words, stdin=stdin, code=1)
        assert not output
        assert "; from the shell, use zhit client --call" in errors, errors


@pytest.mark.needs("c++")
def test_a_double_is_printed_with_its_shortest_digits(client_for):
    assert client_for("cpp").call("price") == b"19.99\n"


@pytest.mark.needs("c++")
def test_only_a_single_unsigned_result_may_exceed_int64(client_for):
    client = client_for("cpp")
    assert b"invert(int64 bits) -> int64\n" in client.run("--methods")[0]
    for bits in 0, 2**63 - 1:
        assert int(client.call("invert", f":={bits}")) == 2**64 - 1 - bits
    client.fails("--call", "invert", f":={2**63}", says=("below 2^63",))
    client.fails("--call", "invert", ":=-1", says=(f"between 0 and {2**63 - 1}",))
    for method in "invert_in_list", "invert_in_pair":
        client.fails("--call", method, ":=0", says=("exceeds int64", "single uint64_t result"))


def test_a_malformed_argument_is_a_usage_error(client_for):
    client = client_for("python")
    client.fails("--call", "say", "tea", code=2, says=("tea", "=TEXT", ":=JSON", "@FILE", "@-"))
    client.fails("--call", "say", "to:=tea", code=2, says=("JSON",))
    client.fails("--call", "raw", "data@no-such-file", code=2, says=("no-such-file",))
    client.fails("--call", "copy", "a@-", "b@-", code=2, says=("stdin",))


@pytest.fixture(scope="module")
def plain(shared_site):
    shared_site.worker("--pool", "plain", "--", "cat", "reply")
    return Client(shared_site, "--pool", "plain")


@pytest.mark.parametrize("name", INVALID_REPLIES)
def test_an_invalid_reply_is_an_error(plain, name):
    plain.site.write("reply", INVALID_REPLIES[name])
    plain.fails("--call", "say", says=("zhit client",))
