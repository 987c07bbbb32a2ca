"""A token makes a folder that of one new member, which is known by its key and decides nothing."""

from pathlib import Path

import pytest

from managers.log.disk import FolderInUseError
from managers.machine.node_folder import NodeFolder
from managers.state.commands import InitClusterId
from p2p.auth.node_key import load_or_create_key
from p2p.membership.join.bootstrap import NodeContact
from p2p.membership.join.guest_tokens import VIEW_TOKEN_PREFIX, create_join_token, list_tokens, redeem_join_token
from p2p.membership.join.stored_membership import CONTACTS_FACT
from p2p.membership.repair.leave_cluster import lock_and_plan_leave
from p2p.membership.repair.stopped_node import (
    GUEST_FACT,
    NAME_FACT,
    REMOVED_FACT,
    lock_stopped_node,
    read_node_facts,
    write_node_facts,
)
from p2p.transport.tls.pin_file import load_pins, save_pins
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.in_process_mesh import InProcessMesh, node_key

ID = "c" * 32
CONTACT = NodeContact(node="a", address="198.51.100.7:8770")


def test_a_token_is_good_for_one_member(tmp_path: Path):
    cluster = StateBuilder()
    cluster.do(InitClusterId(cluster_id=ID))
    record, token = create_join_token(cluster.state, [CONTACT], until=cluster.now + 60)
    cluster.do(record)
    assert [(it.node, it.until, it.token) for it in list_tokens(cluster.state).tokens] == [
        (record.node, cluster.now + 60, "")
    ]

    assert redeem_join_token(tmp_path, f" {token}\n") == record.node
    facts = read_node_facts(NodeFolder(tmp_path))
    assert (facts[NAME_FACT], facts[CONTACTS_FACT]) == (record.node, [CONTACT.model_dump()])
    assert load_or_create_key(tmp_path).text == record.public_key

    cluster.join(record.node, public_key=record.public_key)
    assert list_tokens(cluster.state).tokens == ()
    with pytest.raises(RingriftError, match="has already used this folder"):
        redeem_join_token(tmp_path, token)
    with lock_and_plan_leave(tmp_path) as found:
        assert found.cluster_id == ID
    assert facts[GUEST_FACT]


@pytest.mark.parametrize("change", [lambda it: it[:-5], lambda it: "", lambda it: "rr1.e30", lambda it: f"{it}é"])
def test_what_is_no_whole_token_changes_nothing(tmp_path: Path, change):
    _, token = create_join_token(StateBuilder().state.model_copy(update={"cluster_id": ID}), [CONTACT], until=1e9)
    with pytest.raises(RingriftError, match="not a valid token from `ringrift tokens create`"):
        redeem_join_token(tmp_path / "new", change(token))
    assert not (tmp_path / "new").exists()


def test_only_the_folder_of_a_stopped_guest_takes_a_new_token(tmp_path: Path):
    state, folder = StateBuilder().state.model_copy(update={"cluster_id": ID}), NodeFolder(tmp_path)
    (_, old_token), (new, new_token) = (create_join_token(state, [CONTACT], until=1e9) for _ in range(2))
    redeem_join_token(tmp_path, old_token)
    write_node_facts(folder, {REMOVED_FACT: True})
    save_pins(tmp_path, {})
    folder.shard_index.write_text("games of the old name")
    with lock_stopped_node(tmp_path), pytest.raises(FolderInUseError):
        redeem_join_token(tmp_path, new_token)

    assert redeem_join_token(tmp_path, new_token) == new.node
    assert (load_or_create_key(tmp_path).text, load_pins(tmp_path)) == (new.public_key, None)
    assert REMOVED_FACT not in read_node_facts(folder)
    (index,) = tmp_path.rglob(folder.shard_index.name)
    assert index.match("previous-guest-*/data/*")

    write_node_facts(folder, {GUEST_FACT: None})
    with pytest.raises(RingriftError, match="a node has already used this folder"):
        redeem_join_token(tmp_path, old_token)
    assert load_or_create_key(tmp_path).text == new.public_key


def test_only_the_token_of_a_rented_machine_ignores_the_local_clock(tmp_path):
    mesh = InProcessMesh()
    mesh.join("a")
    _, token = create_join_token(mesh.state, [CONTACT], until=1e9)
    with pytest.raises(RingriftError, match="this token expired"):
        redeem_join_token(tmp_path, token, now=2e9)
    invitation, token = create_join_token(mesh.state, [CONTACT], until=1e9, rented=True, tls=True)
    redeem_join_token(tmp_path / "new" / "node", token, now=2e9)
    assert invitation.origin == "rented"
    assert load_pins(tmp_path / "new" / "node") == {"a": node_key("a").text}


def test_a_view_token_and_a_folder_with_a_key_are_refused_with_advice(tmp_path):
    with pytest.raises(RingriftError, match="only opens the dashboard"):
        redeem_join_token(tmp_path, f"{VIEW_TOKEN_PREFIX}abc")
    load_or_create_key(tmp_path)
    _, token = create_join_token(InProcessMesh().state, [CONTACT], until=1e9)
    with pytest.raises(RingriftError, match="a node has already used this folder"):
        redeem_join_token(tmp_path, token)
