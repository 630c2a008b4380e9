"""The statistics and the method of the benchmarks, with simulated machines and peers."""

import dataclasses
import importlib
import math
import random
import re
from functools import partial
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


def test_a_main_row_runs_past_its_time_until_it_can_tell_a_fifth(benches):
    ratios, rounds = benches

    def found(factor, **limits):
        return [race(benches, seed, factor, 0.12, row_seconds=-1, **limits) for seed in range(100)]

    main, equal, other = found(1.2, main_rows={""}), found(1, main_rows={""}), found(1.2)
    assert all(ratio.spread <= ratios.ENOUGH and count >= rounds.LEAST_MAIN_ROUNDS for ratio, count in main)
    assert sum(ratio.verdict == ratios.SLOWER for ratio, _ in main) >= 90 > sum(ratio.verdict == ratios.SLOWER for ratio, _ in other)
    assert sum(ratio.verdict == ratios.SIMILAR for ratio, _ in equal) >= 85


def test_a_main_row_gives_up_in_the_end(benches):
    _, rounds = benches
    plan = rounds.Plan("", rounds.MOST_ROUNDS, 1, main_rows=frozenset(["wild"]))
    assert [plan.has_enough("wild", 20, rounds.MAIN_ROW_SECONDS + extra, 0.5) for extra in (-1, 1)] == [False, True]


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
        ((1.13, 0.9, 1.59), "unclear", "unclear (0.90–1.59)"),
        ((0.53, 0.3, 1.04), "unclear", "unclear (0.30–1.04)"),
        ((0.98, 0.97, 0.996), "about the same", "about the same (0.97–1.00)"),
        ((1.02, 1.004, 1.03), "about the same", "about the same (1.00–1.03)"),
        ((3, 0, math.inf), "unclear", "3.00 (no margin)"),
    ],
)
def test_a_ratio_wins_or_loses_only_if_its_margin_excludes_1(load, numbers, verdict, text):
    ratio = load("ratios").Ratio(*numbers)
    assert (ratio.verdict, ratio.text) == (verdict, text)


def test_a_peer_counts_even_if_its_ratio_is_not_printed(load):
    tally, figure = load("tally").Tally("Round trips"), load("ratios").Figure.of
    times = {"zhit": figure([2] * 6), "baseline": figure([4] * 6), "other": figure([1] * 6)}
    load("page").times_table(tally, load("tally").Task.SHELL, {"call": times}, "baseline", "other", "not measured")
    assert {one.peer: one.ratio.verdict for one in tally.comparisons} == {"baseline": "faster", "other": "slower"}


def simulated_records(load, factor, noise=0.0, rounds=6):
    """Returns the saved records with other figures: in every row, zhit takes `factor` times as long as each peer."""
    figure, full = load("ratios").Figure, load("full.measure")
    our_times = [factor * (1 + noise) ** (-1) ** number / 1000 for number in range(rounds)]

    def rebuilt(value, is_rate, key=""):
        if isinstance(value, figure):
            times = our_times if str(key).startswith(("zhit", "--")) else [1 / 1000] * rounds
            return figure.of([1 / one if is_rate else one for one in times])
        if isinstance(value, full.Turn):
            return value._replace(rate=rebuilt(value.rate, True, key))
        if isinstance(value, dict):
            return {name: rebuilt(one, is_rate or name == "pdfium", name) for name, one in value.items()}
        if dataclasses.is_dataclass(value):
            return type(value)(**rebuilt(vars(value), is_rate))
        if isinstance(value, tuple):
            return getattr(value, "_make", tuple)(rebuilt(one, is_rate) for one in value)
        return value

    return {
        name: dataclasses.replace(record, results=rebuilt(record.results, name in ("jobs", "full")))
        for name, record in saved_records(load).items()
    }


def saved_records(load):
    run = load("run")
    return load("records").load(run.results_of(run.PAGE))


def generated(load, records):
    """Returns the page with all rows, the chart, the summary and the README's part."""
    return [text for _, text in load("run").texts(records, Path("page.md"))]


def table_rows(summary, heading):
    section = summary.partition(f"## {heading}\n")[2].partition("\n## ")[0]
    return [line for line in section.splitlines() if line.startswith("|")][2:]


@pytest.mark.parametrize(
    ("factor", "noise", "cell", "time"),
    [(0.5, 0, "0.50 (0.50–0.50)", "500 µs"), (2, 0, "2.00 (2.00–2.00)", "2.0 ms"), (1.13, 0.4, "unclear (0.81–1.58)", "1.2 ms")],
)
def test_the_pages_the_chart_and_the_readme_give_the_same_verdict(load, factor, noise, cell, time):
    page, chart, summary, costs = generated(load, simulated_records(load, factor, noise))
    ratios = re.findall(r"[\w.]+ \([\d.]+–[\d.]+\)(?= \|)", page)
    assert len(ratios) > 100
    assert set(ratios) == {cell, "same (1.00–1.00)"}  # The second compares two peers of exiftool with the pipe.
    for question in load("questions").QUESTIONS:
        rows = table_rows(summary, question.task.value)
        assert len(rows) >= len(question.rows)
        assert all(cell in row for row in rows)
        assert sum("**" in row for row in rows) == 1
    assert chart.count(f">{cell}<") == 36
    assert ('class="slower"' in chart) == (factor == 2)
    assert [f"| {time} |" in line for line in costs.splitlines()][2:] == [True] * 6
    assert len(costs.split()) <= 18 * 6


def test_the_summary_names_the_fastest_alternative(load):
    records, figure = simulated_records(load, 2), load("ratios").Figure.of
    records["rpc"].results["Python"]["web request"]["gRPC"] = figure([0.0005] * 6)
    *_, summary, costs = generated(load, records)
    assert "| web request, from Python | 2.0 ms | gRPC 500 µs | **4.00 (4.00–4.00)** |" in summary
    assert "| local web request from Python to C++ | 2.0 ms | gRPC 500 µs |" in costs


def test_the_summary_shows_the_worst_row_even_if_no_question_lists_it(load):
    records, figure = simulated_records(load, 0.5), load("ratios").Figure.of
    records["forwarded"].results["call over TLS"]["zhit"] = figure([0.009] * 6)
    rows = table_rows(generated(load, records)[2], "C or C++ behind a web application")
    assert rows[-1] == "| [call over TLS](../benches/results.md#forwarded-bytes) | 9.0 ms | HAProxy 1.0 ms | **9.00 (9.00–9.00)** |"


def test_dotnet_is_not_compared_with_java(load):
    records, figure = simulated_records(load, 0.5), load("ratios").Figure.of
    before = generated(load, records)
    records["rpc"].results[".NET"]["call"]["zhit"] = figure([9] * 6)
    assert [old == new for old, new in zip(before, generated(load, records))] == [False, True, True, True]


def test_figures_that_contradict_a_verdict_are_reported(load):
    doubts = "\n".join(load("summary").doubts(load("run").write_page(simulated_records(load, 2))[1]))
    assert 'the verdict on "Broadcasts" assumes a ratio from 0.00 to 1.00 for "broadcast to 20 workers", but pdsh gives 2.00' in doubts
    assert "call through `cat`" not in doubts


def test_too_few_rounds_print_no_margin(load):
    assert all("2.00 (no margin)" in text for text in generated(load, simulated_records(load, 2, rounds=1))[:3])


def test_the_readme_keeps_its_other_text(load):
    readme = load("readme")
    assert readme.with_costs(f"a\n{readme.BEGIN}\nold\n\n## b\n", "new") == f"a\n{readme.BEGIN}\nnew\n\n## b\n"


def test_saved_records_give_the_same_files(load, tmp_path):
    records, saved = load("records"), saved_records(load)
    records.save(tmp_path / "results.json", saved)
    assert generated(load, records.load(tmp_path / "results.json")) == generated(load, saved)


class Bench:
    """Runs benches/run.py with sections that take no time. A name in `failures` raises that exception, once."""

    def __init__(self, load, folder, monkeypatch):
        self.script, self.rounds, self.measured, self.failures = load("run"), load("rounds"), [], {}
        self.page, self.program = folder / "page.md", folder / "zhit"
        self.build("first")
        saved = saved_records(load)

        def measure(name, _):
            if name in self.failures:
                raise self.failures.pop(name)
            self.measured.append(name)
            return load("sections").Report(saved[name].peers, saved[name].results, [])

        for name, section in self.script.SECTIONS.items():
            monkeypatch.setitem(self.script.SECTIONS, name, dataclasses.replace(section, measure=partial(measure, name)))
        monkeypatch.setattr(self.script, "is_machine_busy", lambda: False)

    def build(self, name):
        self.program.write_text(f"#!/bin/sh\necho zhit 1.0.0 # {name}\n")
        self.program.chmod(0o755)

    def run(self, *names, scale=1, restarts=False):
        self.measured = []
        self.script.run(self.rounds.Plan(str(self.program), self.rounds.MOST_ROUNDS, scale), names, self.page, restarts)
        return self.measured


@pytest.fixture
def bench(load, tmp_path, monkeypatch):
    return Bench(load, tmp_path, monkeypatch)


def test_a_run_resumes_after_a_failure_and_an_interruption(bench):
    bench.failures = {"rpc": SystemExit("cannot measure"), "roundtrip": KeyboardInterrupt()}
    with pytest.raises(KeyboardInterrupt):
        bench.run()
    assert bench.run() == ["rpc", "roundtrip", "forwarded"]
    assert bench.page.read_text().count("\n## ") == len(bench.script.SECTIONS) + 1
    assert bench.run() == []
    assert bench.run("jobs") == ["jobs"]


def test_a_failed_section_fails_the_run(bench):
    bench.failures = {"rpc": SystemExit("cannot measure")}
    with pytest.raises(SystemExit, match="these sections: rpc;"):
        bench.run()


def test_a_section_that_found_the_machine_busy_is_measured_again(bench, monkeypatch):
    answers = iter([False, True])
    monkeypatch.setattr(bench.script, "is_machine_busy", lambda: next(answers, False))
    bench.run()
    assert "The machine was busy" in bench.page.read_text()
    assert bench.run() == ["rpc"]
    assert "The machine was busy" not in bench.page.read_text()


@pytest.mark.parametrize("change", ["program", "machine", "options"])
def test_a_page_refuses_figures_from_other_conditions(bench, load, monkeypatch, change):
    bench.run("c", "jobs")
    results, scale = bench.script.results_of(bench.page), 0.5 if change == "options" else 1
    before = results.read_text()
    if change == "program":
        bench.build("second")
    if change == "machine":
        monkeypatch.setattr(load("conditions"), "machine", lambda: "another machine")
    with pytest.raises(SystemExit, match="one build on one machine; pass --restart"):
        bench.run("shell", scale=scale)
    assert (bench.measured, results.read_text()) == ([], before)
    bench.run("shell", scale=scale, restarts=True)
    assert re.findall("^## (.*)", bench.page.read_text(), re.MULTILINE) == ["Shell commands", "Versions"]


def test_a_section_is_dropped_if_the_program_was_rebuilt_meanwhile(bench, load, monkeypatch):
    bench.run("c")
    monkeypatch.setattr(bench.script, "is_machine_busy", lambda: bench.build("second"))
    with pytest.raises(SystemExit, match="the build changed"):
        bench.run("jobs")
    assert list(load("records").load(bench.script.results_of(bench.page))) == ["c"]


def test_results_that_were_merged_from_two_builds_are_not_rendered(bench, load):
    records, results = load("records"), bench.script.results_of(bench.page)
    bench.run("c")
    records.save(results, {**saved_records(load), **records.load(results)})
    with pytest.raises(SystemExit, match="mixes zhit"):
        bench.script.render(bench.page)


def test_the_published_page_needs_every_section(bench, monkeypatch):
    monkeypatch.setattr(bench.script, "PAGE", bench.page)
    with pytest.raises(SystemExit, match="the sections rpc tls .* are missing"):
        bench.run("c")
    assert not bench.page.exists()


def test_the_published_files_agree_with_the_saved_results(load):
    run, saved = load("run"), saved_records(load)
    assert saved.keys() == run.SECTIONS.keys(), "measure the missing sections with benches/run.py"
    assert len({record.conditions for record in saved.values()}) == 1, "measure all sections with benches/run.py --restart"
    assert run.stale_files() == [], "run benches/run.py --render"
    _, comparisons = run.write_page(saved)
    assert load("summary").is_complete(comparisons)
    assert list(load("summary").doubts(comparisons)) == []
    main = [one for one in comparisons if one.title in load("questions").MAIN_ROWS]
    assert [one.title for one in main if len(one.ours.rounds) < load("rounds").LEAST_MAIN_ROUNDS] == [], (
        "they were measured under other titles"
    )
