"""`profile`: show where a process of a running member spends its time."""

from __future__ import annotations

import html
from pathlib import Path
from typing import Any, Final

from quorate.ctl.commands import command
from quorate.ctl.failures import bad_arguments
from quorate.ctl.flags import number, text
from quorate.ctl.keys.explore import show
from quorate.ctl.rest_calls import Answer, RestClient
from quorate.ctl.settings import Settings

PARTS: Final = ("api", "consensus", "storage", "watch", "backup")
FUNCTIONS: Final = 20
WIDTH: Final = 1200
ROW: Final = 18
LEAST: Final = 0.001  # boxes below this fraction of the width are omitted


@command(
    "<api|consensus|storage|watch|backup>",
    number("--seconds", default=5, help="how long to look"),
    text("--svg", help="write a flame graph to this file"),
)
def profile(settings: Settings, words: tuple[str, ...], seconds: int, svg: str) -> None:
    """List the functions that a process of the member spends its processor time in.

    \b
    quoratectl profile storage
    quoratectl profile api --seconds 30 --svg api.svg
    """
    if len(words) != 1 or words[0].partition("-")[0] not in PARTS:
        raise bad_arguments(f"profile command needs one of {', '.join(PARTS)}")
    answer = RestClient(settings, seconds + 5.0).request("GET", f"/processes/{words[0]}/profile?seconds={seconds}")
    if svg:
        Path(svg).write_text(flame_graph(answer, f"{words[0]}, {seconds} s"), encoding="utf-8")
        return
    own = sorted(_own(answer, {}).items(), key=lambda each: -each[1])[:FUNCTIONS]
    rows = [[f"{100 * used / (answer['us'] or 1):.1f} %", f"{used / 1000:.0f} ms", name] for name, used in own if used]
    show(settings, answer, ["share", "time", "function"], rows)


def flame_graph(root: Answer, title: str) -> str:
    """Draw the stacks as an SVG flame graph: width is time, and names appear under the pointer."""
    boxes: list[str] = []
    depth = _draw(root, 0.0, 1.0, 0, root["us"] or 1, boxes)
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {(depth + 2) * ROW}" '
        f'font-family="monospace" font-size="11"><text x="4" y="13">{html.escape(title)}</text>'
    )
    return "\n".join([head, *boxes, "</svg>", ""])


def _draw(node: dict[str, Any], left: float, width: float, depth: int, total: int, boxes: list[str]) -> int:
    """Draw a box and those above it. Returns their depth."""
    x, wide, y = left * WIDTH, width * WIDTH, (depth + 1) * ROW
    name = node["name"]
    shown = html.escape(name[: max(0, int(wide / 6.7) - 1)])
    colour = f"hsl({20 + sum(name.encode()) % 30} 85% 65%)"
    boxes.append(
        f"<g><title>{html.escape(name)} - {100 * node['us'] / total:.1f} %</title>"
        f'<rect x="{x:.1f}" y="{y}" width="{wide:.1f}" height="{ROW - 1}" fill="{colour}"/>'
        f'<text x="{x + 3:.1f}" y="{y + 12}">{shown}</text></g>'
    )
    deepest = depth
    for child in node["children"]:
        share = width * child["us"] / (node["us"] or 1)
        if share > LEAST:
            deepest = max(deepest, _draw(child, left, share, depth + 1, total, boxes))
        left += share
    return deepest


def _own(node: dict[str, Any], found: dict[str, int]) -> dict[str, int]:
    """Microseconds in each function, without the functions it calls."""
    below = sum(child["us"] for child in node["children"])
    found[node["name"]] = found.get(node["name"], 0) + node["us"] - below
    for child in node["children"]:
        _own(child, found)
    return found
