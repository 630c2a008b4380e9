"""The source code of the servers and callers. A caller prints the pair's number and the error for each call that fails."""

from __future__ import annotations

from collections.abc import Sequence

from .pairs import CPP, JAVA, PYTHON, Side

CPP_SERVER = """
#include "zhit.hpp"
#include <chrono>
#include <set>
void expect(bool is_true) {{ if (!is_true) throw std::runtime_error("an argument was meant for another parameter"); }}
{declarations}
int main() {{
    zhit::server server;
    {methods}
    return server.serve();
}}
"""
PYTHON_SERVER = """
from dataclasses import dataclass
from datetime import timedelta
from enum import Enum, Flag
from typing import NamedTuple, Optional, TypedDict
from changes.kinds import Kind
HANDLES = []
def handle(cls): HANDLES.append(cls); return cls
{declarations}
class Api:
    handles = HANDLES
    {methods}
"""
PYTHON_CALLER = """
import sys, zhit
from api import Kind  # A deployed caller has the classes of the old release.
def expect(is_true): assert is_true, "the old type cannot hold the result"
def without(record, key): return {{name: value for name, value in record.items() if name != key}}
def attempt(number, call):
    try: call()
    except Exception as error: print(number, repr(error))
with zhit.Pool(address=sys.argv[1]).open() as old, zhit.Pool(address=sys.argv[2]).open() as new_:
    {calls}
print("done")
"""
JAVA_CALLER = """
class Caller {{
    interface Call {{ void run() throws Exception; }}
    static void attempt(int number, Call call) {{
        try {{ call.run(); }} catch (Exception error) {{ System.out.println(number + " " + error.toString().replace('\\n', ' ')); }}
    }}
    public static void main(String[] words) throws Exception {{
        try (var first = Zhit.connect(words[0]); var second = Zhit.connect(words[1])) {{
            Api old = Api.of(first), new_ = Api.of(second);
            {calls}
        }}
        System.out.println("done");
    }}
}}
"""
TYPESCRIPT_CALLER = """
import {{ Instance }} from "./zhit.mjs";
import {{ Api }} from "./api.mts";
const attempt = (number, call) => call().catch((error) => console.log(number, String(error).replaceAll("\\n", " ")));
const instances = [await Instance.open(process.argv[2]), await Instance.open(process.argv[3])];
const [old, new_] = instances.map(Api.of);
{calls}
for (const instance of instances) await instance.close();
console.log("done");
"""


def server(language: str, sides: Sequence[Side]) -> str:
    is_cpp = language == CPP
    declarations = "\n".join(line for side in sides for line in side.declarations(is_cpp))
    methods = "\n    ".join(line for side in sides for line in side.methods(is_cpp))
    return (CPP_SERVER if is_cpp else PYTHON_SERVER).format(declarations=declarations, methods=methods)


def caller(language: str, calls: Sequence[tuple[int, str]]) -> str:
    program, line = {
        PYTHON: (PYTHON_CALLER, "attempt({}, lambda: {})\n    "),
        JAVA: (JAVA_CALLER, "attempt({}, () -> {});\n"),
    }.get(language, (TYPESCRIPT_CALLER, "await attempt({}, async () => {});\n"))
    return program.format(calls="".join(line.format(*each) for each in calls).rstrip())
