"""A token makes a folder that of one new member, which is known by its key and decides nothing."""

from pathlib import Path

import pytest

from managers.runtime.node_folder import NodeFolder
from managers.state.commands import Found
from p2p.membership.bootstrap import Contact
from p2p.membership.invitation import accept, invitations, invite
from p2p.membership.kept import CONTACTS
from p2p.membership.leaving import leavable
from p2p.membership.resting import GUEST_FACT, NAME_FACT, facts_of
from p2p.net.node_key import node_key
from ringrift_core.errors import RingriftError
from tests.commanded import Commanded

ID = "c" * 32
CONTACT = Contact(node="a", address="198.51.100.7:8770")


def test_a_token_is_good_for_one_member(tmp_path: Path):
    cluster = Commanded()
    cluster.do(Found(cluster_id=ID))
    record, token = invite(cluster.state, [CONTACT], until=cluster.now + 60)
    cluster.do(record)
    assert [(it.node, it.until, it.token) for it in invitations(cluster.state).tokens] == [
        (record.node, cluster.now + 60, "")
    ]

    assert accept(tmp_path, f" {token}\n") == record.node
    facts = facts_of(NodeFolder(tmp_path))
    assert (facts[NAME_FACT], facts[CONTACTS]) == (record.node, [CONTACT.model_dump()])
    assert node_key(tmp_path).text == record.public_key

    cluster.join(record.node, public_key=record.public_key)
    assert invitations(cluster.state).tokens == ()
    with pytest.raises(RingriftError, match="has already used this folder"):
        accept(tmp_path, token)
    with leavable(tmp_path) as found:
        assert found.cluster_id == ID
    assert facts[GUEST_FACT]


@pytest.mark.parametrize("change", [lambda it: it[:-5], lambda it: "", lambda it: "rr1.e30", lambda it: f"{it}é"])
def test_what_is_no_whole_token_changes_nothing(tmp_path: Path, change):
    _, token = invite(Commanded().state.model_copy(update={"cluster_id": ID}), [CONTACT], until=1e9)
    with pytest.raises(RingriftError, match="not a valid token from `ringrift-p2p tokens create`"):
        accept(tmp_path / "new", change(token))
    assert not (tmp_path / "new").exists()
