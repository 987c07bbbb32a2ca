"""Which net a user's text means, and which names a net may get."""

import pytest

from managers.promotion.net_resolver import (
    AmbiguousNetError,
    KnownNet,
    UnknownNetError,
    bundled_net_name,
    choose_free_name,
    match_nets,
    net_role,
    resolve_net,
)
from tests.support.builders.cluster_state import GAME, NETS, OTHER_GAME, A, B, C, StateBuilder, rollback

LISTED = [
    KnownNet(GAME, A, "Ada", 1, "champion"),
    KnownNet(GAME, B, "ada", 2, "current"),
    KnownNet(OTHER_GAME, C, "expert", 1, "champion"),
]


@pytest.mark.parametrize(
    ("typed", "digests"),
    [("Ada", [A]), ("ADA", [A, B]), ("current", [B, C]), ("v2", [B]), ("c" * 8, [C]), ("c" * 7, []), ("expert", [C])],
)
def test_a_text_means_a_name_first_then_a_role_a_version_or_a_digest(typed, digests):
    assert [net.sha256 for net in match_nets(LISTED, typed)] == digests


def test_a_preferred_game_settles_an_ambiguous_role():
    assert resolve_net(LISTED, "champion", [OTHER_GAME]).sha256 == C
    with pytest.raises(AmbiguousNetError):
        resolve_net(LISTED, "champion")


@pytest.mark.parametrize(
    ("typed", "message"), [("champion", "no champion net yet"), ("expert", "not in the cluster"), ("x", "unknown net")]
)
def test_an_unknown_net_is_explained(typed, message):
    with pytest.raises(UnknownNetError, match=message):
        resolve_net([], typed)


def test_the_bundled_net_is_found_by_its_digest_unless_a_given_name_hides_it(monkeypatch):
    monkeypatch.setattr("managers.promotion.net_resolver.file_sha256", lambda _path: B)
    assert resolve_net(LISTED[:2], "expert").sha256 == B
    assert bundled_net_name(LISTED[:2], "Expert") == "expert"
    assert bundled_net_name(LISTED, "Expert") is None


@pytest.mark.parametrize(
    ("suggestion", "name"), [(" ", "upload"), ("champion", "net-champion"), ("my\0  net", "my net")]
)
def test_a_suggested_name_is_made_valid(suggestion, name):
    assert choose_free_name({}, suggestion) == name


def test_each_net_has_at_most_one_role():
    cluster = StateBuilder()
    cluster.force_promote(NETS[5], A, B, C)
    cluster.do(rollback(expected=C, to=B))
    cluster.train_and_gate(NETS[3], "failed")
    cluster.add_candidate(NETS[4])
    assert [net_role(cluster.learner(), net) for net in NETS] == [
        "previous",
        "champion",
        "blocked",
        None,
        "candidate",
        "current",
    ]
