import json
import os
import shutil
from contextlib import suppress
from pathlib import Path

import pytest

from managers.deciders.learning.recipe import choose_base_rate
from managers.deciders.settings_changes import settings_patch_for_undo
from managers.log.disk import DiskFolder
from managers.log.durable_log import DurableLog
from managers.log.log_format import HEADER
from managers.machine.format_versions import check_and_record_versions
from managers.machine.node_folder import NodeFolder
from managers.state.commands import ChangeSettings, StartExperiment
from managers.state.migrations.earlier_formats import EarlierState
from managers.state.records.experiments import Experiment, ExperimentArm, ExperimentPlan
from managers.state.records.jobs import JobStatus
from managers.state.records.tasks import RivalTrainingTask, TrialDesign, TrialPlayer
from managers.state.state_machine import SchemaTooNewError, StateMachine
from ringrift_core.config.setting_scopes import validate_cluster_values
from ringrift_core.registry.rollback_history import read_history
from tests.support.builders.cluster_state import GAME, StateBuilder, selfplay, training
from tests.support.system.archives import unpack
from tests.unit.managers.experiments.test_experiments import Lab

RELEASED = Path(__file__).parents[3] / "released"


def migrate(state):
    return StateMachine().migrate(EarlierState(**dict(state) | {"form": "ringrift.state/2"}))


def read_files(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.fixture
def old_folder(tmp_path):
    """Its rollback history has the numbers of the registry: from 4 to 3, for the generations 5 and 4."""
    unpack(RELEASED / "0.2.0" / "data.tar.xz", tmp_path)
    return tmp_path / "node"


def test_a_waiting_rival_job_is_cancelled_and_its_run_stays():
    cluster = StateBuilder()
    cluster.join()
    run = cluster.enqueue(training())
    rival = cluster.enqueue(RivalTrainingTask(run=run, training=training(), node="n1"))
    jobs = migrate(cluster.state).jobs
    assert (list(jobs.active), jobs.finished[rival].status) == ([run], JobStatus.CANCELLED)


def test_a_retired_setting_leaves_the_values_and_the_history():
    cluster = StateBuilder()
    cluster.do(
        ChangeSettings(
            expected=0,
            values={"training.net_version": 1, "jobs.gpu_slots_per_device": 4, "seed": 3},
            by="a",
            source="seed",
        )
    )
    settings = migrate(cluster.state).settings
    assert (settings.values, list(settings.origins), settings.history[0].after) == ({"seed": 3}, ["seed"], {"seed": 3})


def test_selfplay_with_a_process_on_each_of_several_cores_is_cancelled():
    cluster = StateBuilder()
    single = cluster.enqueue(selfplay())
    cluster.enqueue(selfplay(), cores=16)
    assert list(migrate(cluster.state).jobs.active) == [single]


def test_a_stored_learning_rate_gives_the_runs_their_former_rates_also_after_an_undo():
    cluster = StateBuilder()
    for revision, rate in enumerate((0.004, 0.006)):
        cluster.do(ChangeSettings(expected=revision, values={"training.learning_rate": rate}, by="a", source="set"))
    settings = migrate(cluster.state).settings
    assert settings.origins.keys() == settings.values.keys()
    for values, rates in (
        (settings.values, [0.006, 0.003]),
        (settings_patch_for_undo(settings, 2).values, [0.004, 0.002]),
    ):
        stored = validate_cluster_values(values).training
        assert [choose_base_rate(stored, is_first_run=is_first).value for is_first in (True, False)] == rates


def test_a_variant_of_an_old_experiment_names_the_rate_that_it_tested():
    lab = Lab()
    plan = lab.plan(variants=[{"learning_rate": 0.0015, "steps": 7}])
    label = "training.learning_rate=0.003, training.steps=7"
    old_arm = ExperimentArm(label=label, settings={"training.learning_rate": 0.003, "training.steps": 7})
    lab.do(StartExperiment(plan=plan.model_copy(update={"name": label, "arms": (plan.arms[0], old_arm)})))
    assert migrate(lab.state).experiments[1].plan == plan


def test_an_old_experiment_keeps_its_expert():
    players = (TrialPlayer(built_in="expert"), TrialPlayer(built_in="heuristic"))
    design = TrialDesign(game=GAME, players=players, trials=1, blocks=1, seed=1)
    experiment = Experiment.model_construct(plan=ExperimentPlan.model_construct(design=design))
    state = migrate(StateBuilder().state.model_copy(update={"experiments": {1: experiment}}))
    assert [player.built_in for player in state.experiments[1].plan.design.players] == ["expert-v2", "heuristic"]


def test_the_state_of_a_later_release_is_refused():
    with pytest.raises(SchemaTooNewError, match="upgrade RingRift"):
        StateMachine().load(b'{"form":"ringrift.state/99"}')


def test_a_folder_is_migrated_once_and_keeps_a_copy_of_its_old_state(old_folder):
    log = read_files(old_folder / "raft")
    history = Path("data/rollback_history.json")
    for _ in range(2):
        check_and_record_versions(NodeFolder(old_folder))

    (copy,) = old_folder.glob("before-upgrade-*")
    assert read_files(copy / "raft") == log
    assert [(it.from_version, it.to_version) for it in read_history(copy / history)] == [(4, 3)]
    assert [(it.from_version, it.to_version) for it in read_history(old_folder / history)] == [(5, 4)]


def test_an_older_release_cannot_open_a_migrated_folder_or_its_log(old_folder):
    check_and_record_versions(NodeFolder(old_folder))
    log = DurableLog(DiskFolder(old_folder / "raft"))
    log.recover()
    log.close()
    assert json.loads((old_folder / "data/formats.json").read_text())["versions"]["data/formats.json"] == 2
    assert HEADER.unpack_from(max(old_folder.glob("raft/log-*")).read_bytes())[1] == 5


def test_a_new_folder_gets_no_copy(tmp_path):
    (tmp_path / "data").mkdir()
    check_and_record_versions(NodeFolder(tmp_path))
    assert [path.name for path in tmp_path.iterdir()] == ["data"]


def test_a_crash_at_any_write_is_made_up_for_by_the_next_start(old_folder, tmp_path, monkeypatch):
    log = read_files(old_folder / "raft")
    syncs = []

    def crash_when_due(_descriptor):
        if not syncs:
            raise KeyboardInterrupt
        syncs.pop()

    for allowed in range(100):
        folder = shutil.copytree(old_folder, tmp_path / str(allowed), ignore=shutil.ignore_patterns("shards", "jobs"))
        syncs[:] = range(allowed)
        monkeypatch.setattr(os, "fsync", crash_when_due)
        with suppress(KeyboardInterrupt):
            check_and_record_versions(NodeFolder(folder))
        monkeypatch.setattr(os, "fsync", lambda _descriptor: None)
        check_and_record_versions(NodeFolder(folder))

        assert read_files(folder / "raft") == read_files(min(folder.glob("before-upgrade-*")) / "raft") == log
        assert read_history(folder / "data/rollback_history.json")[0].from_version == 5
        if syncs:
            return
    pytest.fail("the migration never got to its end")
