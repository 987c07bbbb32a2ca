"""The cluster has the admin token of its first leader; only the node that has set it can change it."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.state.commands import InitClusterId, Join, RemoveMember, SetAdminToken
from p2p.auth.access_tokens import ClusterTokenVerifier
from p2p.auth.principals import Principal
from p2p.auth.token_credentials import Credentials, SecretToken
from p2p.membership.admin_token import AdminTokenSync
from tests.support.builders.cluster_state import A, B, StateBuilder
from tests.support.nodes.lone_node import StubNode
from tests.support.nodes.scripted_parts import run_services
from tests.support.system.threadless_loop import threadless

OLD, NEW, OTHER = "old-admin-token-of-a-test", "new-admin-token-of-a-test", "token-of-another-machine"


class Cluster(StateBuilder):
    """Nodes with admin tokens of their own; one of them leads."""

    def __init__(self, *nodes: str) -> None:
        super().__init__()
        self.do(InitClusterId(cluster_id="c" * 32))
        for node in nodes:
            self.do(Join(node=node, session=1, cores=1))
        self.leader = nodes[0]

    def tokens(self, node: str, own: str | None) -> ClusterTokenVerifier:
        credentials = Credentials(None if own is None else SecretToken(own, "a test"))
        return ClusterTokenVerifier(credentials, node, self, lambda: self.now)

    async def check(self, node: str, own: str | None) -> None:
        async def write(body):
            self.now += 2
            return self.submit(body, client=node)

        local = StubNode(self, node, write=write, is_leader=self.leader == node)
        await AdminTokenSync(local, SimpleNamespace(is_voter=True), self.tokens(node, own)).sync_token_digest()

    async def obeys(self, node: str, own: str | None, *shown: str | None) -> list[bool]:
        """Whether a leader takes orders with these tokens."""
        return [await self.tokens(node, own).accepts_admin_token(it) for it in shown]


def test_a_single_node_and_a_cluster_without_tokens_obey_everybody():
    async def run() -> None:
        alone, without = Cluster("a"), Cluster("a", "b")
        await alone.check("a", OLD)
        await without.check("a", None)
        for cluster in (alone, without):
            assert cluster.state.admin_token is None
            assert await cluster.obeys("a", None, None, OTHER) == [True, True]

    asyncio.run(run())


def test_a_leader_without_the_token_obeys_only_with_it():
    async def run() -> None:
        cluster = Cluster("a", "b", "c")
        await cluster.check("b", OTHER)
        assert cluster.state.admin_token is None, "b does not lead"
        await cluster.check("a", OLD)
        cluster.leader = "b"
        await cluster.check("b", OTHER)
        for own in (None, OTHER, OLD):
            assert await cluster.obeys("b", own, None, OTHER, OLD) == [False, False, True]
        assert OLD not in cluster.state.model_dump_json()

        found = await cluster.tokens("b", OTHER).authenticate(OLD)
        assert found is not None
        assert found.principal is Principal.ADMIN
        for wrong in (NEW, "", "short", "\ud800" * 20, "x" * 1000):
            assert await cluster.tokens("b", OTHER).authenticate(wrong) is None
        assert await cluster.tokens("guest.0123abcd", OTHER).authenticate(OLD) is None, "a guest's machine is not ours"

    asyncio.run(run())


def test_the_token_changes_with_the_node_that_has_set_it():
    async def run() -> None:
        cluster = Cluster("a", "b", "c")
        await cluster.check("a", OLD)
        cluster.leader = "b"
        await cluster.check("b", NEW)
        assert await cluster.obeys("b", NEW, OLD, NEW) == [True, False], "a still has the old one"
        await cluster.check("a", NEW)
        assert await cluster.obeys("b", NEW, OLD, NEW) == [False, True]
        await cluster.check("b", NEW)
        role = cluster.state.admin_token
        assert role is not None
        assert role.node == "b", "the leader holds it if it has the token"

        cluster.leader = "c"
        await cluster.check("c", OTHER)
        assert await cluster.obeys("c", OTHER, OTHER) == [False]
        cluster.do(RemoveMember(node="b"))
        await cluster.check("c", OTHER)
        assert await cluster.obeys("c", OTHER, OTHER) == [True], "nobody is left who could change it"

    asyncio.run(run())


@pytest.mark.parametrize(
    ("holder", "own", "role", "expected"),
    [
        (None, B, "leader", (B, "a")),
        (None, B, "voter", None),
        ("a", B, "voter", (B, "a")),
        ("a", B, "non-voter", (A, "a")),
        ("b", A, "leader", (A, "a")),
        ("b", A, "voter", (A, "b")),
        ("b", B, "leader", (A, "b")),
        ("removed", B, "leader", (B, "a")),
        ("removed", B, "voter", (A, "removed")),
    ],
)
@threadless
async def test_only_its_voting_holder_or_else_the_leader_replaces_the_token(holder, own, role, expected):
    node = StateBuilder()
    for name in ("a", "b", "removed"):
        node.join(name)
    if holder:
        node.do(SetAdminToken(digest=A, node=holder, session=1))
    node.do(RemoveMember(node="removed"))
    node.name = "a"
    node.is_leader = role == "leader"
    node.proposer = lambda _: SimpleNamespace(propose_once=lambda payload: asyncio.sleep(0, node.submit(payload)))
    tokens = SimpleNamespace(hash_own_admin_token=lambda: asyncio.sleep(0, own))
    async with run_services(AdminTokenSync(node, SimpleNamespace(is_voter=role != "non-voter"), tokens).service):
        await asyncio.sleep(1)
    token = node.state.admin_token
    assert (token and (token.digest, token.node)) == expected
