"""The client compiles beside types of the application with any name but Zhit and System. For an error, extend libraries/dotnet/qualify."""
# needs: dotnet mcs

import re

from support import LIBRARIES, Site, equal

CLIENT = LIBRARIES / "dotnet/Zhit.cs"

with Site() as site:
    names = set(re.findall(r"\b[A-Z]\w*", CLIENT.read_text())) - {"Zhit", "System"}
    arities = ["", *("<" + ",".join(f"_{i}" for i in range(count)) + ">" for count in range(1, 5))]
    site.write("Own.cs", "".join(f"[System.Obsolete] class {name}{arity} {{}}\n" for name in sorted(names) for arity in arities))
    equal(site.run(LIBRARIES / "dotnet/compile", "-warnaserror", "-out:own.dll", CLIENT, "Own.cs"), "")
    equal(site.run("mcs", "-warnaserror", "-out:own.exe", CLIENT, "Own.cs"), "")
