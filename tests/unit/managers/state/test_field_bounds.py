"""What members may write into each field, and that no field was forgotten."""

from collections.abc import Iterator

import pytest
from pydantic import BaseModel, TypeAdapter

from managers.audit.implausible_records import find_implausible_outcomes, find_implausible_records
from managers.cluster.heartbeat_table import NodeReport
from managers.state.commands import CommandEnvelope, Join, ReportSelfplayCount
from managers.state.field_bounds import BOUNDS, COUNT_MAX, describe_out_of_bounds
from managers.state.records.learners import Learner, SelfplayCount
from managers.state.records.tasks import GauntletOutcome
from p2p.auth.command_authorization import RIGHTS
from p2p.membership.liveness.heartbeat_sender import HeartbeatResponse
from tests.support.builders.cluster_state import GAME, StateBuilder, digest, gauntlet_outcome, training_outcome

REAL = Join(node="w", session=1_790_000_000_000, cores=4096, gpus=16, memory_bytes=1 << 42)


@pytest.mark.parametrize(
    ("record", "words"),
    [
        (REAL, ""),
        (REAL.model_copy(update={"cores": 4097}), "cores is beyond 4,096"),
        (training_outcome(digest(1)), ""),
        (training_outcome(digest(1)).model_copy(update={"losses": dict.fromkeys("a" * 33, 1.0)}), ""),
        (
            training_outcome(digest(1)).model_copy(update={"losses": {str(it): 1.0 for it in range(33)}}),
            "losses has more than 32 entries",
        ),
        (
            ReportSelfplayCount(game=GAME, node="w", count=SelfplayCount(rows=1 << 60)),
            "count.rows is beyond 10,000,000,000,000",
        ),
    ],
)
def test_a_refusal_names_the_field_and_the_bound(record: BaseModel, words: str):
    assert describe_out_of_bounds(record) == words


def test_nobody_wins_more_games_than_were_played():
    found = gauntlet_outcome()
    row = found.rows[0].model_copy(update={"wins": found.rows[0].games + 1})
    assert describe_out_of_bounds(found.model_copy(update={"rows": (row,)})) == "rows.wins is more than games"


def unbounded(schema: object, name: str = "") -> Iterator[str]:
    """The numbers and lists in a JSON schema without an end, by the names of their fields."""
    if isinstance(schema, list):
        for part in schema:
            yield from unbounded(part, name)
    if not isinstance(schema, dict):
        return
    most = schema.get("maximum", schema.get("exclusiveMaximum", COUNT_MAX))
    is_number = schema.get("type") in {"integer", "number"} and most >= COUNT_MAX
    is_list = schema.get("type") == "array" and "maxItems" not in schema
    is_table = "additionalProperties" in schema and schema["additionalProperties"] and "maxProperties" not in schema
    if is_number or is_list or is_table:
        yield name
    for field, inner in schema.get("properties", {}).items():
        yield from unbounded(inner, field)
    for key in ("$defs", "definitions"):
        for kind, inner in schema.get(key, {}).items():
            yield from unbounded(inner, kind)
    yield from unbounded([schema.get(key) for key in ("anyOf", "oneOf", "allOf")], name)
    yield from unbounded([schema.get(key) for key in ("items", "additionalProperties")], f"{name}[]")


@pytest.mark.parametrize(
    "form", [*RIGHTS, NodeReport, HeartbeatResponse, CommandEnvelope.model_fields["epoch"].annotation]
)
def test_every_number_and_list_that_a_member_writes_has_an_end(form: type):
    known = {name.rpartition(".")[2] for name in BOUNDS} | {"wins"}
    assert {*unbounded(TypeAdapter(form).json_schema(), "epoch")} <= known


def told(games: int) -> Learner:
    """Two members, one of which has counted so many games."""
    counts = {"w": SelfplayCount(games=games, rows=games), "v": SelfplayCount(games=9, rows=500)}
    return Learner(game=GAME, data=counts, trained_games=COUNT_MAX, trained_rows=400)


def test_the_sum_of_all_games_leaves_out_what_no_node_has_played():
    assert told(COUNT_MAX).total_data == SelfplayCount(games=9, rows=500)
    assert told(100).total_data == SelfplayCount(games=109, rows=600)
    assert told(COUNT_MAX).untrained_data == SelfplayCount(games=9, rows=100), (
        "a training that had counted them is no measure"
    )


def test_the_sum_of_the_most_that_members_may_count_is_a_count():
    most = SelfplayCount(evaluations=int(BOUNDS["evaluations"]))
    assert Learner(game=GAME, data={str(it): most for it in range(100)}).total_data.evaluations == COUNT_MAX


def test_the_member_and_the_field_are_named_for_what_an_older_voter_let_in():
    cluster = StateBuilder()
    for node in ("v", "w", "x"):
        cluster.join(node)
    cluster.do(Join(node="u", session=1, cores=COUNT_MAX))
    cluster.do(ReportSelfplayCount(game=GAME, node="w", count=SelfplayCount(games=COUNT_MAX)))
    assert find_implausible_records(cluster.state) == {
        "u": "cores is beyond 4,096",
        "w": "games is beyond 100,000,000,000",
    }
    assert find_implausible_outcomes(cluster.state) == {}


def test_numbers_beyond_a_count_are_read_as_the_largest():
    """Voters have always accepted them, and readers add them up."""
    found = gauntlet_outcome().model_dump(mode="json")
    found["rows"][0]["games"] = 10**400
    assert GauntletOutcome.model_validate(found).rows[0].games == COUNT_MAX
