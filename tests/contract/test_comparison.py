"""The comparisons of the contract test find incompatible changes and allow additions."""

import pytest

from tests.contract.observation import compare, field_types, find_problems


@pytest.mark.parametrize(
    ("before", "now", "compatible"),
    [
        ({"steps": 1}, {"steps": 2, "new": ""}, True),
        ({"elo": 1.5}, {"elo": 1}, True),
        ({"elo": None}, {"elo": 1.5}, True),
        ({"elo": None}, {}, False),
        ({"steps": 1}, {"steps": "auto"}, False),
        ({"steps": 1}, {"steps": 1.0}, False),
        ({"steps": 1}, {"steps": True}, False),
        ({"jobs": [{"id": "a"}]}, {"jobs": [{"id": "a"}, {"id": None}]}, False),
        ({"jobs": [{"id": "a"}]}, {"jobs": []}, False),
    ],
)
def test_fields_keep_their_types(before, now, compatible):
    assert (not list(compare(field_types(before), field_types(now)))) == compatible


def test_a_recorded_step_cannot_be_dropped():
    assert find_problems({"GET /": {"status": 200}}, {}) == ["GET /: this recorded step did not run"]


def test_an_exception_may_become_a_subclass_of_the_recorded_one():
    recorded = {"raises": "RulesError"}
    subclass = {"raises": "InvalidArgumentError", "caught by": ["InvalidArgumentError", "RulesError", "Exception"]}
    other = {"raises": "StorageError", "caught by": ["StorageError", "Exception"]}
    assert list(compare(recorded, subclass)) == []
    assert list(compare(recorded, other)) == [("raises", "RulesError", "StorageError")]
    assert list(compare(recorded, {"raises": None})) == [("raises", "RulesError", None)]
