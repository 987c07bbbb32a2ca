"""The comparisons of the contract test find incompatible changes and allow additions."""

import json
from typing import Literal

import pytest
from pydantic import BaseModel, Field, ValidationError

from tests.contract.differences import Accepted, find_problems
from tests.contract.format_marks import find_unreadable
from tests.contract.observation import compare, field_types
from tests.contract.released_clients import simplify, validate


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


@pytest.mark.parametrize(("status", "problem"), [(401, None), (500, "was 200, is 500"), (200, "should differ")])
def test_an_accepted_difference_allows_exactly_one_result(status, problem):
    accepted = [Accepted(("0.1.0",), "a reason", {"GET /": {"status": 401}})]
    problems = find_problems({"GET /": {"status": 200}}, {"GET /": {"status": status}}, accepted)
    assert [problem in line for line in problems] == ([True] if problem else [])


def test_a_recorded_step_cannot_be_dropped():
    assert find_problems({"GET /": {"status": 200}}, {}, []) == ["GET /: this recorded step did not run"]


class Job(BaseModel, extra="forbid"):
    kind: Literal["selfplay", "training"]
    title: str | None = Field(None, max_length=3)


class Jobs(BaseModel):
    jobs: list[Job]


@pytest.mark.parametrize("extra", [None, "ignore"])
@pytest.mark.parametrize(
    "job",
    [{}, {"kind": "helper"}, {"kind": "training", "new": 1}]
    + [{"kind": "training", "title": title} for title in (None, "ok", "too long", 1)],
)
def test_a_recorded_schema_accepts_what_its_model_accepts(job, extra):
    schema, body = simplify(Jobs.model_json_schema(), extra == "ignore"), {"jobs": [job]}
    if list(validate(body, schema, schema["$defs"])):
        with pytest.raises(ValidationError):
            Jobs.model_validate_json(json.dumps(body), extra=extra)
    else:
        Jobs.model_validate_json(json.dumps(body), extra=extra)


def test_an_exception_may_become_a_subclass_of_the_recorded_one():
    recorded = {"raises": "RulesError"}
    subclass = {"raises": "InvalidArgumentError", "caught by": ["InvalidArgumentError", "RulesError", "Exception"]}
    other = {"raises": "StorageError", "caught by": ["StorageError", "Exception"]}
    assert list(compare(recorded, subclass)) == []
    assert list(compare(recorded, other)) == [("raises", "RulesError", "StorageError")]
    assert list(compare(recorded, {"raises": None})) == [("raises", "RulesError", None)]


def test_the_scan_finds_formats_that_are_too_new(tmp_path):
    (tmp_path / "match.json").write_text('{"form": "ringrift.match/2", "book": {"name": "hex8_2p v2"}}')
    (tmp_path / "job.json").write_text('{"version": 2}')
    assert find_unreadable(tmp_path, "0.4.0") == ["job.json: job.json/2"]
    assert find_unreadable(tmp_path, "0.3.0") == ["job.json: job.json/2", "match.json: book/2", "match.json: match/2"]
