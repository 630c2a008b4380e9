"""`zhit client --methods` and `--call` behave alike with servers in C, C++ and Python."""
# needs: cc c++

import json
import socket

from rig import LANGUAGES, Client, serve
from support import Site, equal

EVERY_BYTE = bytes(range(256))


def check_methods(client: Client) -> None:
    assert b"subtract(int64 a, int64 b)" in client.run("--methods")[0]
    names = {line.partition(b"(")[0] for line in client.run("--methods")[0].splitlines()}
    assert {b"subtract", b"say", b"copy"} <= names, names


def check_arguments(client: Client) -> None:
    for words in (":=5", ":=3"), ("b:=3", "a:=5"), (":=5", "b:=3"):
        equal(client.call("subtract", *words), b"2\n")
    equal(client.call("subtract", ":=9223372036854775807", ":=2"), b"9223372036854775805\n")
    for text in "a@b", "a:=1", "@-", "=", "6", '"ü"\t\\n', "":
        equal(client.call("say", f"to={text}"), f"{text}\n".encode())
    equal(client.call("say", "=positional"), b"positional\n")
    (client.site.folder / "a=b").write_bytes(EVERY_BYTE)
    equal(client.call("raw", "data@a=b"), EVERY_BYTE)
    equal(client.call("raw", "@/dev/stdin", stdin=EVERY_BYTE), EVERY_BYTE)
    client.site.write("five.json", "5\n")
    equal(client.call("subtract", "a:=@five.json", "b:=@-", stdin=b"3"), b"2\n")
    output, errors = client.run("--call", "say", "to=@five.json")
    assert output == b"@five.json\n" and "write to@five.json" in errors, (output, errors)
    equal(client.run("--call", "say", "to=@nobody")[1], "")


def check_results(client: Client) -> None:
    equal(client.call("nothing"), b"")
    equal(client.call("say", "=two\nlines\n"), b"two\nlines\n")
    equal(client.call("raw", "@/dev/null"), b"")
    equal(json.loads(client.call("nothing", "--json"))["value"], None)
    equal(json.loads(client.call("say", "=tea", "--json"))["value"], "tea")
    equal(json.loads(client.call("raw", "@/dev/stdin", "--json", stdin=b"tea"))["value"], "dGVh")


def check_generators(client: Client) -> None:
    for start in 0, 1100:
        equal(client.call("countdown", f":={start}"), b"".join(b"%d\n" % number for number in range(start, 0, -1)))
    equal([json.loads(line)["item"] for line in client.call("countdown", ":=2", "--json").splitlines()], [2, 1])


def check_exceptions(client: Client) -> None:
    client.fails("--call", "fail", "why=out of tea", says=("Broken", "out of tea"))
    client.fails("--call", "missing", says=("AttributeError", "missing"))
    client.fails("--call", "subtract", ":=1", says=("TypeError",))
    output, _ = client.run("--json", "--call", "fail", "why=out of tea", code=1)
    equal(json.loads(output)["error"]["message"], "out of tea")


def check_handles(client: Client) -> None:
    script = 'n=$(zhit client --call create); for i in 20 22; do zhit client --object "$n" --call add :=$i; done'
    equal(client.run("--hold", "--", "sh", "-ec", script)[0], b"20\n42\n")
    with client.shared_hit() as hit:
        first, second = (str(int(hit.call("create"))) for _ in range(2))
        check_methods(hit)
        hit.fails("--call", "fail", "=the Hit survives")
        equal([hit.call("add", ":=1", "--object", handle) for handle in (first, second, first)], [b"1\n", b"1\n", b"2\n"])
        hit.fails("--object", "99", "--call", "add", ":=1", says=("handle",))


def check_hit_options(client: Client) -> None:
    equal(client.call("say", "=here", "--on", socket.gethostname()), b"here\n")
    client.fails("--on", "elsewhere", "--wait", "50ms", "--call", "nothing", code=2, says=("elsewhere",))
    with client.shared_hit():
        client.fails("--wait", "50ms", "--call", "nothing", code=5)
    client.fails("--timeout", "50ms", "--call", "hang", code=124)


def check_plain_requests(client: Client) -> None:
    for words, stdin in (["say"], b""), ([], b"say\n"), ([], b"42\n"):
        message = json.loads(client.run(*words, stdin=stdin)[0])["error"]["message"]
        assert message.endswith("; from the shell, use zhit client --call"), message


def check_unsigned_integers(client: Client) -> None:
    assert b"invert(int64 bits) -> int64\n" in client.run("--methods")[0]
    for bits in 0, 2**63 - 1:
        equal(int(client.call("invert", f":={bits}")), 2**64 - 1 - bits)
    client.fails("--call", "invert", f":={2**63}", says=("below 2^63",))
    client.fails("--call", "invert", ":=-1", says=(f"between 0 and {2**63 - 1}",))
    for method in "invert_in_list", "invert_in_pair":
        client.fails("--call", method, ":=0", says=("exceeds int64", "single uint64_t result"))


def check_usage_errors(client: Client) -> None:
    client.fails("--call", "say", "tea", code=2, says=("tea", "=TEXT", ":=JSON", "@FILE", "@-"))
    client.fails("--call", "say", "to:=tea", code=2, says=("JSON",))
    client.fails("--call", "raw", "data@no-such-file", code=2, says=("no-such-file",))
    client.fails("--call", "copy", "a@-", "b@-", code=2, says=("stdin",))


def check_invalid_replies(site: Site) -> None:
    site.worker("--pool", "plain", "--", "cat", "reply")
    for reply in (
        "",
        "World\n",
        '{"value":{"$":"unknown","v":1}}\n',
        '{"value":{"$":"bytes","v":1},"buffers":[1]}\nx',
        '{"value":{"$":"bytes","v":0},"buffers":[5]}\ncut',
        '{"value":{"$":"bytes","v":0},"buffers":[99999999999]}\n',
        '{"value":' + "[" * 100_000 + "]" * 100_000 + "}\n",
    ):
        site.write("reply", reply)
        Client(site, "--pool", "plain").fails("--call", "say", says=("zhit client",))


with Site() as site:
    for language in LANGUAGES:
        client = serve(site, language)
        check_methods(client)
        check_arguments(client)
        check_results(client)
        check_generators(client)
        check_exceptions(client)
        check_handles(client)
        check_hit_options(client)
        check_plain_requests(client)
    equal(Client(site, "--pool", "cpp").call("price"), b"19.99\n")
    check_unsigned_integers(Client(site, "--pool", "cpp"))
    check_usage_errors(client)
    check_invalid_replies(site)
