"""Draws zhit's time divided by each peer's, as dots with their margins on a logarithmic scale."""

from __future__ import annotations

from collections.abc import Iterator
from math import log

from ratios import SIMILAR, SLOWER, UNCLEAR, Ratio
from rounds import Figures

from rpc.measure import COMPARED, PEERS, Results

FILE = "rpc.svg"
TITLE = "zhit's time divided by the time of Ice and gRPC"
# In pixels.
MARGIN, LABELS, PLOT, PANEL, TOP, ROW, LINE, DOT = 16, 184, 176, 392, 112, 38, 16, 4
TICKS = (0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30, 100)
# The picture has its own background, because a site's theme may differ from the system's.
STYLE = """
text { font: 12px system-ui, sans-serif; fill: #1f2328 } .head { font-size: 15px; font-weight: bold }
.paper { fill: #fff } .stripe { fill: #888; opacity: .1 } .axis { fill: #888 } .Ice { fill: #2f7ed8 } .gRPC { fill: #d99a2b }
.tick { fill: #888; opacity: .3 } .slower { fill: #c4202b; font-weight: bold } .unclear { fill: #656d76 }
@media (prefers-color-scheme: dark) {
text { fill: #e6edf3 } .paper { fill: #0d1117 } .slower { fill: #ff8a80 } .unclear { fill: #9198a1 }
}
"""


def text(x: float, y: float, words: str, kind: str = "", anchor: str = "start") -> str:
    return f'<text x="{x:.1f}" y="{y}" class="{kind}" text-anchor="{anchor}">{words}</text>'


def box(x: float, y: float, width: float, height: float, kind: str) -> str:
    return f'<rect x="{x:.1f}" y="{y}" width="{width:.1f}" height="{height}" class="{kind}"/>'


def legend(left: float, language: str) -> Iterator[str]:
    yield text(left, TOP - 32, f"from {language}", "head")
    for peer in PEERS:
        yield box(left, TOP - 21, 10, 10, peer)
        yield text(left + 14, TOP - 12, peer)
        left += 32 + 6 * len(peer)


def mark(ratio: Ratio, peer: str, axis: float, scale: float, left: float, y: float) -> Iterator[str]:
    if ratio.has_margin:
        yield box(axis + log(ratio.low) * scale, y - 1, log(ratio.high / ratio.low) * scale, 2, peer)
    yield f'<circle cx="{axis + log(ratio.value) * scale:.1f}" cy="{y}" r="{DOT}" class="{peer}"/>'
    yield text(left + PLOT + 3 * DOT, y + 4, ratio.text, {SLOWER: "slower", SIMILAR: "unclear", UNCLEAR: "unclear"}.get(ratio.verdict, ""))


def panel(rows: dict[str, Figures], left: float, least: float, most: float) -> Iterator[str]:
    scale = PLOT / log(most / least)
    axis = left - log(least) * scale
    for tick in TICKS:
        if least <= tick <= most:
            x = axis + log(tick) * scale
            yield box(x - 0.5, TOP, 1, len(rows) * ROW, "axis" if tick == 1 else "tick")
            yield text(x, TOP + len(rows) * ROW + 14, f"{tick:g}", anchor="middle")
    for row, times in enumerate(rows.values()):
        for place, peer in enumerate(PEERS):
            y = TOP + row * ROW + (ROW - LINE) // 2 + place * LINE
            yield from mark(Ratio.of(times["zhit"], times[peer]), peer, axis, scale, left, y)


def draw(measured: Results) -> str:
    results = {language: measured[language] for language in COMPARED}
    names = list(next(iter(results.values())))
    ratios = [Ratio.of(times["zhit"], times[peer]) for rows in results.values() for times in rows.values() for peer in PEERS]
    ends = [end for ratio in ratios for end in ((ratio.low, ratio.high) if ratio.has_margin else (ratio.value,))]
    least, most = min(0.3, *ends), max(3, *ends)
    width, height = LABELS + PANEL * len(results), TOP + ROW * len(names) + 2 * MARGIN
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" role="img">',
        f"<!-- benches/run.py draws this picture. -->\n<title>{TITLE}</title>\n<style>{STYLE}</style>",
        box(0, 0, width, height, "paper"),
        text(MARGIN, 26, TITLE, "head"),
        text(MARGIN, 46, "Left of 1, zhit is faster. The line through each dot is its margin of error. The scale is logarithmic."),
        *(box(0, TOP + row * ROW, width, ROW, "stripe") for row in range(0, len(names), 2)),
        *(text(MARGIN, TOP + row * ROW + 23, name) for row, name in enumerate(names)),
    ]
    for column, (language, rows) in enumerate(results.items()):
        left = LABELS + column * PANEL
        parts.append(box(left - MARGIN, TOP, DOT, ROW * len(names), "paper"))  # A gap before each panel.
        parts += [*legend(left, language), *panel(rows, left, least, most)]
    return "\n".join([*parts, "</svg>\n"])
