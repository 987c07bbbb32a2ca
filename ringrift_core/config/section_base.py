"""Defines what all sections of the settings share."""

from pydantic import BaseModel, ConfigDict

from ringrift_core.config.address_parsing import split_list
from ringrift_core.config.auto_value import serialize_auto

DAY_S = 86_400


class SettingsSection(BaseModel):
    """Base of all sections: immutable; unknown names are errors, and so is a string in place of a number."""

    model_config = ConfigDict(frozen=True, extra="forbid", strict=True, allow_inf_nan=False, validate_default=True)

    def __eq__(self, other: object) -> bool:
        """Compare sections, treating `auto` as different from the number that it stands for in arithmetic."""
        if not isinstance(other, SettingsSection):
            return False
        return super().__eq__(other) and self._field_values() == other._field_values()

    def __hash__(self) -> int:
        return hash(self._field_values())

    def _field_values(self) -> tuple[object, ...]:
        return tuple(serialize_auto(getattr(self, name)) for name in type(self).model_fields)


def parse_list(value: object) -> object:
    """Split a text into a tuple, and turn None into an empty one; other values are returned unchanged for pydantic."""
    if value is None:
        return ()
    return split_list(value) if isinstance(value, str) else value
