"""The headline: the first sentence that is true, each from a status that was made for it."""

from functools import partial

import pytest

from managers.report.diagnostics.advice import build_advice
from managers.report.diagnostics.advice_records import Headline
from managers.report.diagnostics.headline import RULES
from managers.report.diagnostics.problems import PLATEAU_REMEDY, RENTAL_ENDED, SEE_JOBS, SEE_MACHINES
from managers.report.status_lists import WaitReasonRow
from managers.report.status_records import (
    CandidateStage,
    CandidateStatus,
    NetInstallStatus,
    NodeStatus,
    PredictedMilestone,
)
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.health import Health
from managers.state.records.members import Halt
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, digest
from tests.support.builders.statuses import HOUR_S, NOW, champion_status, game_status, node_row, status, with_conditions
from tests.unit.managers.deciders.snapshots import make_rating

VOTERS = ("a", "b", "c", "d", "e")
HALT = Halt(by="admin", reason="the fan is loud", at=NOW - 2 * HOUR_S)
BACK = game_status(champion=champion_status(0.5, kind="rollback", version=13, reason="v14 lost 60 Elo"))
OWN = status().self
FULL = "disk: 0.1 GB free, but node.disk_floor_gb requires 2: free some space"
CRASHES = "failed 3 times in a row (the process was killed by signal 11); next attempt in 3,400 s"
MEMORY = "training-1 needs 0.70 GB of memory; b has the most for jobs, 0.30: start a node with more"
FAILING = Health(status="failing", reasons=("the cluster's state cannot be saved: disk full",))


def headline(found: NodeStatus) -> Headline:
    return build_advice(found).headline


def words(found: NodeStatus) -> str:
    line = headline(found)
    return f"{line.text} {line.second}".strip()


def test_without_a_majority_it_says_how_many_voters_answer():
    found = status(game_status(hours=1), voters=VOTERS, missing_voters=("a", "b", "c"))
    assert words(found) == (
        "No majority: 2 of 5 voters responding. Selfplay continues, but no net can be promoted. Restart a, b "
        "and c, or fix the connection to this node."
    )
    assert headline(found).level == "bad"
    two_gone = status(game_status(hours=1), voters=VOTERS, missing_voters=("a", "b"))
    assert headline(two_gone).id == "training", "three of five are a majority"


def test_half_of_the_voters_are_no_majority():
    assert headline(status(voters=("a", "b"), missing_voters=("b",))).id == "majority"


def test_a_node_that_fails_says_why():
    found = status(game_status(hours=1), health=FAILING)
    assert (
        words(found) == "gpu-1 is failing. The cluster's state cannot be saved: disk full. "
        "Run `ringrift doctor` on that machine."
    )


def test_a_halt_is_named_with_who_why_and_since_when():
    found = status(game_status(hours=1), halt=HALT)
    assert words(found) == (
        "admin halted everything 2 hours ago: the fan is loud. No jobs will run until someone resumes them."
    )


def test_a_champion_that_was_taken_back():
    assert words(status(BACK)) == (
        "The champion of hex8_2p was rolled back 30 minutes ago: v13 is champion again. v14 lost 60 Elo."
    )


def test_a_champion_that_is_rated_below_the_one_before():
    found = status(game_status("hex8_3p", 1), game_status(hours=1, regression=True))
    assert headline(found).text == "The champion of hex8_2p, v4, is weaker than the one before it."


@pytest.mark.parametrize("age_h", [None, 1, 9])
def test_what_stops_all_learning_is_named_at_once_with_its_cause(age_h: float | None):
    """Before the first champion, after a new one, and when nothing has got stronger for long."""
    own = OWN.model_copy(update={"unfit": FULL})
    assert (
        words(status(game_status(hours=age_h), self=own))
        == f"No machine is accepting jobs. gpu-1: {FULL}. {SEE_MACHINES}"
    )
    for why in (CRASHES, MEMORY):
        waits = (WaitReasonRow(game=GAME, what="training", why=why, is_trouble=True),)
        found = status(game_status(hours=age_h), waits=waits)
        assert words(found).lower() == f"training of hex8_2p is stuck. {why}. {SEE_JOBS}".lower()
        assert headline(found).id == "stopped waits training"


def test_what_stops_one_board_of_several_is_advice_and_not_the_headline():
    waits = (WaitReasonRow(game=GAME, what="training", why=CRASHES, is_trouble=True),)
    found = build_advice(status(game_status(hours=1), game_status("hex8_3p", 2), waits=waits))
    assert (found.headline.id, found.advice[0].text) == ("stronger", "Training of hex8_2p is stuck.")


def test_nothing_got_stronger_for_six_hours_and_the_likeliest_cause():
    one = status(game_status(hours=9, stuck=5))
    assert words(one) == (
        "hex8_2p has not improved for 9 hours. hex8_2p is not improving. Five candidates in a row did not pass. "
        f"{PLATEAU_REMEDY}"
    )
    two = status(game_status(hours=9), game_status("square8_2p", 50), peers=(node_row("b", alive=False),))
    assert words(two) == (
        f"No net has improved for 9 hours: hex8_2p and square8_2p. b is not accepting jobs. Silent. {SEE_MACHINES}"
    )
    assert headline(two).level == "bad"


def test_without_any_trouble_the_latest_verdict_is_the_cause():
    latest = CandidateStatus(sha256=digest(5), version=5, status="not passed", at=NOW, elo=None, reason="48 % of 300")
    assert (
        headline(status(game_status(hours=9, candidates=(latest,)))).second
        == "The latest candidate of hex8_2p: 48 % of 300."
    )
    assert headline(status(game_status(hours=9))).second == "No cause was found."


@pytest.mark.parametrize(("hours", "expected"), [(5.9, "training"), (6.1, "standstill")])
def test_a_cluster_that_was_off_is_not_blamed_for_that_time(hours: float, expected: str):
    since = int(1000 * (NOW - hours * HOUR_S))
    found = status(game_status(hours=200), uptime_s=60.0, peers=(node_row("b", session=since),))
    assert headline(found).id == expected


def test_a_silent_machine_does_not_show_since_when_the_others_work():
    found = status(game_status(hours=200), uptime_s=60.0, peers=(node_row("b", alive=False),))
    assert headline(found).id == "training"


def test_who_got_stronger_and_who_did_not():
    games = game_status(hours=1), game_status("square8_2p", 2), game_status("square19_2p", 9)
    assert words(status(*games)) == (
        "hex8_2p and square8_2p got a new champion in the last 6 hours. square19_2p has not improved for 9 hours."
    )
    assert headline(status(*games)).level == "news"
    more = status(*games, game_status("hex8_3p", 30), game_status("hex8_4p"))
    assert headline(more).second == "square19_2p and hex8_3p have not improved. hex8_4p has no champion yet."


def test_one_board_is_told_with_its_champion():
    spread = {digest(4): NetInstallStatus(nodes=("a", "b"), missing=("c",))}
    found = status(game_status(hours=1 / 3), model_distribution=spread)
    assert words(found) == "Training hex8_2p: champion v4, Elo 1312 ± 24, 20 minutes old, on 2 of 3 machines."
    assert headline(found).level == "news"
    old = status(game_status(hours=50), uptime_s=60.0)
    assert words(old) == "Training hex8_2p: champion v4, Elo 1312 ± 24, since 18 December."
    assert headline(old).level == "quiet"


def test_several_boards_after_a_start_name_the_latest_champion():
    found = status(game_status(hours=50), game_status("square8_2p", 20), uptime_s=60.0)
    assert words(found) == (
        "Training hex8_2p and square8_2p. Latest champion: square8_2p v4, Elo 1312 ± 24, 20 hours old."
    )


def test_before_the_first_champion_it_says_what_happens_and_when_one_can_be_there():
    step = CandidateStage(number=0, share=0.39, text="3,120 of 8,000 new games")
    verdict = PredictedMilestone(what="verdict", in_s=5000, in_s_low=3700, in_s_high=7300, text="its verdict")
    found = status(game_status(step=step, milestones=(verdict,)))
    assert (
        words(found)
        == "No champion yet for hex8_2p. 3,120 of 8,000 new games. The first champion is expected in 1 to 2 hours."
    )
    begins = PredictedMilestone(what="training", in_s=600, text="first candidate begins to train: in about 10 min")
    assert headline(status(game_status(step=step, milestones=(begins,)))).second == (
        "First candidate begins to train: in about 10 min."
    )
    unknown = status(game_status(step=step, milestones=()))
    assert headline(unknown).second == "It is too early to say when the first champion will be ready."
    ahead = game_status("square8_2p", step=CandidateStage(number=1, share=None, text="Training a candidate"))
    assert "square8_2p. Training a candidate." in words(status(game_status(step=step), ahead))


def test_of_several_sentences_the_first_of_the_list_wins():
    """All are true here; each is taken away in turn."""
    found = status(
        BACK, game_status("hex8_3p", 9, regression=True), voters=("a", "b"), missing_voters=("b",), health=FAILING,
        halt=HALT, self=OWN.model_copy(update={"unfit": FULL}),
    )  # fmt: skip
    idle = Condition(type=ConditionType.NO_COMPUTE, reason=RENTAL_ENDED, message="Renting has ended.")
    without: list[dict[str, object]] = [
        {"missing_voters": ()}, {"health": Health(status="ok")}, {"halt": None},
        {"games": (game_status(hours=9), found.games[1])}, {"games": (game_status(hours=9, paused=True),)},
        {"games": (game_status(hours=9), game_status("hex8_3p", 9))}, {"self": OWN, "conditions": (idle,)}, {},
        {"games": (game_status(hours=1), game_status("hex8_3p", 9))}, {"games": (game_status(hours=1),)},
        {"games": (game_status(),)},
    ]  # fmt: skip
    shown = [headline(found)]
    for change in without:
        found = with_conditions(found.model_copy(update={"conditions": (), **change}))
        shown.append(headline(found))
    assert [headline.id.partition(" ")[0] for headline in shown] == list(RULES)


def test_a_paused_game_is_not_expected_to_improve():
    stale = game_status("hex8_3p", 30, stuck=9, nets=10, freshness_h=30.0)
    paused = stale.model_copy(update={"paused": True})
    assert {line.id for line in build_advice(status(stale)).advice} == {"stuck"}
    assert build_advice(status(paused)).advice == ()
    assert headline(status(paused)).text == "Training is paused for hex8_3p."
    assert "hex8_3p" not in words(status(game_status(hours=1), paused))


@pytest.mark.parametrize(
    ("fields", "headline_id", "level"),
    [
        ({}, "stronger", "news"),
        ({"kind": "bundled"}, "training", "quiet"),
        ({"kind": "manual"}, "training", "news"),
        ({"plateau_since": 1, "improved_at": 1}, "training", "news"),
    ],
)
def test_only_a_recently_earned_champion_counts_as_an_improvement(fields, headline_id, level):
    champion = champion_status(1, vs_bundled=make_rating(1).vs_bundled, **fields)
    chosen = build_advice(status(game_status(champion=champion), game_status(OTHER_GAME), uptime_s=60)).headline
    assert (chosen.id, chosen.level) == (headline_id, level)
    assert "Latest champion: hex8_2p v4 wins 50 %" in chosen.second


def test_the_latest_rollback_is_the_headline():
    games = [
        game_status(game, champion=champion_status(hours, kind="rollback"))
        for game, hours in ((GAME, 2), (OTHER_GAME, 1))
    ]
    assert build_advice(status(*games)).headline.id == f"rollback {OTHER_GAME}"


def test_before_any_champion_the_game_that_is_furthest_is_named():
    games = [
        game_status(game, step=CandidateStage(number=1, share=share, text="Training"))
        for game, share in ((GAME, 0.1), (OTHER_GAME, 0.9))
    ]
    assert build_advice(status(*games)).headline.text.startswith(f"No champion yet for {OTHER_GAME}")


@pytest.mark.parametrize(
    ("fields", "verdict", "cause"),
    [
        ({"kind": "manual"}, "too weak", "The latest candidate of square8_2p: too weak."),
        ({"plateau_since": 1}, "", "No cause was found."),
    ],
)
def test_a_plateau_without_a_forced_promotion_in_it_is_explained_by_the_latest_verdict(fields, verdict, cause):
    candidate = partial(CandidateStatus, sha256=A, version=1, status="not_passed", elo=None)
    first = game_status(champion=champion_status(9, **fields), candidates=(candidate(at=1, reason="older"),))
    second = game_status(OTHER_GAME, candidates=(candidate(at=2, reason=verdict),))
    assert build_advice(status(first, second)).headline.second == cause
