"""The two tiers. `quick` runs every test without the marker `full`, with short campaigns and fixed seeds; `full` runs everything."""
from collections.abc import Iterable

import pytest

#: Option: its help, and its default in each tier.
CAMPAIGNS = {
    "--kills": ("how often the crash test kills the broker", {"quick": 10, "full": 25}),
    "--transactions": ("how many transactions each client runs", {"quick": 12, "full": 500}),
    "--topics": ("how many topics the console has to list", {"quick": 1000, "full": 10_000}),
    "--fire-seconds": ("how long faults are injected into each group", {"quick": 8, "full": 8}),
    "--fire-seed": ("the seed of the faults in the group and crash tests; 0 draws one", {"quick": 1, "full": 0}),
}


def add_options(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=["quick", "full"], default="full", help="quick deselects the tests marked full")
    parser.addoption("--short", dest="tier", action="store_const", const="quick", help="the same as --tier quick")
    for option, (text, defaults) in CAMPAIGNS.items():
        parser.addoption(option, type=int, help=f"{text} (quick: {defaults['quick']}, full: {defaults['full']})")


def apply_defaults(config: pytest.Config) -> None:
    for option, (_, defaults) in CAMPAIGNS.items():
        if config.getoption(option) is None:
            setattr(config.option, option.removeprefix("--").replace("-", "_"), defaults[config.option.tier])


def deselect(config: pytest.Config, items: list[pytest.Item], marker: str) -> None:
    config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker(marker)])
    items[:] = [item for item in items if not item.get_closest_marker(marker)]


def cases(values: Iterable[object], *, quick: list[object]) -> list[object]:
    """Parameters of a test, of which the quick tier runs only some."""
    values = list(values)
    assert all(value in values for value in quick)
    return [pytest.param(value, marks=() if value in quick else pytest.mark.full) for value in values]
