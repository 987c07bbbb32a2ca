"""Turns the options of `ringrift experiment` into a request."""

import re
from collections.abc import Sequence
from itertools import product
from math import prod

import typer
from pydantic import ValidationError

from managers.experiments.schemas import ExperimentRequest
from managers.state.records.tasks import VARIANTS_MAX
from p2p.cli.shared_options import parse_duration
from ringrift_core.config.settings_patch import reject_per_node_key

# Detects decimal or thousands commas, as in 0,003 or 1,000, which would be split as a list.
# Only the leading zero reveals them: 1,500 cannot be told from a list such as 64,128.
GROUPED_NUMBER = re.compile(r"(^|,)\d+,0\d")


def expand_variants(assignments: Sequence[str]) -> list[dict[str, str]]:
    """Return one variant for each combination of the values in `KEY=A,B`. Repeating a key also adds values."""
    grid: dict[str, list[str]] = {}
    for assignment in assignments:
        key, equals, values = (part.strip() for part in assignment.partition("="))
        if not (key and equals) or "=" in values:
            raise typer.BadParameter("use one --set KEY=VALUE for each setting, such as training.learning_rate=0.003")
        reject_per_node_key(key)  # its value may be a secret, which should not leave this machine
        if GROUPED_NUMBER.search(values):
            raise typer.BadParameter(f"{key}: commas separate values; write numbers like 0.003 or 1000")
        grid.setdefault(key, []).extend(value.strip() for value in values.strip("[],").split(","))

    count = prod(map(len, grid.values()))
    if count > VARIANTS_MAX:
        raise typer.BadParameter(f"these values make {count} variants; an experiment can have {VARIANTS_MAX}")
    return [dict(zip(grid, values, strict=True)) for values in product(*grid.values())]


def build_request(share: str | None, budget: str | None, **fields: object) -> ExperimentRequest:
    """Return the request with the options that were given."""
    fields["share"] = None if share is None else parse_fraction(share)
    fields["budget_s"] = None if budget is None else parse_duration(budget)
    try:
        return ExperimentRequest.model_validate({name: value for name, value in fields.items() if value is not None})
    except ValidationError as error:
        problem = error.errors()[0]
        raise typer.BadParameter(f"{problem['loc'][0]}: {problem['msg']}") from None


def parse_fraction(text: str) -> float:
    """Parse a share that is written as 25%, 25 or 0.25."""
    message = f"--share is {text[:40]!r}; use a value from 1% to 100%"
    try:
        number = float(text.strip().removesuffix("%"))
    except ValueError:
        raise typer.BadParameter(message) from None
    share = number / 100 if "%" in text or number > 1 else number
    if not 0.01 <= share <= 1:
        raise typer.BadParameter(message)
    return share
