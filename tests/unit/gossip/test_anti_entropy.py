"""Two neighbours compare their members, and each gets what it lacks."""

from p2p.gossip.anti_entropy import AntiEntropy
from p2p.gossip.messages import BucketDigests
from p2p.gossip.neighbour_rings import POSITION_MAX
from p2p.gossip.timing_profile import LAN
from tests.unit.gossip.scripted_links import ScriptedLinks


def test_a_comparison_sends_exactly_the_missing_and_newer_records_in_both_directions():
    left = ScriptedLinks(["same", "x", "y", "only-left"], connected=["peer"])
    right = ScriptedLinks(["same", "x", "y", "only-right"], connected=["peer"])
    left.add("x", incarnation=1)
    right.add("y", epoch=2)
    AntiEntropy(left).handle_digest("peer", left.open["peer"], right.view.digest)
    ((_, digests),) = left.take_messages()
    AntiEntropy(right).handle_bucket_digests("peer", right.open["peer"], digests)
    for _, versions in right.take_messages():
        AntiEntropy(left).handle_versions("peer", versions)
    for _, request in left.take_messages():
        assert request.versions
        AntiEntropy(right).handle_versions("peer", request)
    assert left.open["peer"].pending == {"x": True, "only-left": True}
    assert right.open["peer"].pending == {"y": True, "only-right": True}
    assert right.take() == []


def test_only_differing_digests_start_a_comparison_and_at_most_once_per_interval():
    links = ScriptedLinks("a")
    for intervals, digest, frames in ((0, links.view.digest, 0), (0, 1, 1), (0.75, 1, 0), (0.25, 1, 1)):
        links.wait(intervals * LAN.sync_interval_s)
        AntiEntropy(links).handle_digest("a", links.open["a"], digest)
        assert len(links.take()) == frames


def test_the_whole_ring_is_listed_at_most_twice_per_interval():
    links = ScriptedLinks("a")
    all_different = BucketDigests(tuple(digest ^ 1 for digest in links.view.bucket_digests))
    for intervals, ranges in ((0, [(0, POSITION_MAX)]), (0.25, []), (0.25, [(0, POSITION_MAX)])):
        links.wait(intervals * LAN.sync_interval_s)
        AntiEntropy(links).handle_bucket_digests("a", links.open["a"], all_different)
        assert [(listed.low, listed.high) for _, listed in links.take_messages()] == ranges
