"""Values in the forms that people write: the clear ones are read, the others refused with what to write."""

from pathlib import Path

import pytest

from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import load_settings, parse_override
from ringrift_core.config.rental_section import MachineRequest
from ringrift_core.config.settings_catalog import get_setting
from ringrift_core.config.settings_patch import parse_patch


@pytest.fixture
def said(tmp_path: Path):
    """The value of a setting after `PATH: VALUE` was read from a file."""

    def said(path: str, written: str) -> object:
        file = tmp_path / "loop.yaml"
        file.write_text(f"{path}: {written}\n", encoding="utf-8")
        return get_setting(load_settings(file, environment={}).settings, path)

    return said


@pytest.mark.parametrize(
    ("path", "written", "value"),
    [
        ("training.steps", "'1500'", 1500),
        ("training.steps", "2.0", 2),
        ("node.node_id", "0x10", "0x10"),
        ("node.cores", "010", 10),
        ("training.steps", "1_500", 1500),
        ("training.learning_rate", "1e-3", 0.001),
        ("training.steps", "1.5e3", 1500),
        ("training.steps", "\uff11\uff15", 15),
        ("training.learning_rate", "'2e-3'", 0.002),
        ("promotion.random_win_rate", "0.875", 0.875),
        ("node.spot", "'yes'", True),
        ("node.spot", "0", False),
        ("profile", "DEMO", "demo"),
        ("training.precision", "\uff22\uff26\uff11\uff16", "bf16"),
        ("training.machines", "Auto", "auto"),
        ("training.machines", "'4'", 4),
        ("training.machines", "4.0", 4),
        ("games", "hex8_2p, Square8_3p", ("hex8_2p", "square8_3p")),
        ("rental.machines", "[{provider: vast, disk_gb: 050}]", (MachineRequest(provider="vast", disk_gb=50),)),
        ("node.node_id", "0123", "0123"),
        ("node.peers", "", ()),
        ("node.node_id", "'0123'", "0123"),
        ("node.data_dir", "C:\\x", Path("C:\\x")),
    ],
)
def test_a_clear_value_is_read(said, path, written, value):
    assert said(path, written) == value


@pytest.mark.parametrize(
    ("path", "written", "message"),
    [
        ("node.node_id", "123", 'is 123; YAML does not read that as text, so put it in quotes: "123"'),
        ("training.steps", "0x10", "is '0x10'; use a whole number"),
        ("training.steps", "1:30", "is '1:30'; use a whole number"),
        ("training.max_age_hours", "1:30", "is '1:30'; use a number"),
        ("node.node_id", "no", 'is no; YAML does not read that as text, so put it in quotes: "no"'),
        ("node.data_dir", "~", 'is ~; YAML does not read that as text, so put it in quotes: "~"'),
        ("jobs.lease_seconds", "5:00", "is '5:00'; use a number"),
        ("node.data_dir", "/data\u00a0# why", "has a no-break space"),
        ("training.steps", "1.500", "is 1.500; use 1500, or 1 if you meant a decimal point"),
        ("training.steps", "'1.000'", "is '1.000'; use a whole number"),
        ("training.steps", "1,500", "is '1,500'; use a whole number"),
        ("training.learning_rate", "0,002", "is '0,002'; use a number"),
        ("training.steps", "''", "is ''; use a whole number from 0 to 10000000"),
        ("training.steps", f"'{'9' * 5000}'", "use a whole number from 0 to 10000000"),
    ],
)
def test_a_value_that_is_not_clear_is_refused_with_what_to_write(said, path, written, message):
    with pytest.raises(ConfigError, match=r"loop\.yaml:1: ") as raised:
        said(path, written)
    assert message in str(raised.value)


def test_flags_and_requests_accept_the_same_numbers_as_files():
    assert parse_override("training.steps=1e3") == ("training.steps", 1000)
    assert parse_patch({}, {"seed": "016", "jobs.lease_seconds": "3e2"}, ()).values == {
        "seed": 16,
        "jobs.lease_seconds": 300,
    }


def test_a_name_on_the_command_line_needs_no_quotes_of_yaml():
    assert parse_override("node.node_id=0123") == ("node.node_id", "0123")
    with pytest.raises(ConfigError, match=r"^command line:1: training\.steps is 1\.000; use 1000"):
        parse_override("training.steps=1.000")


def test_a_gpu_model_may_be_a_bare_number(said):
    assert said("rental.machines", "[{provider: vast, gpu: 4090, max_dollars_per_hour: 1}]")[0].gpu == "4090"
