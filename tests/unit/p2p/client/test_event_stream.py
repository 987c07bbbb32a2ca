"""Cursors and ids in a node's stream of events."""

from managers.events.catalog import TrainingCompleted
from p2p.client.event_stream import SseMessage, WireEvent, parse_event, parse_sse_messages


def test_a_message_with_an_invalid_id_is_delivered_without_a_cursor():
    assert list(parse_sse_messages([b"id: 1\0", b"data: a", b""])) == [SseMessage("a")]


def test_only_an_event_of_a_state_transition_gets_a_sequence_number():
    fields = {
        "type": TrainingCompleted.type.value,
        "timestamp": 1,
        "source": "n1",
        "seq": 7,
        "payload": {"config": "hex8_2p"},
    }
    assert [parse_event(WireEvent(event_id=name, **fields)).seq for name in ("7.1", "n1.1", "7.x")] == [7, None, None]
