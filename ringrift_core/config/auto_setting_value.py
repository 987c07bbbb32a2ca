"""The value of a numeric setting that is left on `auto`.

Programs written for 0.1 and 0.2 compute with these settings, and those written for 0.3 compare them with "auto". So the
value is a nominal number that also equals "auto". RingRift itself never uses that number, and always writes "auto".
"""

from dataclasses import dataclass

from pydantic import GetCoreSchemaHandler, ValidatorFunctionWrapHandler
from pydantic_core import CoreSchema, core_schema

AUTO = "auto"


class EqualsAutoMixin:
    """Makes a number equal to "auto", and so to every other setting on `auto`."""

    def __eq__(self, other: object) -> bool:
        return other == AUTO if isinstance(other, str | EqualsAutoMixin) else super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return super().__hash__()


class AutoInt(EqualsAutoMixin, int):
    """`auto` in an integer setting."""


class AutoFloat(EqualsAutoMixin, float):
    """`auto` in a floating-point setting."""


@dataclass(frozen=True, slots=True)
class AutoNumberAnnotation:
    """Field annotation: the number that `auto` stands for in arithmetic."""

    number: int | float

    def __get_pydantic_core_schema__(self, source: object, handler: GetCoreSchemaHandler) -> CoreSchema:
        serializer = core_schema.plain_serializer_function_ser_schema(serialize_auto)
        return core_schema.no_info_wrap_validator_function(self._validate, handler(source), serialization=serializer)

    def _validate(self, value: object, validate: ValidatorFunctionWrapHandler) -> object:
        if value != AUTO:
            return validate(value)
        return AutoInt(self.number) if isinstance(self.number, int) else AutoFloat(self.number)


def serialize_auto(value: object) -> object:
    """A setting's value as it is written: "auto" for an EqualsAutoMixin, and any other value unchanged."""
    return AUTO if isinstance(value, EqualsAutoMixin) else value
