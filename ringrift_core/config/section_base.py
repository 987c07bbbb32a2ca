"""Defines what all sections of the settings share."""

from pydantic import BaseModel, ConfigDict

from ringrift_core.config.address_parsing import split_list


class SettingsSection(BaseModel):
    """Base of all sections: immutable; unknown names are errors, and so is a string in place of a number."""

    model_config = ConfigDict(frozen=True, extra="forbid", strict=True, allow_inf_nan=False, validate_default=True)


def parse_list(value: object) -> object:
    """Split a text into a tuple, and turn None into an empty one; other values are returned unchanged for pydantic."""
    if value is None:
        return ()
    return split_list(value) if isinstance(value, str) else value
