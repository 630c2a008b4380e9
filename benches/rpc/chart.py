"""Draws zhit's time divided by each peer's, as bars that begin at 1 on a logarithmic scale."""

from __future__ import annotations

from collections.abc import Iterator
from math import log

from ratios import Ratio
from rounds import Figures

from rpc.measure import PEERS, Results, peer_name

FILE = "rpc.svg"
TITLE = "zhit's time divided by the time of Ice and gRPC"
# In pixels.
MARGIN, LABELS, PANEL, NUMBER, TOP, ROW, BAR = 16, 144, 244, 42, 112, 36, 14
# The picture has its own background, because a site's theme may differ from the system's.
STYLE = """
text { font: 12px system-ui, sans-serif; fill: #1f2328 } .head { font-size: 15px; font-weight: bold }
.paper { fill: #fff } .stripe { fill: #888; opacity: .1 } .axis { fill: #888 } .Ice { fill: #2f7ed8 } .gRPC { fill: #d99a2b }
.slower { fill: #c4202b; font-weight: bold }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .paper { fill: #0d1117 } .slower { fill: #ff8a80 } }
"""


def text(x: float, y: float, words: str, kind: str = "", anchor: str = "start") -> str:
    return f'<text x="{x:.1f}" y="{y}" class="{kind}" text-anchor="{anchor}">{words}</text>'


def box(x: float, y: float, width: float, height: float, kind: str) -> str:
    return f'<rect x="{x:.1f}" y="{y}" width="{width:.1f}" height="{height}" class="{kind}"/>'


def legend(left: float, language: str) -> Iterator[str]:
    yield text(left, TOP - 32, f"from {language}", "head")
    for peer in PEERS:
        name = peer_name(language, peer)
        yield box(left, TOP - 21, 10, 10, peer)
        yield text(left + 14, TOP - 12, name)
        left += 28 + 6 * len(name)


def bars(rows: dict[str, Figures], axis: float, scale: float) -> Iterator[str]:
    for row, times in enumerate(rows.values()):
        for place, peer in enumerate(PEERS):
            ratio = Ratio.of(times["zhit"], times[peer]).value
            end, y = axis + log(ratio) * scale, TOP + row * ROW + 4 + place * BAR
            yield box(min(axis, end), y + 1, abs(end - axis), BAR - 2, peer)
            number = f"{ratio:.2f}"
            yield text(end + 4, y + 11, number, "slower") if ratio > 1 else text(end - 4, y + 11, number, anchor="end")
    yield box(axis - 0.5, TOP, 1, len(rows) * ROW, "axis")
    yield text(axis, TOP + len(rows) * ROW + 14, "1", anchor="middle")


def draw(results: Results) -> str:
    names = list(next(iter(results.values())))
    ratios = [Ratio.of(times["zhit"], times[peer]).value for rows in results.values() for times in rows.values() for peer in PEERS]
    least, most = min(0.5, *ratios), max(1.5, *ratios)
    scale = (PANEL - 2 * NUMBER) / log(most / least)
    width, height = LABELS + PANEL * len(results), TOP + ROW * len(names) + 2 * MARGIN
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" role="img">',
        f"<!-- benches/run.py draws this picture. -->\n<title>{TITLE}</title>\n<style>{STYLE}</style>",
        box(0, 0, width, height, "paper"),
        text(MARGIN, 26, TITLE, "head"),
        text(MARGIN, 46, "Left of the line, zhit is faster. Right of it, zhit is slower. The scale is logarithmic."),
        *(box(0, TOP + row * ROW, width, ROW, "stripe") for row in range(0, len(names), 2)),
        *(text(MARGIN, TOP + row * ROW + 22, name) for row, name in enumerate(names)),
    ]
    for column, (language, rows) in enumerate(results.items()):
        left = LABELS + column * PANEL + NUMBER
        parts += [*legend(left, language), *bars(rows, left - log(least) * scale, scale)]
    return "\n".join([*parts, "</svg>\n"])
