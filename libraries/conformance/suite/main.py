"""The command line, and the report."""

from __future__ import annotations

import argparse
import itertools
import signal
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

from .calls import CallsClientPlayer, CallsServerPlayer
from .client import ClientPlayer
from .driver import Player, SetupError
from .notation import Conversation, NotationError, Step, Variant, load
from .server import ServerPlayer
from .wire import Mismatch, Silence

PATIENCE = 30
SILENCES_MAX = 3  # Each one takes the whole patience, so the run ends after so many.
LATE_PLAYS_MAX = 5  # So often a conversation begins again if this program was too slow for the library.
SHOWN_LINES = 24
FOLDER_BYTES_MAX = 70  # The path of a socket has at most 103 bytes on some systems.

PLAYERS: dict[str, Callable[[Sequence[str], Path, float], Player]] = {
    "client": ClientPlayer,
    "server": ServerPlayer,
    "calls-client": CallsClientPlayer,
    "calls-server": CallsServerPlayer,
    "methods-server": CallsServerPlayer,
}

USAGE = "%(prog)s {client,server,calls-client,calls-server,methods-server} [OPTIONS] -- COMMAND..."
DESCRIPTION = """\
Tests whether a client or server follows the protocol of zhit (docs/sockets.md),
or the format for calls (docs/calls.md).
COMMAND starts a driver: a small program around your library, as described in the
README.md beside this program."""
EPILOG = """\
examples:
  %(prog)s client -- ruby driver.rb
  %(prog)s server --only "Incomplete frames" -- ./driver
  %(prog)s client --list

exit codes:
  0  all conversations have passed, or need an ability that the driver lacks
  1  a conversation has failed
  2  the tests could not run"""


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(usage=USAGE, description=DESCRIPTION, epilog=EPILOG, formatter_class=argparse.RawTextHelpFormatter)
    add = parser.add_argument
    add("role", choices=PLAYERS, metavar="ROLE", help="what your library is")
    add(
        "--only", metavar="TEXT", action="append", help="play only conversations with TEXT in their group, title\nor rules; may be repeated"
    )
    add("--skip", metavar="TEXT", action="append", default=[], help="do not play these conversations; may be repeated")
    add("--require", metavar="ABILITY", action="append", default=[], help="stop if the driver lacks this ability; may be repeated")
    add("--list", action="store_true", help="list the conversations and their rules, and play none")
    add("--patience", metavar="SECONDS", type=float, default=PATIENCE, help=f"how long to wait for each step (default: {PATIENCE})")
    own = list(itertools.takewhile("--".__ne__, arguments))
    options = parser.parse_args(own)
    options.command = arguments[len(own) + 1 :]
    if not options.command and not options.list:
        parser.error("name the command of your driver after --")
    if not 0 < options.patience < float("inf"):
        parser.error("--patience must be a number above 0")
    return options


def select(options: argparse.Namespace) -> list[Conversation]:
    def has_any(conversation: Conversation, texts: list[str]) -> bool:
        return any(text.lower() in name.lower() for text in texts for name in [conversation.name, *conversation.rules])

    chosen = [each for each in load(options.role) if has_any(each, options.only or [""]) and not has_any(each, options.skip)]
    if not chosen:
        raise SetupError("cannot find such a conversation: --list shows all of them")
    return chosen


class Run:
    """Plays conversations. After a failure, it starts the driver again, so that one fault cannot cause others."""

    def __init__(self, start: Callable[[list[str]], Player], required: set[str]) -> None:
        self.start, self.required = start, required
        self.player: Player | None = None
        self.arguments: list[str] = []  # These follow the driver's command.
        self.reports: list[str] = []
        self.silences = 0
        self.total: Counter[str] = Counter()

    def play_group(self, name: str, conversations: list[Conversation]) -> None:
        results = Counter(self._play(conversation) for conversation in conversations)
        self.total += results
        verdict = "FAILED" if results["failed"] else "ok" if results["passed"] else "-"
        print(f"{verdict:7}{name:19}{_summary(results)}", flush=True)

    def stop(self) -> None:
        if self.player:
            self.player.stop()
        self.player = None

    def _working_player(self) -> Player:
        if not self.player:
            self.player = self.start(self.arguments)
            try:
                self.player.greet()
            except Mismatch as mismatch:
                raise SetupError("\n".join([f"cannot use the driver: got {mismatch}", *self.player.driver.new_output()])) from None
            if missing := self.required - self.player.abilities:
                raise SetupError(f"cannot use the driver: it does not list {', '.join(sorted(missing))} among its abilities")
        return self.player

    def _play(self, conversation: Conversation) -> str:
        if self.silences >= SILENCES_MAX:
            return f"not played after {SILENCES_MAX} timeouts"
        if conversation.serves or self.arguments:  # Such a class keeps a history, so each conversation needs a new process.
            self.stop()
            self.arguments = conversation.serves.split()
        player = self._working_player()
        if missing := set(conversation.needs) - player.abilities:
            return f"skipped without {min(missing)}"
        return "passed" if all(self._passes(conversation, variant) for variant in conversation.variants()) else "failed"

    def _passes(self, conversation: Conversation, variant: Variant, plays_left: int = LATE_PLAYS_MAX) -> bool:
        player, step = self._working_player(), None
        try:
            player.begin(variant, {each.words[0] for each in conversation.steps})
            for step in conversation.steps:
                player.play_step(step)
            step = None
            player.finish()
        except Mismatch as mismatch:
            report = _report(conversation, variant, step, mismatch, player)
            self.stop()
            if player.was_late and plays_left:
                print("the suite was too slow for the library's timeouts, so the conversation begins again", file=sys.stderr)
                return self._passes(conversation, variant, plays_left - 1)
            self.silences += isinstance(mismatch, Silence)
            self.reports.append(report)
            return False
        return True


def _summary(results: Counter[str]) -> str:
    return ", ".join(f"{results[result]} {result}" for result in sorted(results, key=lambda result: (result != "passed", result)))


def _report(conversation: Conversation, variant: Variant, step: Step | None, mismatch: Mismatch, player: Player) -> str:
    facts = {
        "file": f"{conversation.path}:{(step or conversation.steps[-1]).line}",
        "rules": ", ".join(conversation.rules),
        "over": " ".join(variant.addresses) if conversation.addresses else "",
        "parted": "" if variant.position is None else f"after {variant.position} bytes",
        "expected": step.text if step else "a Hit that ends without further requests or replies",
        "got": str(mismatch),
    }
    lines = [f"FAILED {conversation.name}", *(f"  {name + ':':10}{text}" for name, text in facts.items() if text)]
    for title, part in (("what happened", player.transcript.lines), ("the driver's log", player.driver.new_output())):
        if part:
            half = SHOWN_LINES // 2
            shown = part if len(part) <= SHOWN_LINES else [*part[:half], f"... {len(part) - 2 * half} more lines", *part[-half:]]
            lines += [f"  {title}:", *(f"    {line}" for line in shown)]
    return "\n".join(lines)


def play_all(options: argparse.Namespace, conversations: list[Conversation]) -> int:
    parent = None if len(tempfile.gettempdir().encode()) <= FOLDER_BYTES_MAX else "/tmp"
    with tempfile.TemporaryDirectory(prefix="zhit", dir=parent) as folder:
        kind = PLAYERS[options.role]
        run = Run(lambda arguments: kind([*options.command, *arguments], Path(folder), options.patience), set(options.require))
        try:
            for name, group in itertools.groupby(conversations, lambda conversation: conversation.group):
                run.play_group(name, list(group))
        finally:
            run.stop()
            for report in run.reports:
                print(f"\n{report}")
    print(f"\n{len(conversations)} conversation{'s' * (len(conversations) > 1)}: {_summary(run.total)}")
    return 1 if run.reports else 0


def main() -> int:
    options = parse(sys.argv[1:])
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))  # So the driver is killed, too.
    try:
        conversations = select(options)
        if not options.list:
            return play_all(options, conversations)
        for conversation in conversations:
            print(conversation.name + (f" [{', '.join(conversation.rules)}]" if conversation.rules else ""))
    except (NotationError, SetupError) as error:
        print(error, file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    return 0
