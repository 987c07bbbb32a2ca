"""Who makes room when a port is full: strangers before those who are known, idle connections before busy ones."""

from p2p.transport.server.connection_slots import ConnectionLimits, ConnectionSlot, ConnectionSlots


def taken(places: ConnectionSlots, *sites: str) -> list[ConnectionSlot]:
    """New connections, each with a place of its own."""
    found = [ConnectionSlot(site) for site in sites]
    assert [places.acquire(it) for it in found] == [(True, None)] * len(found)
    return found


def test_strangers_with_idle_connections_keep_nobody_out():
    places = ConnectionSlots(ConnectionLimits(total=256, per_site=32))
    held = taken(places, *(f"192.0.2.{number % 8}" for number in range(256)))
    for oldest in held[:100]:
        assert places.acquire(
            ConnectionSlot("198.51.100.7" if oldest is held[0] else f"203.0.113.{held.index(oldest)}")
        ) == (
            True,
            oldest,
        )
    assert len(places) == 256


def test_strangers_go_first_then_idle_ones_and_whoever_is_served_and_known_stays():
    places = ConnectionSlots(ConnectionLimits(total=4, per_site=4))
    served, member, downloading, idle = taken(places, "a", "b", "c", "d")
    served.known = served.busy = member.known = downloading.busy = True
    gone = []
    while (found := places.acquire(ConnectionSlot("e", known=True, busy=True)))[0]:
        gone.append(found[1])
    assert gone == [idle, downloading, member]
    assert found == (False, None)
    assert len(places) == 4


def test_a_site_with_all_its_connections_replaces_its_own():
    places = ConnectionSlots(ConnectionLimits(total=5, per_site=2))
    other, first, second = taken(places, "a", "b", "b")
    places.mark_idle(first)  # it was used later than the second one
    assert places.acquire(ConnectionSlot("b")) == (True, second)
    places.release(other)
    places.release(other)
    assert len(places) == 2


def test_a_connection_ends_after_its_credential_but_gets_its_last_answer():
    places, valid = ConnectionSlots(ConnectionLimits()), [True]
    place, _ = taken(places, "a", "b")
    place.is_valid = lambda: valid[0]
    assert places.find_revoked() == []
    valid[0] = False
    assert places.find_revoked() == []
    assert places.find_revoked() == [place]


def test_a_thousand_members_behind_one_address_connect_at_once_and_strangers_displace_none_of_them():
    places = ConnectionSlots(ConnectionLimits(), members=lambda: 1000)
    held = taken(places, *["nat"] * 1000)
    assert [places.move_to_member_slots(f"n{number}", it) for number, it in enumerate(held)] == [None] * 1000
    strangers = taken(places, *["nat"] * 1032)
    assert places.acquire(ConnectionSlot("nat")) == (True, strangers[0])
    assert len(places) == 2032


def test_a_member_with_all_its_connections_replaces_its_own():
    places = ConnectionSlots(ConnectionLimits(per_member=2))
    other, first, second, third, fourth = taken(places, *"aaaaa")
    first.known = first.busy = second.known = third.known = third.busy = True
    for member, place in (("b", other), ("a", first), ("a", second), ("a", second)):
        assert places.move_to_member_slots(member, place) is None
    assert places.move_to_member_slots("a", third) is second
    assert places.move_to_member_slots("a", fourth) is None
    assert (third.member, fourth.member) == (("a", "control"), None), "its own are busy, so it keeps a shared place"
    assert len(places) == 4
