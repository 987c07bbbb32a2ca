"""`ringrift events` and `incidents`: following a node through a restart, and the lines of events."""

from managers.events.catalog import INCIDENT_TYPES
from p2p.cli.node_commands.events import OUTAGE_MAX_S, PAUSE_S
from tests.unit.cli.harness import DOWN

EVENT = {"seq": 1, "type": "STEP", "timestamp": 1e9, "source": "a", "event_id": "", "payload": {}, "text": "a is lost"}


def page(*events, cursor="1", gap=False):
    return {"events": events, "next": cursor, "gap": gap}


def test_following_waits_for_news_and_gives_each_outage_the_full_time(cli, node, clock):
    node.responses["GET /events"] = [page(), DOWN, DOWN, page(EVENT, cursor="2"), DOWN]
    assert cli("events --follow", 3).stdout.rstrip().endswith("STEP a")
    assert clock.slept_s == 3 * PAUSE_S + OUTAGE_MAX_S


def test_only_a_node_that_is_already_being_followed_is_waited_for(cli, clock):
    cli("events --follow", 3)
    cli("events --since 4", 3)
    assert clock.slept_s == 0


def test_a_first_page_has_no_gap_and_long_payloads_are_cut(cli, node):
    node.responses["GET /events"] = [page(EVENT | {"payload": {"text": "x" * 500}}, gap=True), page(cursor="2"), DOWN]
    result = cli("events")
    payload = result.stdout.partition("STEP a ")[2].rstrip()
    assert (len(payload), payload[-1], result.stderr) == (200, "…", "")


def test_incidents_are_sentences_and_their_absence_is_stated(cli, node):
    kind = min(INCIDENT_TYPES)
    node.responses["GET /events"] = [page(EVENT | {"type": kind}), page()]
    assert cli("incidents").stdout.endswith(f"{kind} a is lost\n")
    assert f"types={kind}" in node.requests[0]
    assert cli("incidents").stdout == "No incidents have been recorded.\n"
    assert cli("incidents --json").stdout == ""


def test_the_events_before_a_node_joined_are_no_incident(cli, node):
    node.responses["GET /events"] = [page(EVENT | {"type": "EVENTS_MISSED"}), page()]
    assert cli("incidents").stdout == "No incidents have been recorded.\n"
