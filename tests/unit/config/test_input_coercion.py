"""Input is rewritten only where its schema leaves no doubt."""

import pytest

from ringrift_core.config.input_coercion import coerce_value


@pytest.mark.parametrize(
    ("value", "types", "name", "expected"),
    [
        ("1.500", "number", "", 1.5),
        ("nan", "number", "", "nan"),
        ("1.000", "integer", "", "1.000"),
        ("0" * 101, "integer", "", "0" * 101),
        ("7", "boolean", "", "7"),
        (2.0, "integer number", "", 2.0),
        (2.0, "string", "", 2.0),
        (0.2, "integer", "wait_s", 1),
        (-0.2, "integer", "wait_s", -0.2),
        (2.6, "integer", "games", 2.6),
        (1, "boolean", "", True),
        (1, "boolean integer", "", 1),
        (1, "string", "", 1),
        (2, "boolean", "", 2),
    ],
)
def test_a_scalar_is_converted_only_if_its_meaning_is_clear(value, types, name, expected):
    schema = {"anyOf": [{"type": kind} for kind in types.split()]}
    assert repr(coerce_value(value, schema, name)) == repr(expected)


def test_null_means_omitted_unless_the_field_is_required_or_nullable():
    number = {"type": "integer"}
    fields = {"required": number, "optional": number, "nullable": {"anyOf": [number, {"type": "null"}]}}
    schema = {"properties": fields, "required": ["required"]}
    assert list(coerce_value(dict.fromkeys(fields), schema)) == ["required", "nullable"]


@pytest.mark.parametrize("choice", [{"enum": ["on"]}, {"const": "on"}])
def test_choices_in_a_list_are_matched_unless_the_list_is_too_long(choice):
    schema = {"items": {"type": "string", **choice}, "maxItems": 1}
    assert coerce_value(["ON"], schema) == ["on"]
    assert coerce_value(["ON", "ON"], schema) == ["ON", "ON"]
