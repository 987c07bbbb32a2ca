"""Event types that users define."""

import json

import pytest

from managers.events.base import DataEventType
from managers.events.catalog import make_event_by_name
from managers.events.event_router import EventRouter
from ringrift_core.errors import RulesError


def test_a_new_attribute_is_a_custom_type_unless_it_is_a_typo():
    assert make_event_by_name("custom.your.event", {}, "me", 1.0).type == DataEventType.YOUR_EVENT
    assert DataEventType.YOUR_EVENT.name == "YOUR_EVENT"
    with pytest.raises(AttributeError, match="did you mean TRAINING_COMPLETED"):
        _ = DataEventType.TRAINING_COMPLETE


@pytest.mark.parametrize(
    "value", ["x" * 5000, float("nan"), object(), 1 << 64, "\ud800", json.loads("[" * 20 + "]" * 20), {"toString": 1}]
)
def test_a_payload_that_could_break_the_status_is_refused(value):
    with pytest.raises(RulesError, match="payload"):
        make_event_by_name(DataEventType.YOUR_EVENT, {"field": value}, "me", 1.0)


@pytest.mark.parametrize("name", ["custom.", "custom.a\nb", "custom.*", "custom." + "a" * 65])
def test_an_invalid_name_is_refused(name):
    with pytest.raises(RulesError, match="invalid event name"):
        make_event_by_name(name, {}, "me", 1.0)


def test_custom_types_leave_nothing_behind_in_the_router():
    router = EventRouter("a", "1", lambda: 1.0)
    router.subscribe(DataEventType.YOUR_EVENT, print)
    router.unsubscribe(print)
    for name in ("custom.a", "custom.b"):
        router.publish(name)
    assert (router.subscribers(), router.coordinator_stats().by_type) == ([], {"custom.*": 2})
