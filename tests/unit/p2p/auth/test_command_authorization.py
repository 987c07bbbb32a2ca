"""What a node that does not vote may have written."""

from types import SimpleNamespace

import pytest

from managers.state.commands import (
    Assign,
    Cancel,
    ChangeSettings,
    CommandEnvelope,
    CommandPayload,
    Complete,
    Drain,
    Fail,
    HaltAll,
    Invite,
    Join,
    MarkJobStarted,
    QualifyCandidate,
    RemoveMember,
    ReportSelfplayCount,
    ReportTrustedAddress,
    RequeueJob,
    SetVoters,
    SetWithdrawal,
    TakeRole,
    YieldRole,
)
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import LEADER, RENTER, NodeTrustOrigin
from p2p.auth.command_authorization import COUNT_SLACK_S, RIGHTS, SAMPLES_PER_S_MAX, authorize_command
from p2p.auth.refusal import Refusal
from tests.support.builders.cluster_state import GAME, StateBuilder, selfplay, selfplay_outcome

NOW = 1000.0
COUNT = SelfplayCount(games=1, rows=1, evaluations=1)


def joined() -> StateBuilder:
    cluster = StateBuilder()
    for node in ("w", "o", GUEST):
        cluster.join(node)
    return cluster


def refused(
    body: CommandPayload,
    cluster: StateBuilder | None = None,
    *,
    client: str = "w/1/X",
    at: float = NOW,
    epoch: int | None = None,
) -> str:
    command = CommandEnvelope(client=client, sequence=1, at=at, epoch=epoch, body=body)
    state = (cluster or joined()).state
    found = authorize_command(command, "w", state, clock=NOW, wall=NOW + 5)
    return "" if found is None else found.code


def working() -> tuple[StateBuilder, str, str]:
    """A job of w, a job of another node."""
    cluster = StateBuilder()
    mine, other = cluster.enqueue(selfplay()), cluster.enqueue(selfplay())
    cluster.lease(mine, "w")
    cluster.lease(other, "o")
    return cluster, mine, other


@pytest.mark.parametrize(
    ("own", "others"),
    [
        (Join(node="w", session=1, cores=1), Join(node="o", session=1, cores=1)),
        (RemoveMember(node="w"), RemoveMember(node="o")),
        (ReportSelfplayCount(game=GAME, node="w", count=COUNT), ReportSelfplayCount(game=GAME, node="o", count=COUNT)),
        (YieldRole(role=LEADER, node="w", session=1), YieldRole(role=LEADER, node="o", session=1)),
    ],
)
def test_a_node_speaks_about_itself_alone(own: CommandPayload, others: CommandPayload):
    assert refused(own) == ""
    assert refused(others) == "not_allowed"


def test_a_node_speaks_about_the_jobs_that_it_was_given():
    cluster, mine, other = working()

    def bodies(job: str) -> list[CommandPayload]:
        return [
            MarkJobStarted(job=job, fence=1),
            Complete(job=job, fence=1, outcome=selfplay_outcome()),
            Fail(job=job, fence=1, reason="r"),
            RequeueJob(job=job, fence=1, reason="r"),
            QualifyCandidate(job=job, fence=1, games=1, wins=1),
        ]

    assert [refused(body, cluster) for body in bodies(mine)] == [""] * 5
    assert {refused(body, cluster) for job in (other, "none") for body in bodies(job)} == {"not_allowed"}


@pytest.mark.parametrize(
    "body",
    [
        HaltAll(by="w", reason="r"),
        TakeRole(role=LEADER, node="w", session=1, lease_s=60.0),
        SetVoters(voters=("w",)),
        Drain(node="w"),
        Assign(job="j", node="w", session=1),
        Cancel(job="j", reason="r"),
    ],
)
def test_what_is_decided_for_all_is_not_for_a_worker(body: CommandPayload):
    assert refused(body) == "not_allowed"
    assert type(body) not in RIGHTS or isinstance(body, TakeRole | Drain)


GUEST = "guest.0123abcd"
INVITATION = Invite(node=GUEST, origin="rented", public_key="", expires_at=2000)


def test_the_node_that_rents_invites_drains_and_removes_guests():
    cluster = joined()
    orders = (INVITATION, Drain(node=GUEST), RemoveMember(node=GUEST))
    assert {refused(body, cluster) for body in orders} == {"not_allowed"}
    role = TakeRole(role=RENTER, node="w", session=1, lease_s=60.0)
    assert refused(role, cluster) == ""
    cluster.do(role)
    assert {refused(body, cluster) for body in orders} == {""}
    started = Join(node=GUEST, session=1_790_000_000_000, cores=0, spot=True)
    voter = Join(node=GUEST, session=2000, cores=0, spot=True, raft_address="h:1")
    others = (Drain(node="o"), RemoveMember(node="o"), Join(node="o", session=2000, cores=0), started, voter)
    assert {refused(body, cluster) for body in others} == {"not_allowed"}
    cluster.now += 61
    cluster.do(HaltAll(by="a", reason="time passes"))
    assert {refused(body, cluster) for body in orders} == {"not_allowed"}


@pytest.mark.parametrize(
    ("client", "changes"), [("w/1/X", {"node": "o"}), ("w/1/X", {"term": 1}), (f"{GUEST}/1/X", {"node": GUEST})]
)
def test_nobody_takes_the_role_for_another_or_by_a_term_and_no_guest_rents(client: str, changes: dict[str, object]):
    role = TakeRole(role=RENTER, node="w", session=1, lease_s=60.0).model_copy(update=changes)
    command = CommandEnvelope(client=client, sequence=1, at=NOW, body=role)
    found = authorize_command(command, client.partition("/")[0], joined().state, clock=NOW, wall=NOW)
    assert found is not None
    assert found.code == "not_allowed"


def test_a_node_speaks_under_its_own_name_and_in_no_epoch():
    body = RemoveMember(node="w")
    assert refused(body, client="o/1/X") == "not_allowed"
    assert refused(body, client="w") == "not_allowed"
    assert refused(body, client="ww/1/X") == "not_allowed"
    assert refused(body, epoch=3) == "not_allowed"


def test_a_command_far_from_the_voters_clock_is_refused_with_the_machines_time():
    for at in (NOW - 60.5, NOW + 60.5):
        assert refused(RemoveMember(node="w"), at=at) == "clock_off"
    assert refused(RemoveMember(node="w"), at=NOW + 59.5) == ""
    found = authorize_command(
        CommandEnvelope(client="w/1/X", sequence=1, at=1e10, body=RemoveMember(node="w")),
        "w",
        joined().state,
        clock=NOW,
        wall=NOW + 5,
    )
    assert found is not None
    assert found.details == {"server_time": NOW + 5}


def test_a_command_whose_answer_was_lost_may_be_asked_again_whatever_has_happened_since():
    cluster, mine, _ = working()
    body = RequeueJob(job=mine, fence=cluster.job(mine).fence, reason="r")
    cluster.submit(body, client="w/1/X")
    assert refused(body, cluster) == ""
    assert refused(body, cluster, client="w/1/Y") == "not_allowed"


def test_the_games_of_a_guest_are_counted_by_others():
    guest = "guest.0123abcd"
    body = ReportSelfplayCount(game=GAME, node=guest, count=COUNT)
    command = CommandEnvelope(client=f"{guest}/1/X", sequence=1, at=NOW, body=body)
    found = authorize_command(command, guest, joined().state, clock=NOW, wall=NOW)
    assert found is not None
    assert found.code == "not_allowed"
    assert refused(body) == ""


@pytest.mark.parametrize(
    ("whose", "rows", "ahead_s", "code"),
    [
        ("a", 10**6, 0, None),
        ("b", 10**6, 0, "not_allowed"),
        ("a", 10**10, 0, "out_of_bounds"),
        ("a", 10**10, 10**6, "out_of_bounds"),
    ],
)
def test_an_audited_guest_counts_its_own_games_at_a_plausible_rate(whose, rows, ahead_s, code):
    guest, cluster = "guest.1000000a", StateBuilder()
    cluster.join(guest)
    now = cluster.advance(60)
    body = ReportSelfplayCount(
        game=GAME, node=guest[:-1] + whose, count=SelfplayCount(games=1, rows=rows, newest_at=now + ahead_s)
    )
    refusal = authorize_command(
        cluster.command(body, f"{guest}/1/X", 1), guest, cluster.state, clock=now, wall=now, may_count=True
    )
    assert (refusal and refusal.code) == code


def test_what_no_real_node_writes_is_refused_as_for_good():
    """Another status would make the node ask again for ever."""
    body = Join(node="w", session=1, cores=1 << 60)
    found = authorize_command(
        CommandEnvelope(client="w/1/X", sequence=1, at=NOW, body=body), "w", joined().state, clock=NOW, wall=NOW
    )
    assert found == Refusal("out_of_bounds", 403, "body.cores is beyond 4,096, which is implausible")


@pytest.mark.parametrize(
    ("node", "changes", "code"),
    [
        ("w", {}, None),
        ("guest.0123abcd", {}, "not_allowed"),
        ("w", {"by": "v"}, "not_allowed"),
        ("w", {"source": "set"}, "not_allowed"),
        ("w", {"expected": 2}, "not_allowed"),
        ("w", {"values": {"notify.url": "http://127.0.0.1:9/"}}, "out_of_bounds"),
        ("w", {"values": {"selfplay.heuristic_share": 0.6}}, "out_of_bounds"),
    ],
)
def test_only_a_trusted_member_changes_settings_and_only_to_valid_ones(node, changes, code):
    cluster = StateBuilder()
    cluster.join(node)
    cluster.do(ChangeSettings(expected=0, values={"selfplay.previous_share": 0.6}, by="a", source="seed"))
    body = ChangeSettings(**{"expected": 1, "values": {"seed": 2}, "by": node, "source": "restart", **changes})
    command = CommandEnvelope(client=f"{node}/1/X", sequence=1, at=NOW, body=body)
    refusal = authorize_command(command, node, cluster.state, clock=NOW, wall=NOW)
    assert (refusal and refusal.code) == code


@pytest.mark.parametrize(
    ("kind", "subject", "senders"),
    [
        (ReportTrustedAddress, "w", ["w"]),
        (ReportTrustedAddress, GUEST, []),
        (SetWithdrawal, GUEST, ["w", "o"]),
        (SetWithdrawal, "o", []),
        (ReportSelfplayCount, GUEST, ["w", "o", GUEST]),
        (Invite, GUEST, ["o"]),
        (Join, GUEST, []),
    ],
)
def test_rights_depend_on_the_senders_origin_and_role(kind, subject, senders):
    cluster = joined()
    cluster.join("guest.ffffffff")
    cluster.do(TakeRole(role=RENTER, node="o", session=1, lease_s=60))
    payload = SimpleNamespace(node=subject, origin=NodeTrustOrigin.OWN)
    assert [node for node in cluster.state.members if RIGHTS[kind](payload, node, cluster.state)] == senders


def test_only_a_repeated_command_skips_the_checks():
    cluster = joined()
    cluster.submit(YieldRole(role=RENTER, node="w", session=1), client="w/1/X")
    for sequence, is_allowed in [(1, True), (2, False)]:
        command = cluster.command(RemoveMember(node="o"), "w/1/X", sequence)
        assert (authorize_command(command, "w", cluster.state, clock=cluster.now, wall=0) is None) == is_allowed


@pytest.mark.parametrize(("excess", "is_allowed"), [(0, True), (1, False)])
def test_a_guests_rate_is_measured_from_its_previous_count(excess, is_allowed):
    cluster = joined()
    cluster.node = GUEST
    cluster.advance(1000)
    cluster.count_games(games=100, rows=100)
    total = 100 + int(SAMPLES_PER_S_MAX * (20 + COUNT_SLACK_S)) + excess
    count = SelfplayCount(games=total, rows=total, newest_at=cluster.now + 20)
    command = cluster.command(ReportSelfplayCount(game=GAME, node=GUEST, count=count), f"{GUEST}/1/X", 1)
    refusal = authorize_command(command, GUEST, cluster.state, clock=cluster.now, wall=0, may_count=True)
    assert (refusal is None) == is_allowed
