"""Each client library calls a sandboxed bash through `zhit serve`."""

import sys

import fixtures
import pytest
from support import LIBRARIES, PATIENCE, eventually

pytestmark = pytest.mark.needs("landlock", "bash")

# Each caller sends its arguments in one Hit, and prints a line for each reply or failure.
PYTHON = """
import sys, zhit

with zhit.Hit("bash.sock") as hit:
    for request in sys.argv[1:]:
        try:
            print(hit.ask(request).decode())
        except zhit.Failed as error:
            print("failed", error.code, error.reason.replace("\\n", " "))
"""
C = r"""
#include "zhit.h"

int main(int count, char **words) {
    zhit_error error;
    zhit_client *client = zhit_open("bash.sock", NULL, &error);
    if (!client) return 1;
    for (int i = 1; i < count; i++) {
        zhit_answer answer = zhit_ask(client, words[i], strlen(words[i]));
        if (answer.outcome == ZHIT_FAILED) printf("failed %u ", (unsigned)answer.code);
        else if (answer.outcome != ZHIT_ANSWERED) return 1;
        for (const char *next = answer.text; *next; next++) putchar(*next == '\n' ? ' ' : *next);
        putchar('\n');
    }
    zhit_close(client);
    return 0;
}
"""
NODE = f"""
import {{ Failed, Hit }} from "{LIBRARIES}/node/zhit.mjs";

await Hit.with("bash.sock", {{}}, async (hit) => {{
  for (const request of process.argv.slice(2)) {{
    try {{
      console.log(String(await hit.ask(request)));
    }} catch (error) {{
      if (!(error instanceof Failed)) throw error;
      console.log("failed", String(error.code), error.reason.replaceAll("\\n", " "));
    }}
  }}
}});
"""
PHP = f"""<?php
ini_set('display_errors', 'stderr');
require '{LIBRARIES}/php/zhit.php';

$hit = new Zhit\\Hit('bash.sock');
foreach (array_slice($argv, 1) as $request) {{
    try {{
        echo $hit->ask($request), "\\n";
    }} catch (Zhit\\Failed $error) {{
        echo "failed {{$error->getCode()}} ", strtr($error->getMessage(), "\\n", ' '), "\\n";
    }}
}}
"""
JAVA = r"""
class Caller {
    public static void main(String[] requests) throws Exception {
        try (var hit = Zhit.connect("bash.sock")) {
            for (String request : requests) {
                try {
                    System.out.println(new String(hit.ask(request.getBytes())));
                } catch (Zhit.Failed error) {
                    System.out.println("failed " + error.code + " " + error.reason.replace('\n', ' '));
                }
            }
        }
    }
}
"""
DOTNET = r"""
using System;
using System.Text;

using var hit = new Zhit("bash.sock");
foreach (var request in args) {
    try {
        Console.WriteLine(Encoding.UTF8.GetString(hit.Ask(Encoding.UTF8.GetBytes(request))));
    } catch (Zhit.Failed error) {
        Console.WriteLine($"failed {error.Code} {error.Reason.Replace('\n', ' ')}");
    }
}
"""
COUNT = "printf $((++requests))"
COMMANDS = {
    "python": lambda site: ["env", f"PYTHONPATH={LIBRARIES}/python", sys.executable, "-c", PYTHON],
    "cc": lambda site: [fixtures.c(C, name="caller.c")],
    "node": lambda site: ["node", site.write("caller.mjs", NODE)],
    "php": lambda site: ["php", site.write("caller.php", PHP)],
    "javac": lambda site: fixtures.java("Caller", JAVA),
    "dotnet": lambda site: fixtures.dotnet_page(DOTNET),
}


@pytest.mark.parametrize("tool", ["python", *(pytest.param(tool, marks=pytest.mark.needs(tool)) for tool in COMMANDS if tool != "python")])
def test_a_failed_request_has_its_status_and_stderr_and_bash_survives_it(site, tool):
    command = COMMANDS[tool](site)
    secret = site.write("private/secret", "the secret")
    limits = "--wait", f"{PATIENCE}s", "--timeout", f"{PATIENCE}s"
    ends = "--request-end", '\necho "{mark} $?"', "--reply-end", "{mark} {status}"
    serve = site.start("zhit", "serve", "--listen", "bash.sock", *limits, "--sandbox", "--reuse", *ends, "--", "bash", log="serve")
    eventually("zhit serve is ready", lambda: "ready on" in site.log("serve"))

    # The count continues in the second Hit, so both use the same bash.
    for count in 0, 2:
        first, failed, denied, last = site.run(*command, COUNT, "echo no such photo >&2; (exit 3)", f"cat {secret}", COUNT).splitlines()
        assert [first, last] == [str(count + 1), str(count + 2)]
        assert failed.startswith("failed 3 ") and "no such photo" in failed, failed
        assert denied.startswith("failed 1 ") and "Permission denied" in denied, denied

    serve.terminate()
    assert serve.wait(PATIENCE) == 0
