"""`replace`: copies a record with some fields changed. Unlike with `copy.replace`, mypy checks names and types."""

from typing import Protocol


class Replaceable[**Fields, Record](Protocol):
    """A pydantic model or a dataclass. mypy derives this method's parameters from the fields."""

    def __replace__(self, *args: Fields.args, **changes: Fields.kwargs) -> Record: ...


def replace[**Fields, Record](
    record: Replaceable[Fields, Record], /, *args: Fields.args, **changes: Fields.kwargs
) -> Record:
    """Return a copy of a record with these fields. Their values are not validated."""
    return record.__replace__(*args, **changes)
