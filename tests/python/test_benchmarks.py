"""The statistics and the method of the benchmarks, with simulated machines and peers."""

import importlib
import random
from pathlib import Path

import pytest


@pytest.fixture
def benches(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "benches")
    import ratios
    import rounds

    return ratios, rounds


def race(benches, seed, factor, noise, **limits):
    """The machine's speed drifts, and now and then something disturbs a turn. Returns the ratio and the number of rounds."""
    (ratios, rounds), chance, speed = benches, random.Random(seed), 1.0

    def turn(subject):
        nonlocal speed
        speed *= chance.lognormvariate(0, noise / 2)
        return speed * chance.lognormvariate(0, noise) * (factor if subject == "ours" else 1) * (2 if chance.random() < noise else 1)

    figures = rounds.Plan("", rounds.MOST_ROUNDS, 1, **limits).medians("", ("ours", "theirs"), turn, [("ours", "theirs")])
    return ratios.Ratio.of(figures["ours"], figures["theirs"]), len(figures["ours"].rounds)


def test_a_tenth_is_told_from_noise(benches):
    found = {factor: [race(benches, seed, factor, 0.05)[0] for seed in range(100)] for factor in (1, 1.1)}
    assert sum(ratio.low <= 1 <= ratio.high for ratio in found[1]) >= 90
    assert sum(ratio.low > 1 for ratio in found[1.1]) >= 90


def test_rounds_go_on_until_the_ratio_is_narrow_or_the_limit_is_reached(benches):
    ratios, rounds = benches
    (calm, few), (usual, more), (wild, most) = (race(benches, 1, 2, noise) for noise in (0.001, 0.06, 0.5))
    assert ratios.LEAST_ROUNDS == few < more < most == rounds.MOST_ROUNDS
    assert max(calm.spread, usual.spread) <= ratios.NARROW < wild.spread
    assert str(calm) == "2.00 ± 0 %"
    assert race(benches, 1, 2, 0.5, row_seconds=-1)[1] == ratios.LEAST_ROUNDS


def test_too_few_rounds_claim_no_spread(benches):
    ratios, _ = benches
    ratio = ratios.Ratio.of(ratios.Figure.of([3] * 5), ratios.Figure.of([2] * 5))
    assert (str(ratio), ratio.low < 1 < ratio.high) == ("1.50", True)


@pytest.fixture
def load(benches):
    return importlib.import_module


class ScriptedPeer:
    """Gives these answers to its requests, in order, and then repeats the last one. None is a failure."""

    def __init__(self, *answers, processes=1):
        self.answers, self.processes = list(answers), processes

    def page(self, data, calls):
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        if answer is None:
            raise ConnectionError
        return [answer]


def test_a_recovery_lasts_until_a_new_process_answers(load):
    peer = ScriptedPeer(100, None, None, None, 101, "not asked")
    assert isinstance(load("pool.faults").fault(peer, "crash", 60), float)
    assert peer.answers == ["not asked"]


def test_a_survivor_does_not_count_as_a_recovery(load):
    fault = load("pool.faults").fault
    with pytest.raises(SystemExit, match="a survivor would answer"):
        fault(ScriptedPeer(100, None, 101, processes=2), "crash", 60)
    with pytest.raises(SystemExit, match="the old process has answered"):
        fault(ScriptedPeer(100, None, 100), "hang", 60)


def test_measuring_one_section_keeps_the_figures_and_versions_of_the_others(load):
    page, run = load("page"), load("run")
    headings = [section.heading for section in load("sections").SECTIONS.values()]
    before = run.PAGE.read_text()
    result = page.Page(before, headings, load("rounds").Sizes())
    assert result.text() == before
    result.replace("Jobs", ["a new version", "new figures"])
    assert page.sections_of(result.text()) == {**page.sections_of(before), "Jobs": "a new version\n\nnew figures"}


def test_the_readme_shows_the_rivals_of_each_row_and_agrees_with_the_page(load):
    readme, page, run = load("readme"), load("page"), load("run")
    figures = {"zhit": "567 ms", "a lock": "2 µs", "slow": "1.1 s", "fast": "82 ms"}
    sections = {"Faults": page.table(["crash"], map(list, figures.items())) + "\n\n<!-- The README's margin for crash: 5 % -->"}
    row = readme.Row("recovery", "Faults", "crash", "zhit", ("fast", "slow"))
    assert readme.line(row, sections) == ["recovery", "567 ms", "fast 82 ms, slow 1.1 s"]
    assert run.current_readme() == run.README.read_text()


@pytest.mark.parametrize(
    ("rounds", "suffix"),
    [([1.1, 1, 1, 1, 1, 1], ""), ([1.25, 1, 1, 1, 1, 1], ", ± 25 %"), ([1, 1], ", too few rounds for a margin")],
)
def test_a_row_of_the_readme_prints_its_margin_only_if_it_is_wide(load, rounds, suffix):
    readme, page, figure = load("readme"), load("page"), load("ratios").Figure.of
    table = page.table(["crash"], [["zhit", "1 s"], ["rival", "2 s"]])
    note = readme.margin_note("crash", {"zhit": figure(rounds), "rival": figure([2] * len(rounds))}, "zhit", "rival")
    title, _, _ = readme.line(readme.Row("recovery", "Faults", "crash", "zhit", ("rival",)), {"Faults": f"{table}\n\n{note}"})
    assert title == f"recovery{suffix}"
