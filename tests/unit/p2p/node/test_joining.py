"""Which nodes join before they start, and what they publish and store on the way."""

from contextlib import asynccontextmanager, nullcontext
from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from managers.state.records.members import NodeTrustOrigin
from p2p.api.port_security import load_listener_security
from p2p.consensus.nonvoter.polling_replica import NoVoterReachedError
from p2p.membership.addresses.dial_back import DialBackResponse
from p2p.membership.join import stored_membership
from p2p.membership.join.bootstrap import AdoptedClusterId, BootstrapResult, FoundOrJoin, NodeContact
from p2p.membership.liveness.removal_detector import UNKNOWN
from p2p.node import joining
from p2p.node.data_folder import ConsensusMode, NodeStartupContext, detect_consensus_mode
from p2p.node.joining import JoinContext, build_own_member_record, connect_to_cluster, join_or_found_cluster, must_join
from ringrift_core.config.environment import ConfigError
from tests.support.builders.settings import build_settings
from tests.support.nodes.in_process_mesh import CLUSTER, node_key
from tests.support.nodes.scripted_parts import MemoryStore
from tests.support.system.threadless_loop import loop_time, threadless

CONTACTS = (NodeContact(node="b", address="b:1"),)


@pytest.fixture
def startup(tmp_path):
    def build(*, is_guest=False, **node):
        settings = build_settings(node={"node_id": "a", "port": 7000, "data_dir": tmp_path, "peers": ("b:1",), **node})
        return NodeStartupContext(settings, NodeFolder(tmp_path), MemoryStore(), node_key("a"), is_guest=is_guest)

    return build


@pytest.fixture(autouse=True)
def link_errors(monkeypatch):
    """Replace the link by one that starts unless an error is added to this list."""
    errors = []

    @asynccontextmanager
    async def running():
        if errors:
            raise errors.pop()
        yield

    monkeypatch.setattr(joining, "ClusterLink", lambda *_: SimpleNamespace(running=running))
    return errors


@pytest.mark.parametrize(
    ("mode", "cluster_id", "options", "expected"),
    [
        (ConsensusMode.ALONE, "", {}, True),
        (ConsensusMode.ALONE, "", {"peers": ("a:7000",)}, False),
        (ConsensusMode.ALONE, CLUSTER, {}, False),
        (ConsensusMode.VOTER, "", {}, False),
        (ConsensusMode.FOLLOWER, CLUSTER, {}, True),
        (ConsensusMode.FOLLOWER, CLUSTER, {"is_guest": True}, False),
    ],
)
def test_only_new_nodes_with_peers_and_own_non_voters_join(startup, mode, cluster_id, options, expected):
    assert must_join(startup(**options), mode, cluster_id) == expected


@pytest.mark.parametrize(("file", "is_new"), [("lock", True), ("other/file", True), ("log-1", False)])
def test_a_node_with_its_own_log_does_not_join(startup, file, is_new):
    basics = startup()
    (basics.folder.log / file).parent.mkdir(parents=True)
    (basics.folder.log / file).touch()
    assert must_join(basics, ConsensusMode.ALONE, "") == is_new


@pytest.mark.parametrize(
    ("options", "is_known_guest", "expected"),
    [
        ({}, False, (False, True, NodeTrustOrigin.OWN)),
        ({"spot": True}, False, (True, True, NodeTrustOrigin.OWN)),
        ({"is_guest": True}, False, (True, False, NodeTrustOrigin.INVITED)),
        ({"non_voter": True}, True, (False, False, NodeTrustOrigin.INVITED)),
    ],
)
@threadless
async def test_a_guest_describes_itself_as_an_invited_spot_machine_without_raft(
    startup, options, is_known_guest, expected
):
    record = await build_own_member_record(startup(**options), 1, is_known_guest=is_known_guest)
    assert (record.spot, bool(record.raft_address), record.origin) == expected


@threadless
async def test_a_non_voter_must_join_and_remembers_that_it_has(startup):
    async def join(*_):
        return BootstrapResult(FoundOrJoin.FOLLOWER, CLUSTER)

    basics = startup(non_voter=True)
    with pytest.raises(ConfigError, match="already votes"):
        async with connect_to_cluster(basics, ConsensusMode.VOTER, CLUSTER, join):
            pass
    async with connect_to_cluster(basics, ConsensusMode.ALONE, "", join):
        assert detect_consensus_mode(basics.folder, basics.store.facts) is ConsensusMode.FOLLOWER


@pytest.mark.parametrize(
    ("is_guest", "code", "text"),
    [(True, UNKNOWN, "new token"), (True, "busy", "no voter"), (False, UNKNOWN, "no voter")],
)
@threadless
async def test_only_a_guest_that_the_voters_do_not_know_needs_a_new_token(startup, link_errors, is_guest, code, text):
    link_errors.append(NoVoterReachedError("no voter", frozenset({code})))
    with pytest.raises(NoVoterReachedError, match=text):
        async with connect_to_cluster(startup(is_guest=is_guest), ConsensusMode.FOLLOWER, CLUSTER, None):
            pass


class ScriptedJoin:
    """Takes the steps of a join through the callbacks of a JoinService."""

    build_http_handlers = dict
    adoption = AdoptedClusterId(cluster_id=CLUSTER, proposer="b")

    def __init__(self, _protocol, _peers, callbacks, _last_failure):
        self.callbacks = callbacks

    async def run(self):
        await self.callbacks.save_adoption(self.adoption)
        await self.callbacks.check_reachability((), ["b:1"])
        await self.callbacks.save_admission(CONTACTS, self.callbacks.session)
        return BootstrapResult(FoundOrJoin.FOLLOWER, CLUSTER)


@pytest.mark.parametrize(
    ("host", "dial_backs", "last_session", "session"),
    [("::", [(), ("a:7000",)], 7, 5000), ("::", [(), (), ()], 9000, 9001), ("127.0.0.1", [()], 0, 5000)],
)
@threadless
async def test_a_join_stores_a_later_session_and_the_addresses_that_peers_reached(
    startup, monkeypatch, host, dial_backs, last_session, session
):
    responses = iter(dial_backs)

    async def dial_back(*_):
        return DialBackResponse(addresses=next(responses))

    monkeypatch.setattr(joining, "PreJoinClient", lambda *_: nullcontext(SimpleNamespace(request_dial_back=dial_back)))
    monkeypatch.setattr(joining, "serve_on_listeners", lambda *_, **__: nullcontext())
    monkeypatch.setattr(joining, "JoinService", ScriptedJoin)
    access = load_listener_security(startup().settings.node, {})
    store = MemoryStore(session=last_session)
    context = JoinContext(startup(host=host).settings.node, access, store, node_key("a"), None, lambda: 5.0)
    notes = []
    await join_or_found_cluster(context, notes.append)
    assert await stored_membership.load_last_session_number(store) == session
    assert await stored_membership.load_own_addresses(store) == dial_backs[-1]
    assert await stored_membership.load_contacts(store) == CONTACTS
    assert await stored_membership.load_adopted_id(store) == ScriptedJoin.adoption
    assert loop_time() == sum(joining.PAUSES_S[: len(dial_backs)])
    assert notes.pop() == f"joined the cluster {CLUSTER}"
    assert bool(notes) == (not dial_backs[-1])  # a warning that nobody reaches it
