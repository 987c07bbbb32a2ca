"""Upper bounds for fields that members write: plausible values for real machines and jobs, with a wide margin.

`describe_out_of_bounds` checks each record from another member before it is proposed or used. Reducers never call it,
as voters of all versions must compute the same results from one log. So readers of the state cope with larger values.
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import get_args

from pydantic import BaseModel

COUNT_MAX = (1 << 62) - 1  # the largest `Count`
OUT_OF_BOUNDS = "out_of_bounds"  # code of a refusal

# A key is a field's name, or `Record.field` where the name has another meaning in that record. The bound limits the
# magnitude of a number, or the length of a string, list or mapping. `NAME[]` bounds the entries of a list or mapping.
# Fields that are not listed are bounded by their types.
BOUNDS: Mapping[str, float] = {
    # machines
    "cores": 4096,  # as `node.cores`
    "gpus": 256,
    "index": 1024,  # of a GPU
    "memory_bytes": 1 << 50,
    "memory_free_bytes": 1 << 50,
    "disk_bytes": 1 << 64,  # network file systems report this much
    "disk_free_bytes": 1 << 64,
    "value": 1 << 64,  # of a machine's condition: degrees, shares, free bytes
    "cpu_percent": 1e6,
    "busy_percent": 1e6,
    "celsius": 1000,
    "ringrift": 200,  # length of a version string, like the next two
    "python": 200,
    "rules": 200,
    # numbers that only grow
    "protocol": 1e6,
    "session": 1e14,  # milliseconds
    "sequence": 1e15,
    "epoch": 1e15,
    "fence": 1e15,
    "term": 1e15,
    # times
    "newest_at": 1e11,
    "wall": 1e11,
    # a node's lifetime totals, and the results of jobs
    "games": 1e11,
    "rows": 1e13,
    "evaluations": 1e17,
    "samples_total": 1e16,
    "steps": 1 << 31,
    "version": 1e9,  # of a net
    "size_bytes": 1 << 40,
    "sims": 1e6,
    "losses": 32,
    "losses[]": 1e39,
    "ratings": 64,
    "GauntletOutcome.rows": 32,
    "GauntletMatchup.games": 2e6,
    "GauntletMatchup.blocks": 5,
    "GauntletMatchup.blocks[]": 2e6,
    "GauntletPartOutcome.games": 2e6,
    "counts": 8,  # variants of a trial
    "counts[][]": 2e6,
    "diverged": 8,
    "diverged[]": 8,
    "QualifyCandidate.games": 2e6,
    "CanaryOutcome.blocks": 4,  # one entry per opponent
    "CanaryBlocks.wins": 5000,  # one entry per block
}
BOUNDED_BY = {"wins": "games"}  # fields that another number of their record bounds


def describe_out_of_bounds(record: BaseModel) -> str:
    """Describe the first field of a record that exceeds its bound. Return "" if none does."""
    for name, key in _bounded_fields(type(record)):
        value = getattr(record, name)
        if violation := _describe_violation(value, key):
            return f"{name}{violation}"
        if name in BOUNDED_BY and isinstance(value, int) and value > getattr(record, BOUNDED_BY[name]):
            return f"{name} is more than {BOUNDED_BY[name]}"
    return ""


def within_bounds(record: BaseModel, names: Iterable[str]) -> bool:
    """Whether the named numeric fields are within their bounds. This is cheap enough for readers of the state."""
    return all(getattr(record, name) <= BOUNDS.get(name, math.inf) for name in names)


def sum_plausible_counts(values: Iterable[int], name: str) -> int:
    """Sum the values that are within the bound of the field `name`. The result is capped at COUNT_MAX."""
    bound = BOUNDS.get(name, math.inf)
    # A list is faster than a generator, and every decider calls this.
    return min(COUNT_MAX, sum([value for value in values if value <= bound]))


@cache
def _bounded_fields(kind: type[BaseModel]) -> tuple[tuple[str, str], ...]:
    """List a record type's fields that are bounded or contain bounded records, each with its key in BOUNDS."""
    fields = []
    for name, field in kind.model_fields.items():
        key = f"{kind.__name__}.{name}" if f"{kind.__name__}.{name}" in BOUNDS else name
        if key in BOUNDS or name in BOUNDED_BY or any(map(_bounded_fields, _nested_record_types(field.annotation))):
            fields.append((name, key))
    return tuple(fields)


def _nested_record_types(annotation: object) -> Iterator[type[BaseModel]]:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield annotation
    for part in get_args(annotation):
        yield from _nested_record_types(part)


def _describe_violation(value: object, key: str) -> str:
    """Describe how a value exceeds the bound named `key`, as text to follow its field's name; "" if it does not."""
    bound = BOUNDS.get(key, math.inf)
    if isinstance(value, int | float):
        return "" if -bound <= value <= bound else f" is beyond {bound:,.0f}"
    if isinstance(value, BaseModel):
        violation = describe_out_of_bounds(value)
        return f".{violation}" if violation else ""
    if not isinstance(value, str | tuple | Mapping):
        return ""
    if len(value) > bound:
        return f" has more than {bound:,.0f} {'characters' if isinstance(value, str) else 'entries'}"
    if isinstance(value, str):
        return ""

    entry_key = f"{key}[]"
    entries = value.values() if isinstance(value, Mapping) else value
    for entry in entries:
        if violation := _describe_violation(entry, entry_key):
            return violation
    return ""
