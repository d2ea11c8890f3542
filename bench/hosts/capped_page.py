"""The table and the plot of `capped.py` on a page of the manual. They look like those that `bench` writes."""
import os
import pathlib
from collections.abc import Mapping, Sequence

BEGIN, END = "<!-- figures: capped disk -->\n", "<!-- end of figures -->"
DRIVERS = ("uring", "posix")

# Shares of fio's bandwidth, by the workload's label and then by driver.
Shares = Mapping[str, Mapping[str, float]]

TITLE = "Capped disk: payload as a share of fio's bandwidth (higher is better)"
WIDTH, LABEL_WIDTH, HEADER_HEIGHT, ROW_HEIGHT = 620, 290, 58, 23
# Room for the number beside the outermost dot.
VALUE_WIDTH = 46
STYLE = (
    "text{font:13px sans-serif;fill:#1f2328}.title{font-weight:600}.tick{fill:#59636e}.paper{fill:#fff}.grid{stroke:#e1e4e8}"
    ".link{stroke:#8c959f}.uring{fill:#0969da}.posix{fill:#1a7f37}circle.posix{fill:#fff;stroke:#1a7f37;stroke-width:2}"
    "@media(prefers-color-scheme:dark){text{fill:#e6edf3}.tick{fill:#9ea7b3}.paper{fill:#0d1117}.grid{stroke:#30363d}"
    ".uring{fill:#6cb2ff}.posix{fill:#56d364}circle.posix{fill:#0d1117;stroke:#56d364}}"
)


def around_section(page: pathlib.Path) -> tuple[str, str]:
    """The page's text before and after the table. Raises ValueError if a marker is missing."""
    before, begin, rest = page.read_text(encoding="utf-8").partition(BEGIN)
    old, end, after = rest.partition(END)
    if not end or "<!-- figures:" in old:
        raise ValueError(f"{page} needs the lines {BEGIN.strip()} and {END}")
    return before + begin, end + after


def write(page: pathlib.Path, shares: Shares, measured_on: str) -> None:
    """Replaces the whole table, so that it never mixes two runs, and draws PAGE.capped.svg."""
    before, after = around_section(page)
    page.write_text(f"{before}{table(shares)}\nMeasured on {measured_on}.\n{after}", encoding="utf-8")
    page.with_suffix(".capped.svg").write_text(plot(shares), encoding="utf-8")


def host() -> str:
    def first(path: str, key: str) -> str:
        fields = (line.partition(":") for line in pathlib.Path(path).read_text().splitlines())
        return next((value.strip() for name, _, value in fields if name.strip() == key), os.uname().machine)

    gib = int(first("/proc/meminfo", "MemTotal").split()[0]) / 2**20
    kernel = ".".join(os.uname().release.split(".")[:2])
    return f"{len(os.sched_getaffinity(0))} cores of {first('/proc/cpuinfo', 'model name')}, {gib:.0f} GiB, Linux {kernel}"


def table(shares: Shares) -> str:
    def row(cells: Sequence[str]) -> str:
        return f"| {' | '.join(cells)} |\n"

    rows = [[label, *(f"{own[driver]:.2f}" if driver in own else "–" for driver in DRIVERS)] for label, own in shares.items()]
    return row(["Workload", *(f"`{driver}`" for driver in DRIVERS)]) + "|---|--:|--:|\n" + "".join(map(row, rows))


def plot(shares: Shares) -> str:
    bottom = HEADER_HEIGHT + ROW_HEIGHT * len(shares)
    share_max = max(1.0, *(share for own in shares.values() for share in own.values()))

    def x(share: float) -> float:
        return LABEL_WIDTH + VALUE_WIDTH + share / share_max * (WIDTH - LABEL_WIDTH - 2 * VALUE_WIDTH)

    shapes = [text("title", 14, 23, "start", TITLE)]
    for driver, left, legend in zip(DRIVERS, (LABEL_WIDTH, LABEL_WIDTH + 80), ("uring", "posix, as in a container"), strict=True):
        shapes += [dot(driver, left, 42), text("", left + 11, 46.5, "start", legend)]
    for tick in (0, 0.25, 0.5, 0.75, 1):
        shapes += [line("grid", x(tick), HEADER_HEIGHT, x(tick), bottom), text("tick", x(tick), bottom + 16, "middle", f"{tick:g}")]

    for index, (label, own) in enumerate(shares.items()):
        y = HEADER_HEIGHT + ROW_HEIGHT * (index + 0.5)
        ranked = sorted(own, key=own.__getitem__)
        shapes += [text("", LABEL_WIDTH, y + 4.5, "end", label.replace("`", "")), line("link", x(own[ranked[0]]), y, x(own[ranked[-1]]), y)]
        # Each number goes on the outer side of its dot, so close values do not overlap.
        for driver, (offset, anchor) in zip(ranked, [(-10, "end"), (10, "start")], strict=False):
            shapes.append(text(driver, x(own[driver]) + offset, y + 4.5, anchor, f"{own[driver]:.2f}"))
        # The smaller dot is drawn last, so equal values show both.
        shapes += [dot(driver, x(own[driver]), y) for driver in DRIVERS if driver in own]

    size = f'viewBox="0 0 {WIDTH} {bottom + 28}" width="{WIDTH}" height="{bottom + 28}"'
    head = [f'<svg xmlns="http://www.w3.org/2000/svg" {size} role="img" aria-label="{TITLE}">', f"<style>{STYLE}</style>"]
    return "\n".join([*head, '<rect class="paper" width="100%" height="100%" rx="6"/>', *shapes, "</svg>\n"])


def text(style: str, x: float, y: float, anchor: str, content: str) -> str:
    return f'<text class="{style}" x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}">{content}</text>'


def line(style: str, x1: float, y1: float, x2: float, y2: float) -> str:
    return f'<line class="{style}" x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}"/>'


def dot(driver: str, x: float, y: float) -> str:
    return f'<circle class="{driver}" cx="{x:.1f}" cy="{y:.1f}" r="{6 if driver == "uring" else 3.5}"/>'
