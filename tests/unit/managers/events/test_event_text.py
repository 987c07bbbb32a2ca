"""Every event has a sentence, and a weight by which people choose."""

import re
from typing import get_args

import pytest
from pydantic import BaseModel
from pydantic.fields import FieldInfo

from managers.events.base import DataEventType, Event
from managers.events.catalog import EVENTS, make_event_by_name
from managers.events.event_journal import EventFilter
from managers.events.event_text import describe_event, event_importance
from managers.events.records import Importance
from tests.support.builders.cluster_state import GAME, digest

VALUES: dict[str, object] = {
    "config_key": GAME, "severity": "minor", "trigger": "manual", "passed": True, "weights": {GAME: 1.0},
    "elo_drop": 40.0, "summary": "a is down.", "win_rate": 0.38, "share": 0.5,
}  # fmt: skip


def value_of(name: str, field: FieldInfo) -> object:
    """A value for a field that has no default."""
    if name in VALUES:
        return VALUES[name]
    if "sha256" in name:
        return digest(7)
    return "x" if field.annotation is str else 7


def least(name: DataEventType) -> Event:
    """An event with only the fields that it must have."""
    kind: type[BaseModel] = EVENTS[name]
    own = {key: it for key, it in kind.model_fields.items() if key not in Event.model_fields and it.is_required()}
    return make_event_by_name(name, {key: value_of(key, it) for key, it in own.items()}, "here", 1.0)


@pytest.mark.parametrize("name", list(DataEventType))
def test_every_event_is_a_sentence_also_when_most_is_unknown(name: DataEventType):
    event = least(name)
    text = describe_event(event)
    assert text.endswith(".")
    assert "None" not in text
    assert event_importance(event) in get_args(Importance)


@pytest.mark.parametrize("name", list(DataEventType))
def test_every_event_names_its_game_and_quotes_other_texts_cleanly(name: DataEventType):
    event = least(name)
    values = {"config_key": GAME, "status": "failed"}
    values |= dict.fromkeys(("reason", "summary", "changes"), "Run `ringrift doctor`.")
    values |= dict.fromkeys(("games_played", "games_completed", "games_copied"), 1)
    changes = {field: value for field, value in values.items() if field in type(event).model_fields}
    text = describe_event(event.model_copy(update=changes))
    assert (GAME in text) == ("config_key" in changes)
    assert not re.search(r"`|\.[.:,]|\. [a-z]|\b1 (new )?games|is failed", text)


def test_a_promotion_says_how_strong_the_champion_is():
    more = {"version": 14, "new_elo": 1482.4, "elo_delta": 27.0}
    event = make_event_by_name("MODEL_PROMOTED", {"config_key": GAME, "model_sha256": digest(7), **more}, "here", 1.0)
    assert describe_event(event) == "hex8_2p has a new champion: v14, Elo 1482, +27 over the previous champion."
    assert event_importance(event) == "outcome"


@pytest.mark.parametrize(("status", "weight"), [("running", "step"), ("failed", "trouble")])
def test_a_service_is_trouble_only_while_it_is_down(status: str, weight: str):
    event = make_event_by_name("DAEMON_STATUS_CHANGED", {"daemon": "SYNC", "status": status}, "here", 1.0)
    assert event_importance(event) == weight


def test_one_outcome_is_told_of_a_gauntlet():
    """That it was lost is told by MODEL_PROMOTION_FAILED, which has the reason."""
    payload = {"config_key": GAME, "games_played": 50, "model_sha256": digest(7)}
    found = [make_event_by_name("EVALUATION_COMPLETED", {**payload, "passed": it}, "here", 1.0) for it in (True, False)]
    assert [event_importance(it) for it in found] == ["outcome", "step"]


def test_a_filter_takes_what_fits_all_its_parts():
    event = make_event_by_name("TRAINING_STARTED", {"config_key": GAME, "node_id": "b"}, "cluster", 1.0)
    assert all(
        it.accepts(event)
        for it in (
            EventFilter(), EventFilter(game=GAME, node="b"), EventFilter(node="cluster"), EventFilter(weights={"step"}),
            EventFilter({DataEventType.TRAINING_STARTED}),
        )
    )  # fmt: skip
    assert not any(
        it.accepts(event)
        for it in (
            EventFilter(game="hex8_3p"), EventFilter(node="c"), EventFilter(weights={"outcome"}, game=GAME),
            EventFilter({DataEventType.TRAINING_FAILED}),
        )
    )  # fmt: skip


@pytest.mark.parametrize(
    ("name", "fields", "words", "importance"),
    [
        ("WORK_FAILED", {"attempts_left": 0}, "will not be retried", "trouble"),
        ("EVALUATION_COMPLETED", {"passed": False}, "did not pass", "step"),
        ("EVALUATION_PROGRESS", {"opponent": "random"}, "against random", "step"),
        ("TRAINING_PROGRESS", {"step": 3}, ": training.", "step"),
        ("TRAINING_PROGRESS", {"steps": 3}, ": training.", "step"),
        ("DAEMON_STATUS_CHANGED", {"status": "running", "stalled": True}, "is stalled", "trouble"),
        ("EXPERIMENT_ENDED", {"outcome": "finished"}, "experiment 7", "outcome"),
        ("CONDITION_RAISED", {"severity": "warning"}, "a is down", "trouble"),
    ],
)
def test_an_events_fields_decide_its_wording_and_importance(name, fields, words, importance):
    event = least(DataEventType[name]).model_copy(update=fields)
    assert words in describe_event(event)
    assert event_importance(event) == importance


@pytest.mark.parametrize(
    ("name", "fields", "is_attributed"),
    [
        ("MODEL_PROMOTED", {}, True),
        ("MODEL_PROMOTED", {"seq": 4}, False),
        ("MEMORY_PRESSURE", {"node_id": "a"}, True),
        ("MEMORY_PRESSURE", {"node_id": "b"}, False),
        ("CONDITION_RAISED", {"summary": "b: too hot.", "node_id": "b"}, False),
        ("CONDITION_RAISED", {"summary": "b: a is too hot.", "node_id": "a"}, True),
    ],
)
def test_a_claim_about_the_cluster_or_another_node_names_its_publisher(name, fields, is_attributed):
    event = least(DataEventType[name]).model_copy(update={"event_id": "b/boot/1", **fields})
    assert describe_event(event).startswith("b reports: ") is is_attributed
