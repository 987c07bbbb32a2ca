"""What an operator is told after finalizing an upgrade."""

from managers.state.schema import SCHEMA_NEWEST
from p2p.membership.upgrade_status import build_finalize_response, build_upgrade_status


def test_finalizing_names_the_offline_members_that_it_has_ignored():
    text = build_finalize_response(changed=True, ignored=["b", "c"]).text
    assert text.startswith("The upgrade is finalized")
    assert text.endswith("this release or a later one: b, c.")


def test_a_finalized_cluster_cannot_be_finalized_again():
    assert not build_upgrade_status(SCHEMA_NEWEST, {"a": SCHEMA_NEWEST}).can_finalize
