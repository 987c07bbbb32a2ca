"""What is wrong, what it costs, and a remedy that there is."""

import pytest

from managers.deciders.learning.limits import CANDIDATES_STUCK
from managers.files.records import MissingShards
from managers.report.diagnostics.advice import ADVICE_MAX, MachineAnalysis, build_advice
from managers.report.diagnostics.advice_records import AdviceRow
from managers.report.diagnostics.problems import PLATEAU_REMEDY, RENTAL_ENDED, RENTAL_STARTING, SEE_JOBS, SEE_MACHINES
from managers.report.status_lists import WaitReasonRow
from managers.report.status_records import DaemonRow, NodeStatus
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.health import Health
from managers.state.records.members import Halt
from p2p.api.routes import find_route
from tests.support.builders.cluster_state import GAME, OTHER_GAME
from tests.support.builders.statuses import NOW, build_advice_rows, champion_status, game_status, node_row, status

VIEWS = {"overview", "machines", "jobs", "models", "games", "events"}  # of the dashboard


def only(found: NodeStatus) -> AdviceRow:
    (line,) = build_advice_rows(found)
    return line


def daemon(state: str = "failed", **more: object) -> DaemonRow:
    fields = {"state": state, "critical": False, "stalled": False, "restarts": 3, "last_error": "boom"}
    return DaemonRow.model_validate({**fields, **more})


def stalled(condition_type: ConditionType, game: str) -> Condition:
    """The condition of an overdue duty."""
    return Condition(type=condition_type, reason="Overdue", severity="critical", message="No progress.", game=game)


def everything() -> NodeStatus:
    """A status with every trouble that there is."""
    troubled = status(
        game_status(hours=1, games=40, stuck=CANDIDATES_STUCK, held="two rollbacks in a day", selfplay_share=0.3),
        game_status("square8_2p", 1, regression=True, selfplay_share=0.2),
        game_status("hex8_3p", 1, nets=3, freshness_h=9.0, selfplay_share=0.5),
        halt=None,
        voters=("gpu-1", "b", "c"),
        missing_voters=("b", "c"),
        peers=(node_row("b", alive=False, unfit="silent for 40 s"), node_row("d")),
        health=Health(status="ok", degraded=("SYNC is failed: boom", "only gpu-1 has the state: start a node")),
        daemons={"SYNC": daemon(), "A": daemon("running")},
        waits=(WaitReasonRow(game=GAME, what="training", why="failed 3 times in a row (boom)", is_trouble=True),),
        conditions=(
            reported_condition("CHAMPION_NOT_INSTALLED", reason="Missing", game=GAME, node="gpu-1"),
            reported_condition("GPU_DEGRADED", node="d"),
            reported_condition("RESULTS_REJECTED", node="guest.12345678"),
            reported_condition("NET_UNAVAILABLE", game=GAME),
            reported_condition("STATE_NOT_REPLICATED", message="only gpu-1 has the state", remedy="start a node"),
        ),
        missing=(MissingShards(game=GAME, nodes=("b",), shards=2, games=4, rows=40),),
    )
    conditions = stalled(ConditionType.SELFPLAY_STALLED, "hex8_3p"), *troubled.conditions
    return troubled.model_copy(update={"conditions": conditions})


def test_a_cluster_that_works_gets_no_advice():
    found = build_advice(
        status(game_status(hours=1), peers=(node_row("b"),), waits=(WaitReasonRow(game=GAME, what="data", why="x"),))
    )
    assert (found.advice, found.more, found.at) == ((), 0, NOW)


def test_a_condition_is_shown_in_the_words_of_whoever_has_found_it():
    found = reported_condition(
        "STATE_NOT_REPLICATED", message="only gpu-1 has the state", remedy="start a node on another machine"
    )
    line = only(status(conditions=(found,)))
    assert (line.text, line.why) == ("Only gpu-1 has the state.", "Start a node on another machine.")


def test_every_remedy_is_a_route_with_a_body_that_it_takes_or_a_view():
    halted = status(halt=Halt(by="admin", reason="x", at=NOW))
    remedies = [
        it.remedy for found in (everything(), halted) for it in build_advice_rows(found) if it.remedy is not None
    ]
    paths = set()
    for remedy in remedies:
        if remedy.path is None:
            assert remedy.view in VIEWS
            continue
        route = find_route(remedy.method or "", remedy.path)
        assert route is not None, remedy.path
        assert route.body is not None
        route.body.model_validate(remedy.body)
        paths.add(remedy.path)
    assert paths == {"/admin/resume", "/admin/sync", "/admin/rollback", "/admin/daemons/SYNC/restart"}


def test_the_most_costly_comes_first_and_each_has_an_id_of_its_own():
    found = [it.id for it in build_advice_rows(everything())]
    assert found == [
        "majority", "no games", "gpus", "machines", "stuck", "waits training", "regression square8_2p",
        "missing hex8_2p b", "canonical hex8_2p gpu-1", "doubted guest.12345678", "lost hex8_2p", "danger copies",
        "held hex8_2p", "services gpu-1",
    ]  # fmt: skip


def test_alike_machines_are_one_line_with_a_number():
    peers = tuple(node_row(f"gpu-{number}", unfit="disk: full") for number in range(2, 9))
    line = only(status(game_status(hours=1), peers=(*peers, node_row("b"))))
    assert line.text == "Seven machines are not accepting jobs."
    assert line.why == f"gpu-2: disk: full; gpu-3: disk: full; gpu-4: disk: full; and 4 more. {SEE_MACHINES}"
    assert (line.cost, line.level, line.node) == ("7 of 9 machines", "warn", None)


def test_one_machine_is_named_with_its_reason():
    line = only(
        status(game_status(hours=1), peers=(node_row("b", alive=False, unfit="silent for 40 s"), node_row("c")))
    )
    assert (line.text, line.why) == ("b is not accepting jobs.", f"Silent for 40 s. {SEE_MACHINES}")
    assert (line.cost, line.node) == ("1 of 3 machines", "b")


def test_what_an_owner_wants_is_no_trouble():
    peers = (
        node_row("b", unfit="paused for its owner until 18:00", unfit_reason="Paused"),
        node_row("c", alive=False, draining=True),
    )
    assert build_advice_rows(status(game_status(hours=1), peers=peers)) == ()


def test_this_machine_counts_too_and_without_any_machine_all_stands_still():
    own = status().self.model_copy(update={"unfit": "disk: 1.0 GB free"})
    line = only(status(game_status(hours=1), self=own))
    assert (line.text, line.why, line.level) == (
        "No machine is accepting jobs.",
        f"gpu-1: disk: 1.0 GB free. {SEE_MACHINES}",
        "bad",
    )


def test_a_machine_without_cores_for_jobs_keeps_nothing_going():
    own = status().self.model_copy(update={"cores": 0})
    full = node_row("gpu-2", unfit="disk: 1.0 GB free")
    line = only(status(game_status(hours=1), self=own, peers=(full, node_row("c", cores=0))))
    assert (line.text, line.why, line.level) == (
        "No machine is accepting jobs.",
        f"gpu-2: disk: 1.0 GB free. {SEE_MACHINES}",
        "bad",
    )
    more = status(game_status(hours=1), self=own, peers=(full,), alive_peer_count=60)
    assert only(more).level == "warn", "of 60 machines a status shows those in trouble"


def test_where_memory_is_missing_machines_without_jobs_are_named_too():
    why = "training-1 needs 8.00 GB of memory; b has the most for jobs, 4.00: start a node with more"
    waits = (WaitReasonRow(game=GAME, what="training", why=why, is_trouble=True, lacks_memory=True),)
    peers = node_row("b"), node_row("trainer", unfit="disk: 0.1 GB free")
    line = next(
        it for it in build_advice_rows(status(game_status(hours=1), waits=waits, peers=peers)) if it.game == GAME
    )
    assert line.why == f"{why}. Machines without jobs: trainer: disk: 0.1 GB free."


def test_candidates_that_do_not_pass_cost_the_selfplay_of_their_board():
    line = only(status(game_status(hours=1, stuck=5, selfplay_share=0.31), game_status("hex8_3p", 1)))
    assert (line.text, line.why) == (
        "hex8_2p is not improving.",
        f"Five candidates in a row did not pass. {PLATEAU_REMEDY}",
    )
    assert (line.cost, line.game, line.level) == ("31 % of selfplay", GAME, "bad")
    assert build_advice_rows(status(game_status(hours=1, stuck=4))) == (), "that is chance"
    both = only(status(game_status(hours=1, stuck=5), game_status("hex8_3p", 1, stuck=12)))
    assert both.text == "Two games are not improving."
    assert (
        both.why == "hex8_2p: five candidates in a row did not pass; "
        f"hex8_3p: twelve candidates in a row did not pass. {PLATEAU_REMEDY}"
    )
    assert (both.id, both.cost, both.game) == (line.id, "100 % of selfplay", None)


def test_a_wait_is_trouble_only_when_it_does_not_end_by_itself():
    why = "training-1 needs 8.00 GB of memory; b has the most for jobs, 4.00: start a node with more"
    waits = (
        WaitReasonRow(game=GAME, what="training", why=why, is_trouble=True),
        WaitReasonRow(game=GAME, what="data", why="x"),
    )
    line = only(status(game_status(hours=1), waits=waits))
    assert (line.text, line.why) == ("Training of hex8_2p is stuck.", f"{why}. {SEE_JOBS}")


def test_a_stalled_duty_is_the_headline_and_shares_its_row_with_the_cause():
    overdue = status(game_status(hours=1), conditions=(stalled(ConditionType.TRAINING_STALLED, GAME),))
    assert build_advice(overdue).headline.id == "stopped waits training"
    waits = (WaitReasonRow(game=GAME, what="training", why="no machine has enough memory", is_trouble=True),)
    line = only(status(game_status(hours=1), conditions=overdue.conditions, waits=waits))
    assert (line.id, line.text, line.why) == ("waits training", "No progress.", "No machine has enough memory.")


def test_lost_games_are_counted_against_all():
    lost = MissingShards(game=GAME, nodes=("b", "c"), shards=2, games=250, rows=40)
    line = only(status(game_status(hours=1, games=1000), missing=(lost,)))
    assert line.text == "250 games of hex8_2p (2 shards) are only on machines that are offline."
    assert (line.why, line.cost) == ("They were last seen on b and c: restart them.", "250 of 1,000 games")


def test_a_trouble_keeps_its_id_while_its_words_change():
    def ids(text: str) -> list[str]:
        found = reported_condition(
            "CHAMPION_NOT_INSTALLED",
            reason="Damaged",
            game=GAME,
            node="gpu-1",
            message=f"it will be reinstalled in {text}",
        )
        return [it.id for it in build_advice_rows(status(game_status(hours=1), conditions=(found,)))]

    assert ids("800 s") == ids("799 s") == [f"canonical {GAME} gpu-1"]


def test_more_than_fits_is_counted():
    names = [f"hex8_{number}p" for number in range(ADVICE_MAX + 3)]
    found = build_advice(status(*(game_status(name, 1, held="x") for name in names)))
    assert (len(found.advice), found.more) == (ADVICE_MAX, 3)


def reported_condition(name, **fields):
    return Condition(type=ConditionType[name], **{"message": "it is broken"} | fields)


def rows_for(*conditions, **fields):
    return build_advice_rows(status().model_copy(update={"conditions": conditions} | fields))


@pytest.mark.parametrize(
    ("conditions", "ids"),
    [
        (
            [
                reported_condition("NO_COMPUTE", reason=RENTAL_ENDED),
                reported_condition("GPU_TIME_WASTED"),
                reported_condition("HALTED"),
            ],
            ["halted"],
        ),
        ([reported_condition("NO_COMPUTE", reason=RENTAL_STARTING), reported_condition("GPU_TIME_WASTED")], ["waste"]),
        (
            [reported_condition("NODE_DOWN", node="b"), reported_condition("NODE_UNSCHEDULABLE", node="b")],
            ["machines down"],
        ),
        ([reported_condition("DISK_FILLING", severity=Severity.INFO)], []),
        ([reported_condition("SELFPLAY_STALLED", reason="Failing")], ["waits selfplay"]),
    ],
)
def test_a_condition_gets_no_row_if_it_needs_no_action_or_another_implies_it(conditions, ids):
    assert [row.id for row in rows_for(*conditions)] == ids


@pytest.mark.parametrize(
    ("name", "node", "text"),
    [
        ("DISK_FILLING", "", "It is broken."),
        ("DISK_FILLING", "b", "b: it is broken."),
        ("GPU_DEGRADED", "b", "It is broken."),
    ],
)
def test_a_row_links_only_to_a_named_node_and_a_known_game(name, node, text):
    [row] = rows_for(reported_condition(name, node=node, game="hexagonal_4p"))
    assert (row.text, row.node, row.game) == (text, node or None, None)


@pytest.mark.parametrize(
    ("name", "why"), [("DISK_FILLING", "Full. Also affected: y."), ("SERVICE_DOWN", "x: full; y: full.")]
)
def test_conditions_of_one_node_are_told_apart_by_their_subjects(name, why):
    [row] = rows_for(*(reported_condition(name, node="b", subject=subject, detail="full") for subject in "xy"))
    assert row.why.strip() == why


def test_a_rollback_is_offered_only_if_that_game_has_a_previous_champion():
    games = (game_status(champion=champion_status(1, previous=None)), game_status(OTHER_GAME, hours=1))
    rows = rows_for(*(reported_condition("CHAMPION_REGRESSED", game=game.game) for game in games), games=games)
    assert [row.remedy.path for row in rows] == [None, "/admin/rollback"]


def test_lost_games_of_one_configuration_weigh_by_its_part_of_the_cluster():
    conditions = [
        reported_condition("GAMES_UNAVAILABLE", game=GAME, value=80),
        reported_condition("NODE_DOWN", node="b"),
    ]
    rows = rows_for(*conditions, games=(game_status(games=100), game_status(OTHER_GAME)), alive_peer_count=1)
    assert [row.cost for row in rows] == ["1 of 2 machines", "80 of 100 games"]


@pytest.mark.parametrize(("games_per_h", "ids"), [(70, ["machines down", "slow"]), (30, ["slow", "machines down"])])
def test_a_slow_machine_is_ranked_by_the_share_of_games_that_it_loses(games_per_h, ids):
    slow = reported_condition("NODE_SLOW", node="c", value=100 - games_per_h)
    machines = MachineAnalysis((node_row("c", expected_per_h=100),), (slow,))
    cluster = status(conditions=(reported_condition("NODE_DOWN", node="b"),), alive_peer_count=1)
    assert [row.id for row in build_advice_rows(cluster, machines)] == ids


@pytest.mark.parametrize(("paused", "hints"), [(False, 1), (True, 0)])
def test_the_bundled_nets_are_suggested_only_where_they_could_be_used(paused, hints):
    assert len(build_advice(status(game_status(paused=paused))).hints) == hints
