"""Uploads and downloads through ASP.NET Core harm neither Kestrel nor the pool."""
# needs: micromamba

import os
import shutil
from pathlib import Path

import aspnet
import fixtures
from matrix import FOLDER, cells
from support import Site

with Site() as site:
    with fixtures.without_time_limit():
        aspnet.use_sdk(site)
    dotnet = os.environ["DOTNET"] = str(shutil.which("dotnet", path=site.env["PATH"]))
    references = [f"-r:{path}" for path in sorted(Path(dotnet).parent.glob("packs/Microsoft.AspNetCore.App.Ref/*/ref/*/*.dll"))]
    _, program = fixtures.csharp(fixtures.ZHIT_CS, FOLDER / "Application.cs", flags=["-define:ZHIT_NO_MAIN", "-warn:9999", *references])
    runtime = site.write("runtime.json", fixtures.RUNTIME.replace("Microsoft.NETCore.App", "Microsoft.AspNetCore.App"))
    cells.run(site, dotnet, "exec", "--runtimeconfig", runtime, program)
