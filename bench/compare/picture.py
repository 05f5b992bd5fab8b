"""The rates of bench/run as bars, an SVG picture that follows the reader's light or dark theme.

    python3 -m compare.picture RESULTS.json > PICTURE.svg       in bench/, from what --json wrote
"""

import json
import sys
from collections.abc import Sequence

from compare.figures import Samples, median
from compare.works import ETCD, OWN, REDIS, VALKEY

# Drawn in this order: (work, title)
GROUPS = (
    ("set-50", "SET, 50 connections"),
    ("set-500", "SET, 500 connections"),
    ("set-pipelined", "SET, 50 connections, pipelines of 16"),
    ("get-50", "GET, 50 connections"),
    ("get-pipelined", "GET, 50 connections, pipelines of 16"),
)
BARS = (
    (OWN, "invoke-kv, three nodes"),
    (VALKEY, "Valkey, two replicas, WAITAOF"),
    (REDIS, "Redis, one node, fsync always"),
    (ETCD, "etcd, three members"),
)

WIDTH = 760
LABEL = 230  # where bars begin
BAR_MAX = 420
LINE = 20
HEAD = 26
GAP = 14

STYLE = """
text { font: 13px system-ui, sans-serif; fill: #24292f }
.title { font-weight: 600 }
.paper { fill: #ffffff }
.own { fill: #0969da }
.peer { fill: #afb8c1 }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 }
  .paper { fill: #0d1117 }
  .own { fill: #4493f8 }
  .peer { fill: #6e7681 }
}
"""


def _text(x: float, y: float, words: str, kind: str = "") -> str:
    kind = f' class="{kind}"' if kind else ""
    return f'<text x="{x:g}" y="{y:g}"{kind}>{words}</text>'


def _bar(y: float, name: str, rate: float, most: float, kind: str) -> list[str]:
    width = max(1, round(BAR_MAX * rate / most))
    return [
        _text(16, y + 13, name),
        f'<rect class="{kind}" x="{LABEL}" y="{y:g}" width="{width}" height="{LINE - 4}"/>',
        _text(LABEL + width + 8, y + 13, f"{rate:,.0f}/s"),
    ]


def draw(samples: Samples, groups: Sequence[tuple[str, str]] = GROUPS) -> str:
    """Each work has a scale of its own: its longest bar is as wide as there is room."""
    parts: list[str] = []
    y = GAP
    for work, title in groups:
        rates = [(who, name, median(samples, work, who, "rate")) for who, name in BARS]
        known = [(who, name, rate) for who, name, rate in rates if rate is not None]
        if not known:
            continue
        most = max(rate for _, _, rate in known)
        parts.append(_text(16, y + 14, title, "title"))
        y += HEAD
        for who, name, rate in known:
            parts += _bar(y, name, rate, most, "own" if who == OWN else "peer")
            y += LINE
        y += GAP
    size = f'viewBox="0 0 {WIDTH} {y}" width="{WIDTH}" height="{y}"'
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" {size}>',
        f"<style>{STYLE}</style>",
        f'<rect class="paper" width="{WIDTH}" height="{y}"/>',
        *parts,
        "</svg>",
        "",
    ])  # fmt: skip


if __name__ == "__main__":
    with open(sys.argv[1], encoding="utf-8") as results:
        sys.stdout.write(draw(json.load(results)["samples"]))
