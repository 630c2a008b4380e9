"""The statistics and the method of the benchmarks, with simulated machines and peers."""

import dataclasses
import importlib
import math
import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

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


@pytest.mark.parametrize(
    ("numbers", "verdict", "text"),
    [
        ((0.7, 0.58, 0.85), "faster", "0.70 (0.58–0.85)"),
        ((1.66, 1.1, 2.76), "slower", "1.66 (1.10–2.76)"),
        ((1.13, 0.9, 1.59), "no clear difference", "no clear difference"),
        ((0.53, 0.3, 1.04), "no clear difference", "no clear difference"),
        ((0.98, 0.97, 0.996), "no clear difference", "no clear difference"),
        ((1.02, 1.004, 1.03), "no clear difference", "no clear difference"),
        ((3, 0, math.inf), "no clear difference", "3.00 (no margin)"),
    ],
)
def test_a_ratio_wins_or_loses_only_if_its_margin_excludes_1(load, numbers, verdict, text):
    ratio = load("ratios").Ratio(*numbers)
    assert (ratio.verdict, ratio.text) == (verdict, text)


def test_the_summary_counts_for_each_baseline_and_names_the_extremes(load):
    summary, figure = load("summary"), load("ratios").Figure.of
    tally = summary.Tally("Some jobs")
    for name, seconds in {"small win": 0.8, "large win": 0.25, "tie": 1, "loss": 1.04}.items():
        tally.times(name, "one", figure([seconds] * 6), figure([1] * 6))
    assert tally.rates("rate", "other", figure([10] * 6), figure([20] * 6)) == "2.00 (2.00–2.00)"
    opening, table = summary.blocks(tally.comparisons)
    assert opening.startswith("Of 5 comparisons, zhit wins 2 and loses 2.")
    assert table.splitlines()[2:] == [
        "| one | 2, up to 4.0× ([large win](#some-jobs)) | 1 | 1, by 1.04× ([loss](#some-jobs)) |",
        "| other | – | – | 1, by 2.0× ([rate](#some-jobs)) |",
    ]


def test_the_summary_counts_a_peer_whose_ratio_is_not_printed(load: Callable[[str], Any]) -> None:
    tally, figure = load("summary").Tally("Round trips"), load("ratios").Figure.of
    times = {"zhit": figure([2] * 6), "baseline": figure([4] * 6), "other": figure([1] * 6)}
    load("page").times_table(tally, {"call": times}, "baseline", "other", "not measured")
    assert {one.baseline: one.ratio.verdict for one in tally.comparisons} == {"baseline": "faster", "other": "slower"}


def test_the_rows_of_the_readme_run_at_full_length_and_a_plan_records_its_limits(benches):
    _, rounds = benches
    plan = rounds.Plan("", rounds.MOST_ROUNDS, 0.4, row_seconds=3)
    assert [plan.for_row(is_in_readme).scale for is_in_readme in (False, True)] == [0.4, 1]
    for is_in_readme in False, True:
        plan.for_row(is_in_readme).in_turns("", ["zhit"], len)
    assert plan.limits == {rounds.OTHER_ROWS: 3, rounds.README_ROWS: rounds.ROW_SECONDS}


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        ({"A": {"other rows": 3}, "B": {"other rows": 3}}, "3 s"),
        ({"A": {"other rows": 3, "the README's rows": 30}, "B": {"other rows": 3}}, "30 s for the README's rows and 3 s for other rows"),
        (
            {"A": {"other rows": 12}, "B": {"other rows": 30, "a crash": math.inf}, "C": {"other rows": 30}},
            "unlimited for a crash and 30 s for other rows (but 12 s in [A](#a))",
        ),
    ],
)
def test_the_method_states_the_limits_that_the_rows_had(load, limits, expected):
    assert load("page").time_limits(limits) == f"The time allowed was {expected}."


def simulated_records(load, factor, noise=0.0, rounds=6):
    """Returns records for the README's sections, in which zhit takes `factor` times as long as each peer."""
    rpc, pool, jobs, shell = (load(f"{name}.measure") for name in ("rpc", "pool", "jobs", "shell"))
    sizes, figure = load("rounds").Sizes(), load("ratios").Figure.of

    def figures(subjects, power=1):
        ours = [factor * (1 + noise) ** (-1) ** number / 1000 for number in range(rounds)]
        return {name: figure([one**power for one in (ours if "zhit" in name else [1 / 1000] * rounds)]) for name in subjects}

    results = {
        "rpc": {language: {row: figures(rpc.SUBJECTS) for row in rpc.loads(sizes)} for language in rpc.CLIENTS},
        "python": pool.Results(
            {row: figures(pool.PEERS, -1 if row == "pdfium" else 1) for row in pool.TURN_SECONDS},
            {kind: figures(pool.PAIR) for kind in ("rows", "frame", "dict")},
            {peer: {"caller": sizes.large_bytes} for peer in pool.PEERS},
        ),
        "jobs": {batch: figures(jobs.PEERS, -1) for batch in jobs.BATCHES},
        "shell": {
            shell.CALL: figures(["zhit", shell.GEARMAN]),
            shell.FROM_FILE: figures(["zhit", shell.SOCAT]),
            shell.broadcast_title(sizes.broadcast_workers): figures(["zhit", shell.PDSH]),
        },
    }
    record = load("records").Record
    return {name: record(("today", "zhit 1"), ("peer 1",), False, {"other rows": 3}, sizes, one) for name, one in results.items()}


def generated(load, records):
    """Returns the page, the chart and the README's part."""
    return [text for _, text in load("run").texts(records, Path("page.md"))]


@pytest.mark.parametrize(
    ("factor", "noise", "cell", "opening"),
    [
        (0.5, 0, "0.50 (0.50–0.50)", "zhit wins 120 and loses 0."),
        (2, 0, "2.00 (2.00–2.00)", "zhit wins 0 and loses 120."),
        (1.13, 0.4, "no clear difference", "zhit wins 0 and loses 0."),
    ],
)
def test_the_page_the_chart_and_the_readme_give_the_same_verdict(load, factor, noise, cell, opening):
    page, chart, costs = generated(load, simulated_records(load, factor, noise))
    summary, _, sections = page.partition("## Method")
    assert f"Of 120 comparisons, {opening}" in summary
    peers = [line.split("|")[1].strip() for line in summary.splitlines() if line.startswith("|")][2:]
    assert ", ".join(peers) == "Ice, gRPC, pinned pebble, pebble, ProcessPoolExecutor, managers, Pyro5, RPyC, gearman, socat, pdsh"
    assert sections.count(f"| {cell} ") == 30
    assert chart.count(f">{cell}<") == 48
    assert ('class="slower"' in chart) == (factor == 2)
    without_margin = cell.partition(" (")[0]
    assert [line.endswith(f"| {without_margin} |") for line in costs.splitlines() if line.startswith("|")][2:] == [True] * 3
    assert len(costs.split()) <= 110


def test_the_page_shows_ordinary_results_once_they_are_measured(load: Callable[[str], Any]) -> None:
    records, figure = simulated_records(load, 2), load("ratios").Figure.of
    assert "| `map`, 0 ms, `chunksize=64`, dataclasses |" in (page := generated(load, records)[0])
    assert "tuples" not in page
    tuples = {load("pool.measure").SANDBOXED: figure([0.2] * 6), "zhit": figure([0.01] * 6)}
    records["python"] = dataclasses.replace(records["python"], results=dataclasses.replace(records["python"].results, tuples=tuples))
    assert "20,000 tuples of three values takes 200 ms with a sandbox and 10 ms without" in generated(load, records)[0].replace("\n", " ")


def test_too_few_rounds_print_no_margin(load):
    assert all("2.00 (no margin)" in text for text in generated(load, simulated_records(load, 2, rounds=1)))


def test_the_readme_shows_the_rival_of_each_row_and_keeps_its_other_text(load):
    readme = load("readme")
    assert "| broadcast to 20 workers | 500 µs | pdsh 1.0 ms |" in readme.costs(simulated_records(load, 0.5))
    assert readme.with_costs(f"a\n{readme.BEGIN}\nold\n\n## b\n", "new") == f"a\n{readme.BEGIN}\nnew\n\n## b\n"


def test_saved_records_give_the_same_files(load, tmp_path):
    records, saved = load("records"), simulated_records(load, 0.5, 0.25)
    saved["jobs"] = dataclasses.replace(saved["jobs"], limits={"other rows": math.inf})
    records.save(tmp_path / "results.json", saved)
    assert generated(load, records.load(tmp_path / "results.json")) == generated(load, saved)


def test_a_run_keeps_the_figures_and_versions_of_other_sections_and_survives_a_failure(load, tmp_path, monkeypatch):
    run, records, sections, rounds = map(load, ("run", "records", "sections", "rounds"))
    file, before = tmp_path / "page.md", simulated_records(load, 0.5)
    records.save(run.results_of(file), before)
    monkeypatch.setattr(run, "conditions_of", lambda _: ("tomorrow", "zhit 1"))

    def fail(_):
        raise SystemExit("cannot measure")

    def succeed(plan):
        plan.in_turns("", [], len)
        return sections.Report(["peer 2"], simulated_records(load, 2)["jobs"].results, [])

    chosen = {name: dataclasses.replace(sections.SECTIONS[name], measure=how) for name, how in (("rpc", fail), ("jobs", succeed))}
    with pytest.raises(SystemExit, match="these sections: rpc;"):
        run.run(rounds.Plan("", 1, 1, rounds.TINY), chosen, file)
    old, new = (dict(part.split("\n", 1) for part in text.split("\n## ")[1:]) for text in (generated(load, before)[0], file.read_text()))
    assert [heading for heading in old if old[heading] != new[heading]] == ["Method", "Jobs"]
    assert "This section was measured separately: tomorrow. Its peers were peer 2." in new["Jobs"]
    assert "3 s for other rows (but 30 s in [Jobs](#jobs))" in new["Method"].replace("\n", " ")


def test_the_page_the_chart_and_the_readme_agree_with_the_saved_results(load):
    run = load("run")
    assert load("records").load(run.RESULTS).keys() == run.SECTIONS.keys(), "measure the missing sections with benches/run.py"
    assert run.stale_files() == [], "run benches/run.py --render"
