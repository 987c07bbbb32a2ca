"""Rewrites input from people and their programs into the form that its JSON schema expects.

Null stands for an omitted field, choices match in any letter case, numbers and booleans may be quoted, and amounts of
time or space are rounded. Anything else is left for validation, which names the field. The models themselves are not
changed, so messages between nodes and stored data stay strict.
"""

import math
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache
from typing import Any
from unicodedata import normalize as normalize_unicode

from pydantic import BaseModel, FiniteFloat, TypeAdapter, ValidationError

Schema = Mapping[str, Any]

SCALAR_CHARS_MAX = 100  # longer text is neither a choice nor a number
NUMBER = TypeAdapter[int | float](int | FiniteFloat)
BOOLEAN = TypeAdapter(bool)
THOUSANDS = re.compile(r"[-+]?[1-9][0-9]{0,2}(\.[0-9]{3})+")  # ambiguous: the dots may separate thousands or decimals
# A fraction in an integer field is rounded if the field's name ends in one of these units.
UNITS = frozenset({"ms", "s", "seconds", "minutes", "hours", "mb", "gb"})
# Fields that name a game: spaces and dashes in their values become underscores.
GAME_FIELDS = frozenset({"game", "model_id"})
# Fields with lower-case choices that are checked after validation.
LOWER_CASE_FIELDS = frozenset({"board_type", "who", "rules", "to_sha256"})


def coerce_fields(value: object, model: type[BaseModel]) -> Any:  # noqa: ANN401 - not validated yet
    """Rewrite parsed JSON or YAML into the form that a model expects, without validating it."""
    return coerce_value(value, _cached_json_schema(model))


def coerce_value(value: object, schema: Schema, name: str = "", definitions: Schema | None = None) -> Any:  # noqa: ANN401
    """Convert the value of the field `name` to the form that its schema expects, or return it unchanged."""
    definitions = schema.get("$defs", definitions or {})
    options = list(schema_alternatives(schema, definitions))
    if isinstance(value, dict):
        records = [option for option in options if "properties" in option]
        return _coerce_record(value, records[0], definitions) if len(records) == 1 else value
    if isinstance(value, list | tuple):
        array = next((option for option in options if "items" in option), None)
        if array is None or len(value) > array.get("maxItems", math.inf) or _is_free_text(array["items"]):
            return value
        return type(value)(coerce_value(item, array["items"], name, definitions) for item in value)
    return _coerce_scalar(value, options, name)


def schema_alternatives(schema: Schema, definitions: Schema) -> Iterator[Schema]:
    """The alternatives of a schema, with references resolved."""
    if "$ref" in schema:
        yield from schema_alternatives(definitions[schema["$ref"].rpartition("/")[2]], definitions)
    elif "anyOf" in schema:
        for option in schema["anyOf"]:
            yield from schema_alternatives(option, definitions)
    else:
        yield schema


def match_choice(text: str, choices: Iterable[object]) -> str | None:
    """The choice that a text names, in any letter case; None if there is none."""
    word = _casefold(text)
    return next((choice for choice in choices if isinstance(choice, str) and choice.casefold() == word), None)


@cache
def _cached_json_schema(model: type[BaseModel]) -> Schema:
    return model.model_json_schema()


def _coerce_record(record: dict[str, object], schema: Schema, definitions: Schema) -> dict[str, object]:
    result = dict(record)
    for name in record.keys() & schema["properties"].keys():
        field = schema["properties"][name]
        if record[name] is not None:
            result[name] = coerce_value(record[name], field, name, definitions)
        elif name not in schema.get("required", ()) and {"type": "null"} not in field.get("anyOf", ()):
            del result[name]  # null stands for an omitted field
    return result


def _coerce_scalar(value: object, options: list[Schema], name: str) -> object:
    types = {option.get("type") for option in options}
    if isinstance(value, str) and len(value) <= SCALAR_CHARS_MAX:
        choices = (choice for option in options for choice in option.get("enum", [option.get("const")]))
        if (choice := match_choice(value, choices)) is not None:
            return choice
        if name in GAME_FIELDS:
            return re.sub("[ _-]+", "_", _casefold(value))
        if any(map(_is_free_text, options)):
            return _casefold(value) if name in LOWER_CASE_FIELDS else value
        value = _parse_quoted_scalar(value, types)

    if isinstance(value, float) and "integer" in types and "number" not in types:
        if value.is_integer():
            return int(value)
        if name.rpartition("_")[2] in UNITS and 0 < value < math.inf:
            return max(1, round(value))  # never round down to 0, which often means "off"

    is_flag = "boolean" in types and not types & {"integer", "number"}
    return bool(value) if is_flag and isinstance(value, int | float) and value in {0, 1} else value


def _parse_quoted_scalar(text: str, types: set[Any]) -> object:
    word = _casefold(text)
    with suppress(ValidationError):
        if "number" in types or ("integer" in types and not THOUSANDS.fullmatch(word)):
            return NUMBER.validate_python(word)
    with suppress(ValidationError):
        if "boolean" in types:
            return BOOLEAN.validate_python(word)
    return text


def _is_free_text(schema: Schema) -> bool:
    return schema.get("type") == "string" and "enum" not in schema and "const" not in schema


def _casefold(text: str) -> str:
    return normalize_unicode("NFKC", text).strip().casefold()
