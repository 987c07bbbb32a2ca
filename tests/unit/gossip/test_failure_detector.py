"""Direct and indirect probes, local health, and isolation."""

from dataclasses import replace

import pytest

from p2p.gossip.events import DialPeer
from p2p.gossip.failure_detector import PROBES_MAX, IsolationDetector, Prober
from p2p.gossip.member_record import Dialability
from p2p.gossip.messages import Ack, Ping, PingReq, PingReqResult
from p2p.gossip.timing_profile import LAN
from tests.unit.gossip.scripted_links import ScriptedLinks
from tests.unit.gossip.scripted_peers import told

SUSPICION_S = LAN.suspicion_timeout_s(3)


@pytest.fixture
def links():
    return ScriptedLinks("abc")


@pytest.fixture
def suspected():
    return {}


@pytest.fixture
def prober(links, suspected):
    return Prober(links, lambda node, helpers: suspected.update({node: sorted(helpers)}))


def miss_direct_probe(links, prober):
    prober.start_probe("a")
    links.take()
    links.wait(LAN.timeout_max_s)


def test_the_neighbour_that_was_checked_longest_ago_is_probed_next(links, prober):
    links.wait(1)
    links.on_frame_received("a", links.open["a"])
    for expected in "bcab":
        links.wait(1)
        prober.probe_next_neighbour()
        ((peer, ping),) = links.take_messages()
        assert peer == expected
        prober.handle_ack(peer, Ack(ping.number, 0))


def test_an_unhealthy_node_skips_rounds(links, prober):
    prober.adjust_local_health(2)
    for pings in (0, 0, 1, 0, 0, 1):
        prober.probe_next_neighbour()
        assert len(links.take()) == pings


def test_only_the_ack_of_the_target_improves_health_and_the_dial_is_not_timed(links, prober):
    prober.adjust_local_health(100)
    links.on_disconnected("a")
    prober.start_probe("a")
    links.wait(0.25)
    links.on_connected("a")
    prober.on_connected("a")
    prober.handle_ack("b", Ack(1, 0))
    links.wait(0.125)
    prober.handle_ack("a", Ack(1, 0))
    prober.handle_ack("a", Ack(1, 0))
    assert (prober.score, links.open["a"].round_trip_s) == (LAN.score_max - 1, 0.125)


def test_probes_are_not_duplicated_and_their_number_is_bounded(links, prober):
    prober.start_probe("a")
    prober.start_probe("a")
    assert len(links.take()) == 1
    for number in range(PROBES_MAX):
        prober.handle_ping_req("b", PingReq(number, "a"))
    assert len(links.take()) == PROBES_MAX - 1


def test_a_probe_tells_a_suspect_of_the_suspicion(links, prober):
    links.suspect("a")
    prober.start_probe("a")
    links.flush_updates()
    assert told(links.take(), "a")


@pytest.mark.parametrize(("nacks", "score"), [([], 3), (["b"], 2), (["b", "c"], 1)])
def test_nacks_confirm_a_suspicion_and_silent_helpers_count_against_this_node(links, prober, suspected, nacks, score):
    prober.adjust_local_health(1)  # doubles the time for helpers
    miss_direct_probe(links, prober)
    for helper in (*nacks, "unasked"):
        prober.handle_ping_req_result(helper, PingReqResult(1, reached=False))
    links.wait(LAN.indirect_s)
    assert suspected == {}
    links.wait(LAN.indirect_s)
    assert (suspected, prober.score, links.neighbours["a"].missed) == ({"a": nacks}, score, 1)
    prober.start_probe("a")
    assert links.take_messages(Ping)


def test_a_target_that_a_helper_reaches_is_not_suspected_but_its_connection_is(links, prober, suspected):
    miss_direct_probe(links, prober)
    for helper in "bc":
        prober.handle_ping_req_result(helper, PingReqResult(1, reached=True))
    links.wait(10)
    assert (suspected, links.neighbours["a"].missed) == ({}, 1)


@pytest.mark.parametrize(("unfit", "helper"), ["bc", "cb"])
@pytest.mark.parametrize("impair", [ScriptedLinks.suspect, ScriptedLinks.on_disconnected])
def test_connected_and_unsuspected_members_are_chosen_as_helpers(links, prober, impair, unfit, helper):
    links.profile = replace(LAN, helpers=1)
    impair(links, unfit)
    miss_direct_probe(links, prober)
    assert links.take_messages() == [(helper, PingReq(1, "a"))]


def test_helpers_are_dialled_and_an_unreachable_one_does_not_count_as_silent(links, prober):
    links.on_disconnected("b")
    links.on_disconnected("c")
    miss_direct_probe(links, prober)
    assert set(links.take()) == {DialPeer("b", ("b:8770",)), DialPeer("c", ("c:8770",))}
    for peer in ("b", "unasked"):
        links.on_connected(peer)
        prober.on_connected(peer)
    assert links.take_messages() == [("b", PingReq(1, "a"))]
    prober.on_dial_failed("c")
    prober.on_dial_failed("unasked")
    links.wait(LAN.indirect_s)
    assert prober.score == 1


def test_a_failed_dial_asks_the_helpers_at_once_and_only_once(links, prober):
    prober.start_probe("a")
    prober.on_dial_failed("b")
    prober.on_connected("b")
    prober.handle_ping_req_result("b", PingReqResult(1, reached=True))  # it was not asked yet
    for requests in (2, 0):
        prober.on_dial_failed("a")
        assert len(links.take_messages(PingReq)) == requests


def test_a_helper_sends_one_nack_before_the_requester_gives_up(links, prober):
    prober.handle_ping_req("b", PingReq(7, "a"))
    links.wait(0.95 * LAN.indirect_s)
    prober.handle_ack("a", Ack(1, 0))
    assert links.take_messages(PingReqResult) == [("b", PingReqResult(7, reached=False))]


def test_a_helper_ignores_invalid_targets_and_nacks_one_behind_nat_at_once(links, prober):
    links.add("hidden", reach=Dialability.OUTBOUND)
    prober.handle_ping_req("b", PingReq(1, "own"))
    prober.handle_ping_req("b", PingReq(2, "unknown"))
    assert links.take() == []
    prober.handle_ping_req("b", PingReq(3, "hidden"))
    assert links.take_messages() == [("b", PingReqResult(3, reached=False))]


@pytest.mark.parametrize(
    ("near", "far", "dead", "is_isolated"),
    [(1, 0, 0, False), (2, 0, 0, True), (0, 3, 0, False), (0, 4, 0, True), (0, 0, 4, False), (0, 1, 4, True)],
)
def test_a_node_is_isolated_after_losing_over_a_third_of_its_neighbourhood_or_cluster(near, far, dead, is_isolated):
    links = ScriptedLinks("ab")
    for node in "cdefgh":
        links.add(node)
    detector = IsolationDetector(links)
    links.suspect(*"ab"[:near], *"cdefgh"[:far])
    for _ in range(dead):
        assert detector.record_expired_suspicion("gone", suspected_at=0)
    assert detector.update_status() == is_isolated

    links.wait(SUSPICION_S + 1)  # earlier deaths no longer count
    detector.update_status()
    assert detector.is_isolated == (is_isolated and not dead)


def test_a_node_without_neighbours_is_isolated_unless_it_is_the_only_member():
    links = ScriptedLinks("")
    detector = IsolationDetector(links)
    assert not detector.update_status()
    links.add("a")
    assert detector.update_status()


@pytest.mark.parametrize(("isolated_s", "is_long"), [(1, False), (LAN.isolation_s, True)])
def test_after_a_long_isolation_a_node_waits_for_refutations(links, isolated_s, is_long):
    detector = IsolationDetector(links)
    links.suspect("a", "b")
    detector.update_status()
    links.wait(isolated_s)
    assert detector.can_declare_dead == is_long
    links.suspect()
    detector.update_status()
    assert detector.can_declare_dead != is_long
    links.wait(SUSPICION_S)
    assert detector.can_declare_dead
