"""A choice is measured once by one process, believed for a limited time, and nothing else than a choice is believed."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event
from time import sleep

import pytest
import torch

from ringrift_core.nn.autotune import result_cache
from ringrift_core.nn.autotune.result_cache import VALID_S, VALID_S_MAX, load_or_measure, load_or_pin_settings
from ringrift_core.nn.autotune.speed_measurement import TunedSettings

CPU = torch.device("cpu")
START = 1_800_000_000.0


class Machine:
    """A machine with a clock, on which the fastest precision may change; counts its measurements."""

    def __init__(self) -> None:
        self.now, self.measured, self.fastest = START, 0, "fp32"

    def measure(self) -> TunedSettings:
        self.measured += 1
        return TunedSettings(self.fastest, 64, 100.0 * self.measured, 2)

    def choose(self, question: str = "net on cpu") -> TunedSettings:
        return load_or_measure(question, CPU, self.measure, lambda: self.now)


@pytest.fixture
def machine(tuning_folder: Path) -> Machine:
    return Machine()


def test_a_question_is_measured_once(machine):
    assert machine.choose() == machine.choose() == TunedSettings("fp32", 64, 100.0, 2)
    assert machine.choose("net on another cpu").positions_per_s == 200
    assert machine.choose().positions_per_s == 100
    assert machine.measured == 2


def test_a_disturbed_measurement_is_soon_corrected(machine):
    machine.fastest = "bf16"  # only while something else runs
    machine.choose()
    machine.fastest = "fp32"
    machine.now += VALID_S - 1
    assert machine.choose().precision == "bf16"
    machine.now += 1
    assert machine.choose().precision == "fp32"


def test_a_confirmed_choice_is_valid_for_ever_longer_and_a_new_one_is_not(machine):
    for _ in range(6 * 24 * 7):  # a job every ten minutes for a week
        machine.choose()
        machine.now += VALID_S
    assert machine.measured <= 11
    machine.now += VALID_S_MAX
    machine.fastest = "bf16"
    machine.choose()
    before = machine.measured
    machine.now += VALID_S
    machine.choose()
    assert machine.measured == before + 1


@pytest.mark.parametrize("wrong_s", [-(10**9), -86_400, 86_400, 10**9])
def test_a_clock_that_was_wrong_costs_a_measurement(machine, wrong_s):
    machine.now += wrong_s
    machine.choose()
    machine.now = START
    machine.choose()
    machine.choose()
    assert machine.measured == 2
    machine.now += 2 * VALID_S
    machine.choose()
    assert machine.measured == 3


def test_a_choice_that_an_older_version_has_stored_is_measured_again(machine, tuning_folder):
    machine.choose()
    (path,) = tuning_folder.glob("*.json")
    path.write_text(json.dumps({"question": "net on cpu", "choice": ["fp32", 64, 1.0, 2]}))
    assert machine.choose().positions_per_s == 200
    assert machine.choose().positions_per_s == 200


def test_a_cache_that_cannot_be_written_costs_a_measurement_only(machine, tuning_folder):
    tuning_folder.write_text("a file stands here")
    machine.choose()
    machine.choose()
    assert machine.measured == 2


def test_jobs_that_start_together_measure_once(machine):
    def slow() -> TunedSettings:
        sleep(0.3)
        return machine.measure()

    with ThreadPoolExecutor(6) as jobs:  # a lock belongs to an open file, so threads exclude each other, too
        found = [jobs.submit(load_or_measure, "net on cpu", CPU, slow) for _ in range(6)]
        assert {it.result() for it in found} == {TunedSettings("fp32", 64, 100.0, 2)}
    assert machine.measured == 1


def test_while_another_process_measures_an_old_choice_is_used_and_the_wait_is_bounded(machine, monkeypatch):
    machine.choose()
    machine.now += VALID_S
    begun, go = Event(), Event()

    def measure() -> TunedSettings:
        begun.set()
        assert go.wait(60)
        return machine.measure()

    with ThreadPoolExecutor(1) as other:
        measuring = other.submit(load_or_measure, "net on cpu", CPU, measure, lambda: machine.now)
        try:
            assert begun.wait(60)
            assert machine.choose().positions_per_s == 100
            plain = TunedSettings("fp32", 1, 0.0)
            assert load_or_measure("a third net", CPU, machine.measure, meanwhile=plain) == plain
            monkeypatch.setattr(result_cache, "WAIT_S", 0.2)
            assert machine.choose("another net").positions_per_s == 200
        finally:
            go.set()
        assert measuring.result().positions_per_s == 300


def test_a_dead_process_frees_the_device(machine, monkeypatch):
    monkeypatch.setattr(result_cache, "WAIT_S", 1e9)
    child = os.fork()
    if not child:
        load_or_measure("net on cpu", CPU, lambda: os._exit(0))
    os.waitpid(child, 0)
    assert machine.choose().positions_per_s == 100


class TestKept:
    """A training run keeps its choice, in a file that may hold anything."""

    @pytest.fixture
    def path(self, tmp_path: Path) -> Path:
        return tmp_path / "tuned.json"

    @pytest.mark.parametrize(
        "choice",
        [
            *(["fp64", 64, 1.0, 1], ["fp32", 0, 1.0, 1], ["fp32", -64, 1.0, 1], ["fp32", 64, 1.0, 0]),
            *(["fp32", float("inf"), 1.0, 1], ["fp32", 64, 1.0], ["fp32", "many", 1.0, 1], [["fp32"], 64, 1.0, 1]),
            *(7, None),
        ],
    )
    def test_an_answer_that_names_no_choice_is_measured_again(self, path, choice):
        path.write_text(json.dumps({"question": "net on cpu", "choice": choice}))
        self.assert_measured_once(path)

    @pytest.mark.parametrize(
        "content", [b"", b"{", b"[]", b"7", b"\xff\xfe", b"[" * 60_000, b" " * 70_000, b'{"a": 1}']
    )
    def test_a_damaged_file_is_measured_again(self, path, content):
        path.write_bytes(content)
        self.assert_measured_once(path)

    def test_the_answer_of_another_machine_is_not_believed(self, path):
        load_or_pin_settings(path, "net on the cpu of another machine", Machine().measure)
        self.assert_measured_once(path)

    def test_a_run_of_an_older_version_keeps_its_choice(self, path):
        path.write_text(json.dumps({"question": "net on cpu", "choice": ["bf16", 64, 1.0, 2]}))
        assert load_or_pin_settings(path, "net on cpu", Machine().measure) == TunedSettings("bf16", 64, 1.0, 2)

    def assert_measured_once(self, path: Path) -> None:
        machine = Machine()
        found = [load_or_pin_settings(path, "net on cpu", machine.measure) for _ in range(2)]
        assert found == 2 * [TunedSettings("fp32", 64, 100.0, 2)]
        assert machine.measured == 1


@pytest.mark.usefixtures("tuning_folder")
def test_a_measurement_that_kills_its_process_is_retried_ever_less_often():
    safe = TunedSettings("fp32", 1, 0.0)

    def crash():
        raise SystemExit

    def load(elapsed_s):
        return load_or_measure("compiling", CPU, crash, lambda: START + elapsed_s, meanwhile=safe)

    for crashed_at, retry_at in [(0, VALID_S), (VALID_S, 3 * VALID_S)]:
        with pytest.raises(SystemExit):
            load(crashed_at)
        assert load(retry_at - 1) == safe
