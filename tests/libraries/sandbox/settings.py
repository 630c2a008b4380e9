"""The flags and keys of a sandbox: what zhit refuses, what it warns of, and what a reload does."""
# needs: landlock

import signal

from support import Site, equal, eventually

LAYOUT = """
cluster: studio
pools:
  one:
    handler: 'cat data/a; echo "$NAMED$OTHER"'
    sandbox: true
    allow_read: [data]
    allow_env: [NAMED]
  two:
    handler: 'cp -p ~/.fonts/brand copy && chmod 0 copy && cat copy'
    sandbox: true
    allow_home: [.fonts]
    ignore_chmod: true
"""


def says(words, code, text):
    (site.folder / "run.log").write_text("")
    site.run("zhit", *words.split(), code=code)
    assert text in site.log("run"), site.log("run")


with Site() as site:
    for flag in "--allow-read .", "--allow-write .", "--allow-home .fonts", "--allow-env NAME", "--allow-network", "--ignore-chmod":
        says(f"worker {flag} -- cat", 2, f"{flag.split()[0]} needs a sandbox: add --sandbox")
    says("worker --sandbox --allow-write missing -- cat", 2, "cannot let the sandbox write missing: No such file")
    says("worker --sandbox --allow-env NAME=value -- cat", 2, 'write only the name "NAME"')
    says("worker --sandbox --builtin echo", 2, "the builtin echo is part of zhit")
    says("serve --sandbox --listen a.sock --connect ./b.sock", 2, "zhit only connects to this server")
    says("client --sandbox x", 2, "a client has a sandbox only with --local --handler")
    site.write("server.sh", "exit 0")
    says("serve --sandbox --listen a.sock -- sh server.sh", 2, "it runs in a sandbox; to list what this refuses: strace")
    assert "the sandbox cannot read server.sh; if the program needs it, add --allow-read server.sh" in site.log("run")
    site.write("script", f"#!{site.write('shell', '')}").chmod(0o755)
    says("serve --sandbox --listen a.sock -- ./script", 2, f"the sandbox cannot read {site.folder}/shell")
    says("worker --sandbox --allow-write ./ -- cat", 2, "its new files would be lost")
    site.write("out/file", "").with_name("link").symlink_to("../script")
    local = "client --local --sandbox --handler true x"
    says(f"{local} --allow-write out --allow-read out/link", 0, "the name out/link, because it leads through a directory")
    says(f"{local} --allow-read out/../script", 0, "the name out/../script, because it starts in another directory")
    says("client --local --sandbox --handler false x", 1, "exit 1; it runs in a sandbox; to list what this refuses: strace")

    site.env["HOME"] = home = str(site.write("home/.fonts/brand", "brand").parents[1])
    for path in home, ".", "../out", "/usr", f"{home}/.fonts/../../out":
        says(f"{local} --allow-home {path}", 2, f"it is not below the home directory {home}")
    says(f"{local} --allow-home .cache", 2, f"create {home}/.cache, or correct the path")
    site.write("home/out/file", "")
    says(f"{local} --allow-write out --allow-home out/file", 2, "cannot let the sandbox use both out and ~/out/file")
    says(f"{local} --allow-env HOME", 0, "--allow-env HOME has no effect")
    says(f"{local} --allow-read {home}/.fonts", 0, f"does not find ~/.fonts there; if it looks there, add --allow-home {home}/.fonts")
    site.write("home/.cache/tool/run", "#!/bin/sh").chmod(0o755)
    for words in (
        f"{local} --allow-read {home}/.fonts --allow-home ~/.fonts",
        f"{local} --allow-read {home}/out",
        f"client --local --sandbox --allow-read {home}/.cache/tool --handler {home}/.cache/tool/run x",
    ):
        says(words, 0, "")
        assert "HOME" not in site.log("run"), site.log("run")

    (site.folder / "zhit").mkdir()
    site.run("zhit", "keygen", "--out", "zhit/key")
    says("client --local --sandbox --allow-read zhit --handler true x", 0, "the sandbox may use zhit, and so zhit's key")
    site.run("zhit", "client", "--local", "--sandbox", "--allow-home", "zhit", "--handler", "true", "x", env={"HOME": str(site.folder)})
    assert f"the sandbox may use {site.folder}/zhit, and so zhit's key" in site.log("run")

    site.write("data/a", "allowed\n")
    site.env["ZHIT_LAYOUT"] = str(site.write("layout.yaml", LAYOUT))
    flags = ["--allow-read", "run", "--allow-write", "layout.yaml", "--on-broadcast", "false"]
    (site.folder / "run").mkdir(mode=0o700, exist_ok=True)
    worker = site.worker("--pool", "one", *flags, env={"NAMED": "named", "OTHER": "other"})
    assert "the sandbox may use run, and so zhit's runtime directory" in site.log("worker")
    assert "the sandbox may use layout.yaml, and so zhit's layout" in site.log("worker")
    equal(site.run("zhit", "client", "--pool", "one", "x"), "allowed\nnamed\n")
    assert "it runs in a sandbox" in site.run("zhit", "broadcast", "--pool", "one", "--format", "json", "x", code=1)

    site.worker("--pool", "two")
    equal(site.run("zhit", "client", "--pool", "two", "x"), "brand\n")
    site.write("next.yaml", LAYOUT.replace("[.fonts]", "[]").replace("chmod: true", "chmod: false"))
    assert "instead of .fonts; ignore_chmod false instead of true: restart its workers" in site.run("zhit", "check", "next.yaml")

    # A new handler gets the same sandbox. A layout with another sandbox changes nothing.
    site.write("layout.yaml", LAYOUT.replace("cat data/a", "echo new"))
    worker.send_signal(signal.SIGHUP)
    eventually("the new handler runs", lambda: site.run("zhit", "client", "--pool", "one", "x") == "new\nnamed\n")
    site.write("next.yaml", LAYOUT.replace("[NAMED]", "[NAMED, OTHER]"))
    assert "allow_env NAMED, OTHER instead of NAMED: restart its workers" in site.run("zhit", "check", "next.yaml")
    (site.folder / "next.yaml").replace(site.folder / "layout.yaml")
    worker.send_signal(signal.SIGHUP)
    eventually("the worker refuses the layout", lambda: "the sandbox has changed; restart the worker" in site.log("worker"))
    equal(site.run("zhit", "client", "--pool", "one", "x"), "new\nnamed\n")
