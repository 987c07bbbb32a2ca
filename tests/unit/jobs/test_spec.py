"""Job specs as people write and save them."""

import json
from pathlib import Path

import pytest
from pydantic import ValidationError

from ringrift_core.errors import RulesError, StorageError
from ringrift_core.jobs.spec import TrainingSpec, read_spec

SPEC = {"kind": "training", "game": "hex8_2p", "data": ["shards"], "out": "run", "size": "nano", "seed": 1}


def test_a_spec_may_have_a_byte_order_mark_and_choices_in_capitals(tmp_path: Path):
    path = tmp_path / "spec.json"
    typed = SPEC | {"size": "Nano", "device": "CPU", "precision": " BF16"}
    path.write_bytes(json.dumps(typed, indent=2).encode("utf-8-sig"))
    assert read_spec(path) == TrainingSpec(**SPEC, device="cpu", precision="bf16")
    path.write_bytes(json.dumps(SPEC | {"out": "M\u00fcll"}, ensure_ascii=False).encode("cp1252"))
    with pytest.raises(StorageError, match=r"spec\.json: not UTF-8.*save it as UTF-8"):
        read_spec(path)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"learning_rate": 0}, "learning_rate: Input should be greater than 0"),
        ({"learning_rate": "NaN"}, "learning_rate"),
        ({"batch": 1}, "batch: Input should be greater than or equal to 2"),
        ({"steps": -1}, "steps"),
        ({"data": []}, "data"),
        ({"ema": 1.0}, "ema: Input should be less than 1"),
        ({"max_age_hours": 1e300}, "max_age_hours"),
        ({"max_age_hours": "Infinity"}, "max_age_hours"),
        ({"passes": 0}, "passes"),
        ({"game": "go"}, "unknown game 'go'"),
        ({"size": None}, "choose either a parent to continue from or a size for a new net"),
        ({"precision": "fp8"}, "precision"),
        ({"nets": 1}, "nets"),
    ],
)
def test_a_wrong_spec_is_refused_with_the_name_of_the_field(tmp_path, changes, message):
    (tmp_path / "spec.json").write_text(json.dumps({**SPEC, **changes}))
    with pytest.raises((StorageError, RulesError), match=message):
        read_spec(tmp_path / "spec.json")


@pytest.mark.parametrize("kind", ["learning", "", None, 3, [], {}, True])
def test_a_job_of_no_known_kind_is_refused(tmp_path, kind):
    (tmp_path / "spec.json").write_text(json.dumps({**SPEC, "kind": kind}))
    with pytest.raises(StorageError, match=r"spec\.json: .*'selfplay', 'training'"):
        read_spec(tmp_path / "spec.json")


@pytest.mark.parametrize("content", ["", "[]", "3", "null", "[" * 100_000, "\x00"])
def test_what_is_no_spec_is_refused(tmp_path, content):
    (tmp_path / "spec.json").write_text(content)
    with pytest.raises(StorageError, match=r"spec\.json: "):
        read_spec(tmp_path / "spec.json")


def test_a_spec_that_names_no_kind_is_one_of_selfplay(tmp_path):
    (tmp_path / "spec.json").write_text('{"game": "hex8_2p", "model": "random", "out": "x", "seed": 1}')
    assert read_spec(tmp_path / "spec.json").kind == "selfplay"


def test_a_spec_comes_back_from_its_file(tmp_path):
    asked = TrainingSpec(**SPEC)
    (tmp_path / "spec.json").write_text(asked.model_dump_json())
    assert read_spec(tmp_path / "spec.json") == asked
    with pytest.raises(ValidationError):
        asked.model_validate({})
