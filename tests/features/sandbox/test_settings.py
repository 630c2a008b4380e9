"""The flags and keys of a sandbox: what zhit refuses, what it warns of, and what a reload does."""

import signal

import pytest
from support import eventually

pytestmark = pytest.mark.needs("landlock")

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
LOCAL = "client --local --sandbox --handler true x"


def says(site, words, code, text):
    (site.folder / "run.log").write_text("")
    site.run("zhit", *words.split(), code=code)
    assert text in site.log("run")


@pytest.fixture
def home(site):
    site.env["HOME"] = home = str(site.write("home/.fonts/brand", "brand").parents[1])
    site.write("out/file", "")
    site.write("home/out/file", "")
    return home


@pytest.fixture
def start_one(site, home):
    """Installs the layout, and returns a function that starts a worker for the pool `one`."""
    site.write("data/a", "allowed\n")
    site.env["ZHIT_LAYOUT"] = str(site.write("layout.yaml", LAYOUT))
    return lambda *flags: site.worker("--pool", "one", *flags, env={"NAMED": "named", "OTHER": "other"})


@pytest.mark.parametrize(
    "flag", ["--allow-read .", "--allow-write .", "--allow-home .fonts", "--allow-env NAME", "--allow-network", "--ignore-chmod"]
)
def test_a_permission_without_a_sandbox_is_refused(site, flag):
    says(site, f"worker {flag} -- cat", 2, f"{flag.split()[0]} needs a sandbox: add --sandbox")


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("worker --sandbox --allow-write missing -- cat", "cannot let the sandbox write missing: No such file"),
        ("worker --sandbox --allow-env NAME=value -- cat", 'write only the name "NAME"'),
        ("worker --sandbox --builtin echo", "the builtin echo is part of zhit"),
        ("serve --sandbox --listen a.sock --connect ./b.sock", "zhit only connects to this server"),
        ("client --sandbox x", "a client has a sandbox only with --local --handler"),
        ("worker --sandbox --allow-write ./ -- cat", "its new files would be lost"),
    ],
)
def test_a_sandbox_that_cannot_work_is_refused(site, words, text):
    says(site, words, 2, text)


def test_a_server_that_cannot_read_its_script_gets_the_missing_flag(site):
    site.write("server.sh", "exit 0")
    says(site, "serve --sandbox --listen a.sock -- sh server.sh", 2, "it runs in a sandbox; to list what this refuses: strace")
    assert "the sandbox cannot read server.sh; if the program needs it, add --allow-read server.sh" in site.log("run")


def test_an_interpreter_that_the_sandbox_cannot_read_is_named(site):
    site.write("script", f"#!{site.write('shell', '')}").chmod(0o755)
    says(site, "serve --sandbox --listen a.sock -- ./script", 2, f"the sandbox cannot read {site.folder}/shell")


def test_a_path_whose_name_will_not_work_in_the_sandbox_causes_a_warning(site):
    site.write("script", "")
    site.write("out/file", "").with_name("link").symlink_to("../script")
    says(site, f"{LOCAL} --allow-write out --allow-read out/link", 0, "the name out/link, because it leads through a directory")
    says(site, f"{LOCAL} --allow-read out/../script", 0, "the name out/../script, because it starts in another directory")


def test_a_failed_handler_gets_advice_on_finding_what_was_refused(site):
    says(site, "client --local --sandbox --handler false x", 1, "exit 1; it runs in a sandbox; to list what this refuses: strace")


def test_allow_home_refuses_paths_that_are_not_below_the_home_directory(site, home):
    for path in home, ".", "../out", "/usr", f"{home}/.fonts/../../out":
        says(site, f"{LOCAL} --allow-home {path}", 2, f"it is not below the home directory {home}")


def test_allow_home_refuses_a_missing_path(site, home):
    says(site, f"{LOCAL} --allow-home .cache", 2, f"create {home}/.cache, or correct the path")


def test_paths_that_would_get_the_same_name_are_refused(site, home):
    says(site, f"{LOCAL} --allow-write out --allow-home out/file", 2, "cannot let the sandbox use both out and ~/out/file")


def test_allow_env_home_causes_a_warning(site, home):
    says(site, f"{LOCAL} --allow-env HOME", 0, "--allow-env HOME has no effect")


def test_allow_read_of_a_hidden_folder_in_the_home_directory_suggests_allow_home(site, home):
    says(site, f"{LOCAL} --allow-read {home}/.fonts", 0, f"does not find ~/.fonts there; if it looks there, add --allow-home {home}/.fonts")


def test_allow_home_is_not_suggested_where_it_would_not_help(site, home):
    site.write("home/.cache/tool/run", "#!/bin/sh").chmod(0o755)
    for words in (
        f"{LOCAL} --allow-read {home}/.fonts --allow-home ~/.fonts",
        f"{LOCAL} --allow-read {home}/out",
        f"client --local --sandbox --allow-read {home}/.cache/tool --handler {home}/.cache/tool/run x",
    ):
        says(site, words, 0, "")
        assert "HOME" not in site.log("run")


def test_a_sandbox_that_would_reach_zhits_key_is_refused(site):
    (site.folder / "zhit").mkdir()
    says(site, f"{LOCAL} --allow-read zhit", 0, "")
    site.run("zhit", "keygen", "--out", "zhit/key")
    says(site, f"{LOCAL} --allow-read zhit", 2, "cannot let the sandbox use zhit: it would reach zhit's secret key")
    site.run("zhit", *LOCAL.split(), "--allow-home", "zhit", env={"HOME": str(site.folder)}, code=2)
    assert f"cannot let the sandbox use {site.folder}/zhit: it would reach zhit's secret key" in site.log("run")


@pytest.mark.usefixtures("start_one")
@pytest.mark.parametrize(
    ("flag", "cause"),
    [
        ("--allow-read run", "use run: it would reach zhit's runtime directory"),
        ("--allow-read to-run", "use to-run: it would reach zhit's runtime directory"),
        ("--allow-read homes", "use homes: it would reach zhit's directories of other sandboxes"),
        ("--allow-write layout.yaml", "write layout.yaml: it could change zhit's layout"),
        ("--allow-write out --layout out/link.yaml", "write out: it could change zhit's layout"),
    ],
)
def test_a_sandbox_that_would_reach_zhits_files_is_refused(site, flag, cause):
    (site.folder / "run").mkdir(mode=0o700, exist_ok=True)
    (site.folder / "to-run").symlink_to("run")
    (site.folder / "out/link.yaml").symlink_to("../layout.yaml")
    site.env["TMPDIR"] = str(site.write("homes/file", "").parent)
    says(site, f"worker --pool one {flag}", 2, f"cannot let the sandbox {cause}")


def test_the_remedy_for_a_local_client_is_to_move_tmpdir(site):
    site.env["TMPDIR"] = str(site.write("homes/file", "").parent)
    says(site, f"{LOCAL} --allow-read homes", 2, "allow a narrower path, or move TMPDIR")
    site.env["TMPDIR"] = str(site.write("moved/file", "").parent)
    says(site, f"{LOCAL} --allow-read homes", 0, "")


def test_a_sandbox_may_read_the_layout_and_use_a_neighbour_of_other_sandboxes(site, start_one):
    site.env["TMPDIR"] = str(site.write("homes/shared/file", "").parents[1])
    start_one("--allow-read", "layout.yaml", "--allow-read", "data", "--allow-write", "homes/shared")
    assert site.run("zhit", "client", "--pool", "one", "x") == "allowed\nnamed\n"


def test_a_layout_allows_files_and_variables(site, start_one):
    start_one()
    assert site.run("zhit", "client", "--pool", "one", "x") == "allowed\nnamed\n"


def test_a_broadcast_command_runs_in_the_sandbox(site, start_one):
    start_one("--on-broadcast", "false")
    assert "it runs in a sandbox" in site.run("zhit", "broadcast", "--pool", "one", "--format", "json", "x", code=1)


@pytest.mark.usefixtures("start_one")
def test_a_layout_allows_home_folders_and_ignores_chmod_until_a_restart(site):
    site.worker("--pool", "two")
    assert site.run("zhit", "client", "--pool", "two", "x") == "brand\n"
    site.write("next.yaml", LAYOUT.replace("[.fonts]", "[]").replace("chmod: true", "chmod: false"))
    assert "instead of .fonts; ignore_chmod false instead of true: restart its workers" in site.run("zhit", "check", "next.yaml")


def test_a_reloaded_handler_gets_the_same_sandbox(site, start_one):
    worker = start_one("--allow-write", "out")
    site.write("layout.yaml", LAYOUT.replace("cat data/a", "echo new"))
    worker.send_signal(signal.SIGHUP)
    eventually("the new handler runs", lambda: site.run("zhit", "client", "--pool", "one", "x") == "new\nnamed\n")


def test_a_reload_with_another_sandbox_changes_nothing(site, start_one):
    worker = start_one("--allow-write", "out")
    site.write("next.yaml", LAYOUT.replace("cat data/a", "echo new").replace("[NAMED]", "[NAMED, OTHER]"))
    assert "allow_env NAMED, OTHER instead of NAMED: restart its workers" in site.run("zhit", "check", "next.yaml")
    (site.folder / "next.yaml").replace(site.folder / "layout.yaml")
    worker.send_signal(signal.SIGHUP)
    eventually("the worker refuses the layout", lambda: "the sandbox has changed; restart the worker" in site.log("worker"))
    assert site.run("zhit", "client", "--pool", "one", "x") == "allowed\nnamed\n"
