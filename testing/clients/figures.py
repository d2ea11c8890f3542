"""Writes a benchmark script's table into its section of a performance page, between the same markers that `bench` uses."""
import os
import pathlib
import subprocess
from collections.abc import Iterable, Sequence

END = "<!-- end of figures -->"
VERDICTS = {True: "met", False: "**missed**", None: ""}


def setup() -> str:
    """The hardware and version. Call it before pinning the process to a core."""
    fields = (line.partition(":") for line in pathlib.Path("/proc/cpuinfo").read_text().splitlines())
    cpu = next((value.strip() for key, _, value in fields if key.strip() == "model name"), os.uname().machine)
    describe = ["git", "describe", "--always", "--abbrev=12", "--dirty= with local changes"]
    commit = subprocess.run(describe, cwd=pathlib.Path(__file__).parent, capture_output=True, text=True, check=False).stdout.strip()
    return f"{len(os.sched_getaffinity(0))} cores of {cpu}; commit {commit or 'unknown'}"


def verdict(what: str, goal: str, measured: str, is_met: bool | None) -> str:
    """A line of standard output, whose format is released. Scripts yield these among the (metric, result) rows of the page."""
    return f"| {what} | {goal} | {measured} | {VERDICTS[is_met]} |"


def verdicts(rows: Iterable[Sequence[str]]) -> str:
    return "\n".join(row for row in rows if isinstance(row, str))


def table_rows(rows: Iterable[Sequence[str]]) -> str:
    return "\n".join(f"| {row[0]} | {row[1]} |" for row in rows if not isinstance(row, str))


def write_section(page: pathlib.Path, section: str, rows: Iterable[Sequence[str]], measured_on: str) -> None:
    """Replaces the section's table. A page that lacks the section, or does not exist, gets it at the end."""
    begin = f"<!-- figures: {section} -->\n"
    text = page.read_text(encoding="utf-8") if page.exists() else ""
    if begin not in text:
        text += f"\n{begin}{END}\n"

    before, _, rest = text.partition(begin)
    old, end, after = rest.partition(END)
    # A missing end marker must not swallow the text up to the end of the next section.
    if not end or "<!-- figures:" in old:
        raise ValueError(f"{page}: section '{section}' has no line {END}")

    table = f"| Metric | Result |\n|---|--:|\n{table_rows(rows)}\n\nMeasured on {measured_on}.\n"
    page.write_text(before + begin + table + END + after, encoding="utf-8")
