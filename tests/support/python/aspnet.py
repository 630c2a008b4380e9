"""Installs ASP.NET Core with micromamba, for the tests that run a web application. As a script, it prints the variables for a shell."""

import fcntl
import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from support import Site, cache

INSTALL_SECONDS = 600


def use_sdk(site: Site) -> None:
    """Lets this site's programs build and run a web application with `dotnet`, offline."""
    site.env.update(_variables(site.env["PATH"]), HOME=str(site.folder), no_proxy="127.0.0.1")


def _variables(path: str) -> dict[str, str]:
    return {
        "PATH": f"{_install()}:{path}",
        "DOTNET_CLI_TELEMETRY_OPTOUT": "1",
        "DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE": "1",
        "DOTNET_GENERATE_ASPNET_CERTIFICATE": "false",
        "DOTNET_NOLOGO": "1",
        "DOTNET_SKIP_WORKLOAD_INTEGRITY_CHECK": "1",
        "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT": "1",
        "TreatWarningsAsErrors": "true",
    }


def _install() -> Path:
    """Returns the folder that contains `dotnet`. conda-forge packages the ASP.NET Core runtime separately from the SDK."""
    folder = cache("aspnetcore-8")
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "installed").exists():
            shutil.rmtree(folder / "prefix", ignore_errors=True)
            packages = ["-c", "conda-forge", "dotnet-sdk=8", "dotnet-aspnetcore=8"]
            command = ["micromamba", "create", "-y", "-q", "-p", str(folder / "prefix"), *packages]
            subprocess.run(command, stdout=sys.stderr, check=True, timeout=INSTALL_SECONDS)
            (folder / "installed").touch()
    return folder / "prefix/lib/dotnet"


if __name__ == "__main__":
    for name, value in _variables(os.environ["PATH"]).items():
        print(f"export {name}={shlex.quote(value)}")
