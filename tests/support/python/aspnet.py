"""Installs ASP.NET Core with micromamba, for the tests that run a web application."""

import fcntl
import shutil
from pathlib import Path

from support import Site, cache

INSTALL_SECONDS = 600


def use_sdk(site: Site) -> None:
    """Lets this site's programs build and run a web application with `dotnet`, offline."""
    site.env.update(
        PATH=f"{_install(site)}:{site.env['PATH']}",
        HOME=str(site.folder),
        DOTNET_CLI_TELEMETRY_OPTOUT="1",
        DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE="1",
        DOTNET_GENERATE_ASPNET_CERTIFICATE="false",
        DOTNET_NOLOGO="1",
        DOTNET_SKIP_WORKLOAD_INTEGRITY_CHECK="1",
        DOTNET_SYSTEM_GLOBALIZATION_INVARIANT="1",
        TreatWarningsAsErrors="true",
        no_proxy="127.0.0.1",
    )


def _install(site: Site) -> Path:
    """Returns the folder that contains `dotnet`. conda-forge packages the ASP.NET Core runtime separately from the SDK."""
    folder = cache("aspnetcore-8")
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "installed").exists():
            shutil.rmtree(folder / "prefix", ignore_errors=True)
            packages = ["-c", "conda-forge", "dotnet-sdk=8", "dotnet-aspnetcore=8"]
            site.run("micromamba", "create", "-y", "-q", "-p", folder / "prefix", *packages, seconds=INSTALL_SECONDS)
            (folder / "installed").touch()
    return folder / "prefix/lib/dotnet"
