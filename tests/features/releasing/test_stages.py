""".ci/release skips what has passed, and repeats what a change can affect. The stages' commands are replaced by scripts that keep a ledger."""

import os
import shutil
import signal
import subprocess
import sys

import pytest
from support import ROOT

pytestmark = pytest.mark.needs("git")

COMMANDS = (
    ".ci/run",
    "examples/kubernetes/check",
    "packaging/check-dependencies",
    "packaging/check-packages",
    "packaging/release",
    "tests/replay_previous_release.py",
)
COMMAND = """#!/bin/sh
echo "$0 $*" >>"$LEDGER"
case "$0 $*" in
*"${FAIL:-never}"*) echo 'the cause'; exit 1 ;;
*"${HANG:-never}"*) exec 3>"$PIPE"; exec sleep 600 ;;
*"${EDIT:-never}"*) echo >>src/main.rs; git commit -qam Edit ;;
esac
"""
TIER = ["python39", "python314", "python314t", "python315", "python-modes", "search", "release-rest"]
RUST, BUILD, REPLAY = ["analysis", "fuzzing"], ["packages", "install"], ["previous"]


class Checkout:
    def __init__(self, folder):
        self.top, self.ledger = folder / "zhit", folder / "ledger"
        self.env = {**os.environ, "PATH": f"{self.top}/bin:{os.environ['PATH']}", "LEDGER": str(self.ledger), "KUBERNETES_CHECK": "r t"}
        self.command = [sys.executable, str(self.top / ".ci/release")]
        for path in COMMANDS:
            self.write(path, COMMAND)
        self.write("bin/rustc", "#!/bin/sh\necho rustc ${RUST:-1}\n")
        self.write("Cargo.toml", 'version = "1.2.3"\n')
        self.write("CHANGELOG.md", "# Changelog\n\n## 1.2.3 (2027-01-04)\n")
        self.write(".gitignore", "/target\n")
        self.write("src/main.rs", "")
        shutil.copy(ROOT / ".ci/release", self.top / ".ci")
        self.git("init", "-q")
        self.git("config", "user.name", "test")
        self.git("config", "user.email", "test@example.com")
        self.commit()

    def write(self, path, text):
        file = self.top / path
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open("a") as opened:
            opened.write(text)
        file.chmod(0o755)

    def git(self, *words):
        subprocess.run(["git", *words], cwd=self.top, check=True)

    def commit(self):
        self.git("add", "-A")
        self.git("commit", "-qm", "Change")

    def run(self, *words, code=0, **env):
        self.ledger.write_text("")
        ended = subprocess.run([*self.command, *words], env={**self.env, **env}, capture_output=True, text=True, check=False)
        assert ended.returncode == code, ended
        return ended.stdout + ended.stderr

    def ran(self):
        return self.ledger.read_text().splitlines()

    def due(self, **env):
        rows = map(str.split, self.run("--list", "--skip", "advisories", **env).splitlines())
        return [row[0] for row in rows if row[1] == "due"]


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_a_change_repeats_only_the_stages_that_depend_on_it(checkout):
    checkout.run()
    assert checkout.ran().count("packaging/release ") == 1
    checkout.run()
    assert checkout.ran() == ["packaging/check-dependencies advisories"]
    everything = [*RUST, *BUILD, *REPLAY, *TIER]
    assert checkout.due(RUST="2") == [*everything, "kubernetes"]
    checkout.commit()
    without_search = [name for name in TIER if name != "search"]
    for path, due in {
        "CHANGELOG.md": REPLAY,
        "CONTRIBUTING.md": [],
        "benches/results.json": [],
        "benches/ratios.py": without_search[:-1],
        "docs/c.md": [*BUILD, *without_search],
        "tests/python/test_jobs.py": without_search,
        "tests/simulation/search.rs": [*RUST, "search", "release-rest"],
        "tests/features/test_exits.py": ["release-rest"],
        "tests/replay_previous_release.py": REPLAY,
        "python/zhit/pool.py": [*BUILD, *REPLAY, *without_search],
        "tests/system/recipes.md": ["install", *without_search],
        "libraries/conformance/drivers/c/driver.c": [*RUST, *BUILD, *REPLAY, *without_search],
        "libraries/c/zhit.hpp": [*RUST, *BUILD, *REPLAY, *without_search],
        "libraries/c/zhit.h": [*RUST, *BUILD, *REPLAY, *without_search, "kubernetes"],
        "libraries/python/zhit.py": [*BUILD, *REPLAY, *without_search, "kubernetes"],
        "src/worker/crashes.rs": [*RUST, *BUILD, *REPLAY, *without_search, "kubernetes"],
        "src/runtime/state.rs": [*everything, "kubernetes"],
        "Cargo.lock": [*everything, "kubernetes"],
        "libzmq/build.rs": [*everything, "kubernetes"],
        "a new file": everything,
        "examples/kubernetes/zhit.yaml": [*RUST, *BUILD, *REPLAY, *without_search, "kubernetes"],
    }.items():
        checkout.write(path, "\n")
        checkout.commit()
        assert checkout.due() == due, path
        checkout.git("reset", "-q", "--hard", "HEAD~")


def test_a_killed_run_stops_its_stage_and_resumes_there(checkout, tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe")
    env = {**checkout.env, "HANG": "fuzzing", "PIPE": str(pipe)}
    with subprocess.Popen(checkout.command, env=env, stdout=subprocess.DEVNULL) as release, pipe.open() as held_by_stage:
        release.terminate()
        assert held_by_stage.read() == ""
    assert release.returncode == 128 + signal.SIGTERM
    checkout.run("--skip", "advisories")
    assert checkout.ran()[0] == ".ci/run fuzzing"


def test_a_failure_stops_the_run_and_goes_first_next_time(checkout):
    assert "the cause\nsearch: FAILED" in checkout.run("search", "release-rest", FAIL="search", code=1)
    assert len(checkout.ran()) == 1
    checkout.run()
    assert checkout.ran()[0] == ".ci/run release-tests -- release::search::"


def test_another_machine_rebuilds_the_packages_only_if_a_stage_uses_them(checkout):
    checkout.run("packages")
    shutil.rmtree(checkout.top / "target")
    checkout.run("packages", "search")
    assert len(checkout.ran()) == 1
    checkout.run("install", "previous")
    assert [line.split()[0] for line in checkout.ran()] == ["packaging/release", "packaging/check-packages", COMMANDS[-1]]


def test_a_time_limit_postpones_stages_that_took_longer_or_never_ran(checkout):
    checkout.write(".ci/passed", "analysis old 2027-01-01 30\nfuzzing old 2027-01-01 5\n")
    assert "no time was left for: analysis search\n" in checkout.run("--minutes", "10", *RUST, "search", code=3)
    assert checkout.ran() == [".ci/run fuzzing"]


def test_only_committed_files_that_stay_unchanged_can_pass(checkout):
    assert "its files changed while it ran" in checkout.run("fuzzing", EDIT="fuzzing", code=2)
    assert "fuzzing" in checkout.due()
    checkout.write("stray", "")
    assert "?? stray" in checkout.run(code=2)
    assert not checkout.ran()


def test_a_tag_needs_its_version_its_notes_and_every_pass(checkout):
    checkout.run("--skip", "search")
    assert checkout.run("--verify", "refs/tags/v1.2.3", code=1).endswith("compiler: search\n")
    checkout.run()
    checkout.run("--verify", "refs/tags/v1.2.3")
    assert not checkout.ran()
    assert "the tag must be v1.2.3" in checkout.run("--verify", "v1.2.4", code=1)
    (checkout.top / "CHANGELOG.md").write_text("## Unreleased\n\n## 1.2.3 (2027-01-04)\n")
    checkout.commit()
    assert "CHANGELOG.md must begin" in checkout.run("--verify", "v1.2.3", code=1)
