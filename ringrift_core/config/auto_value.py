"""The value of a numeric setting that is left on `auto`.

Programs written for 0.3 read and write it as the text "auto", and those for 0.1, 0.2 and 0.4 may compute with it. So
the value is a string that acts as a nominal number in arithmetic. RingRift itself never uses that number.
"""

import math
import operator
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Self

from pydantic import GetCoreSchemaHandler, ValidatorFunctionWrapHandler
from pydantic_core import CoreSchema, core_schema
from yaml.representer import Representer, SafeRepresenter

AUTO = "auto"
Operations = tuple[Callable[..., Any], ...]
ARITHMETIC: Operations = (
    operator.add, operator.sub, operator.mul, operator.truediv, operator.floordiv, operator.mod, divmod, pow,
    operator.lshift, operator.rshift,
)  # fmt: skip
COMPARISONS: Operations = (operator.lt, operator.le, operator.gt, operator.ge)
CONVERSIONS: Operations = (int, float, operator.index, operator.neg, operator.pos, abs, round, math.trunc)


class AutoNumber(str):
    """The text "auto", which is `number` wherever only a number makes sense.

    The loops below the class add its numeric operators: ARITHMETIC, COMPARISONS and CONVERSIONS.
    """

    __slots__ = ("number",)
    __array_ufunc__ = None  # NumPy then uses the operators of this class, and does not make an array of text
    __hash__ = str.__hash__  # only one hash is possible: sets and dicts find the value as "auto", not as its number
    number: int | float

    def __new__(cls, number: float) -> Self:
        """Create an "auto" that counts as `number` in arithmetic."""
        value = super().__new__(cls, AUTO)
        value.number = number
        return value

    def __reduce__(self) -> tuple[type[Self], tuple[float]]:
        return type(self), (self.number,)

    def __eq__(self, other: object) -> bool:
        return super().__eq__(other) if isinstance(other, str) else self.number == other

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __format__(self, spec: str) -> str:
        try:
            return format(AUTO, spec)
        except ValueError:  # a format for numbers, such as ",d"
            return format(self.number, spec)


def _make_operator(operation: Callable[..., Any], *, is_reflected: bool = False) -> Callable[..., Any]:
    """Build an AutoNumber method that applies `operation` to the number, or to "auto" if an operand is a string.

    Multiplication always uses the number, so that it can repeat a string.
    """

    def method(self: AutoNumber, *others: object) -> object:
        operands = [other.number if isinstance(other, AutoNumber) else other for other in others]
        has_text = any(isinstance(operand, str) for operand in operands)
        if has_text and is_reflected:
            return NotImplemented  # as in `"steps=" + value` and `"%d" % value`, which str handles
        own_value = AUTO if has_text and operation is not operator.mul else self.number
        return operation(*operands, own_value) if is_reflected else operation(own_value, *operands)

    return method


for _operation in ARITHMETIC + COMPARISONS + CONVERSIONS:
    setattr(AutoNumber, f"__{_operation.__name__}__", _make_operator(_operation))
for _operation in ARITHMETIC:
    setattr(AutoNumber, f"__r{_operation.__name__}__", _make_operator(_operation, is_reflected=True))
for _representer in (SafeRepresenter, Representer):
    _representer.add_representer(AutoNumber, lambda dumper, _value: dumper.represent_str(AUTO))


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
        return AutoNumber(self.number)


def serialize_auto(value: object) -> object:
    """A setting's value as it is written: "auto" for an AutoNumber, and any other value unchanged."""
    return AUTO if isinstance(value, AutoNumber) else value
