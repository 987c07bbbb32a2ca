"""A few random fault schedules, and a planted bug for each of their invariants."""

import socket
from contextlib import suppress

import pytest

from managers.state import state_machine
from managers.state.commands import ChangeSettings, Complete
from tests.support.nodes.file_holder import write_fake_shard
from tests.support.virtual.cluster import virtual_cluster
from tests.virtual.schedules.voters import GAME, FaultSchedule


@pytest.mark.parametrize("seed", [0, 3, 4, 6])
def test_the_invariants_hold_after_random_faults(tmp_path, seed):
    with virtual_cluster(tmp_path, seed=seed) as cluster:
        FaultSchedule(cluster, seed).run()


def corrupt_commands(cluster, kind, corrupt):
    """Let `corrupt(before, after)` return the state after each command of a kind."""
    apply = state_machine.apply

    def apply_wrongly(before, command):
        after, result = apply(before, command)
        return corrupt(before, after) if isinstance(command.body, kind) else after, result

    cluster.patch.setattr(state_machine, "apply", apply_wrongly)


def forget_a_setting(cluster, schedule):
    schedule.change_setting("b")
    schedule.sleep(1)
    corrupt_commands(
        cluster,
        ChangeSettings,
        lambda _, after: after.model_copy(
            update={"settings": after.settings.model_copy(update={"history": after.settings.history[-1:]})}
        ),
    )
    schedule.change_setting("b")


def forget_a_promotion(cluster, schedule):
    schedule.promote("a")
    cluster.wait(lambda: schedule.sleep(0) or schedule.acknowledged)
    corrupt_commands(cluster, ChangeSettings, lambda _, after: after.model_copy(update={"learners": {}}))
    schedule.change_setting("b")


def apply_differently_on_one_node(cluster, schedule):
    def shift(_before, after):
        return after.model_copy(update={"now": after.now + (cluster.current == "c")})

    corrupt_commands(cluster, ChangeSettings, shift)
    schedule.change_setting("b")


def keep_completed_jobs(cluster, schedule):
    corrupt_commands(cluster, Complete, lambda before, after: after.model_copy(update={"jobs": before.jobs}))
    cluster.request("a", "POST", "/admin/selfplay", {"board_type": "hex8", "num_players": 2, "num_games": 2})
    schedule.sleep(15)


def count_foreign_games(cluster, _schedule):
    cluster.jobs.faults["selfplay"] = "hang"
    write_fake_shard(cluster.nodes["a"].local.folder.shards(GAME), b"played by no job")
    cluster.wait(lambda: cluster.nodes["a"].local.state.learner(GAME).total_data.games > cluster.jobs.games_played)


def install_nothing_on_one_node(cluster, schedule):
    cluster.nodes["c"].local.installer.install_champions = lambda *_: ()
    schedule.promote("a")


def never_clear_conditions(cluster, schedule):
    registry = cluster.nodes["c"].local.conditions
    registry.add_source(lambda: registry.active)
    schedule.fill_disk("c")
    schedule.sleep(10)


@pytest.mark.parametrize(
    ("bug", "violation"),
    [
        (forget_a_setting, "acknowledged writes are lost"),
        (forget_a_promotion, "acknowledged writes are lost"),
        (apply_differently_on_one_node, "different commands"),
        (keep_completed_jobs, "a job counts twice"),
        (count_foreign_games, "games are miscounted"),
        (install_nothing_on_one_node, "the champions differ"),
        (never_clear_conditions, "a condition has not cleared on c"),
    ],
)
def test_each_invariant_finds_its_bug(cluster, bug, violation):
    schedule = FaultSchedule(cluster, 0)
    schedule.start()
    bug(cluster, schedule)
    with pytest.raises(AssertionError, match=violation):
        schedule.heal_and_check(limit_s=20 if bug is never_clear_conditions else 5)


def test_a_killed_node_does_not_respond_to_a_call_that_was_waiting(cluster):
    """What it wrote would be discarded, so it would seem to have lost an acknowledged write."""
    cluster.start("a")
    cluster.wait(lambda: cluster.is_serving("a"))
    cluster.freeze("a")
    with socket.create_connection(("127.0.0.1", cluster.ports["a"])) as caller:
        caller.sendall(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n")
        cluster.kill("a")
        response = b""
        with suppress(ConnectionResetError):
            response = caller.recv(100)
    assert response == b""


def test_an_unexpected_exception_in_a_service_fails_the_test(tmp_path):
    def run():
        with virtual_cluster(tmp_path) as cluster:
            cluster.patch.setattr("managers.pipeline.curriculum_weights", None)
            cluster.start("a")
            cluster.wait(lambda: "CURRICULUM failed" in cluster.read_log())

    with pytest.raises(AssertionError, match="unexpected exception"):
        run()
