"""When gossip opens and closes connections, and what it sends over them."""

import pytest

from p2p.gossip.events import DialPeer, DisconnectPeer
from p2p.gossip.member_record import Dialability
from p2p.gossip.messages import UpdateBatch
from p2p.gossip.neighbour_links import BATCH_UPDATES_MAX, DIAL_DELAY_S, MARGIN_S, OTHERS_MAX, SAMPLES
from p2p.gossip.timing_profile import INTERNET, LAN
from tests.unit.gossip.scripted_links import ScriptedLinks
from tests.unit.gossip.scripted_peers import told


def dialled_after(links, seconds):
    links.wait(seconds)
    links.maintain_connections()
    return [effect.peer for effect in links.take() if isinstance(effect, DialPeer)]


def test_of_two_neighbours_the_one_with_the_smaller_name_dials_first():
    links = ScriptedLinks("az", connected="")
    assert links.take() == [DialPeer("z", ("z:8770",))]
    assert dialled_after(links, DIAL_DELAY_S) == ["a"]
    for peer in "az":
        links.on_connected(peer)
        assert links.dial(peer)
        assert links.take() == []
        assert links.on_disconnected(peer)
        assert not links.on_disconnected(peer)
    assert dialled_after(links, 0) == ["z"]


def test_unknown_members_and_those_behind_nat_are_not_dialled():
    links = ScriptedLinks("a")
    links.add("hidden", reach=Dialability.OUTBOUND)
    assert (links.dial("hidden"), links.dial("unknown"), links.take()) == (False, False, [])


def test_the_pause_between_dials_doubles_until_one_succeeds():
    links = ScriptedLinks("z")
    links.rng.uniform = min
    for _ in range(2):
        links.on_disconnected("z")
        for pause_s in (1, 2):
            links.on_dial_failed("z")
            assert dialled_after(links, pause_s - 0.25) == []
            assert dialled_after(links, 0.25) == ["z"]
        links.on_connected("z")


def test_only_idle_connections_to_members_that_are_not_neighbours_are_closed():
    links = ScriptedLinks("a", connected=["a", "idle", "busy"])
    links.wait(LAN.idle_s)
    links.on_frame_received("busy", links.open["busy"])
    links.wait(1)
    links.maintain_connections()
    assert links.take() == [DisconnectPeer("idle")]
    assert links.open.keys() == {"a", "busy"}


def test_a_connection_is_closed_after_two_missed_probes_in_a_row():
    links = ScriptedLinks("a")
    links.record_missed_probe("a")
    links.on_frame_received("a", links.open["a"])
    links.record_missed_probe("a")
    links.on_connected("a")
    links.record_missed_probe("a")
    assert links.take() == []
    links.add("b")
    links.refresh_neighbours()
    links.record_missed_probe("a")
    assert links.take() == [DisconnectPeer("a")]


def test_an_isolated_node_closes_unresponsive_and_surplus_connections():
    others = [f"other{number}" for number in range(OTHERS_MAX + 1)]
    links = ScriptedLinks("ab", connected=["a", "b", *others])
    links.record_missed_probe("b")
    links.close_unresponsive_links()
    assert links.take() == [DisconnectPeer("b"), DisconnectPeer("other0")]


@pytest.mark.parametrize(
    ("round_trips_s", "timeout_s"),
    [
        ((), INTERNET.timeout_max_s),
        ((0.001,), INTERNET.timeout_min_s),
        ((0.2,), 0.6 + MARGIN_S),
        ((0.2, 0.6), 0.95 + MARGIN_S),
        ((9,), INTERNET.timeout_max_s),
    ],
)
def test_the_timeout_of_an_ack_follows_rfc_6298_within_limits(round_trips_s, timeout_s):
    links = ScriptedLinks("a")
    links.profile = INTERNET
    for round_trip_s in round_trips_s:
        links.open["a"].record_round_trip(round_trip_s)
    assert links.ack_timeout_s("a") == pytest.approx(timeout_s)


def test_the_timing_follows_the_best_recent_round_trip_to_the_most_distant_peer():
    links = ScriptedLinks("ab")
    for best_s, profile in ((0.03, LAN), (0.1, INTERNET), (0.03, INTERNET), (0.01, LAN)):
        for delay_s in range(SAMPLES):
            links.open["a"].record_round_trip(0.001)
            links.open["b"].record_round_trip(best_s + delay_s)
        links.adapt_timing_profile()
        assert links.profile is profile


@pytest.mark.parametrize(("with_record", "receivers"), [(True, ["c"]), (False, ["a", "c"])])
def test_news_is_not_returned_to_its_source_nor_a_record_to_its_author(with_record, receivers):
    links = ScriptedLinks("abc")
    links.broadcast_status("a", with_record=with_record, but="b")
    links.wait(1)
    assert [peer for peer, _ in links.take_messages(UpdateBatch)] == receivers


def test_a_queued_record_survives_a_later_status_and_a_new_connection():
    links = ScriptedLinks("ab")
    links.queue_update("a", "b", with_record=True)
    links.queue_update("a", "b", with_record=False)
    links.on_connected("a")
    links.wait(1)
    (update,) = told(links.take(), "b")
    assert update.record


def test_a_backlog_is_sent_one_batch_per_interval():
    links = ScriptedLinks("ab")
    for node in (*map(str, range(BATCH_UPDATES_MAX)), "b"):
        links.queue_update("a", node, with_record=False)
    for count in (0, 1, 0):
        links.wait(LAN.gossip_interval_s)
        assert len(told(links.take(), "b")) == count
