"""The client compiles beside types of the application with any name but Zhit and System. For an error, extend libraries/dotnet/qualify."""
# needs: dotnet
# release: other platforms, again with mono

import re

from common import again_with
from fixtures import ZHIT_CS, csharp

names = set(re.findall(r"\b[A-Z]\w*", ZHIT_CS.read_text())) - {"Zhit", "System"}
arities = ["", *("<" + ",".join(f"_{i}" for i in range(count)) + ">" for count in range(1, 5))]
own = "".join(f"[System.Obsolete] class {name}{arity} {{}}\n" for name in sorted(names) for arity in arities)
csharp(ZHIT_CS, own, flags=["-warnaserror"], runtime=again_with())
