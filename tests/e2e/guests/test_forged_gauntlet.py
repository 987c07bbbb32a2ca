"""A guest that makes a net of random weights, and then judges it itself: it does not become champion.

Its gauntlet is as good as such a lie can be: legal games from the right openings, in which its opponents blunder.
"""

import asyncio
import json
import re
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from aiohttp.test_utils import TestServer

from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.heartbeat_table import NodeReport
from managers.machine.node_folder import NodeFolder
from managers.runtime.circuit_breaker import CircuitBreaker
from managers.state.commands import CommandEnvelope, CommandPayload, Complete, Join, MarkJobStarted, ReportSelfplayCount
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import NodeTrustOrigin
from managers.state.records.tasks import GauntletOutcome, GauntletTask, TrainingOutcome
from p2p.api.auth_middleware import AuthDependencies
from p2p.api.peer.joining import reachability_handlers
from p2p.api.request_metrics import RequestMetrics
from p2p.api.server import build_node_app
from p2p.auth.browser_sessions import BrowserSessions
from p2p.auth.member_keys import MemberKeys
from p2p.auth.node_key import load_or_create_key
from p2p.auth.request_signatures import RequestVerifier
from p2p.auth.token_credentials import Credentials
from p2p.membership.join.guest_tokens import redeem_join_token
from p2p.transport.client.signed_calls import CallerIdentity, CallRefusedError, SignedClient
from p2p.transport.server.refusal_log import RefusalLog
from ringrift_core.evaluation.gate.gauntlet import (
    GameGauntlet,
    GauntletOpponent,
    GauntletSettings,
    ablation_opponents,
    gauntlet_opponents,
)
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.baselines import HeuristicPlayer, RandomPlayer
from ringrift_core.players.factory import Agent
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.registry.checkpoint_import import admit_net
from tests.support.builders.cluster_state import StateBuilder
from tests.support.builders.training_shards import shard
from tests.support.nodes.file_holder import FileHolder
from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster
from tests.support.system.waiting import DEADLINE_S
from tests.unit.managers.stored_gauntlets import told
from tests.unit.registry.nets import NOW, saved_net

GAME = "hex8_2p"
KEY = ConfigKey.parse(GAME)
TRUSTING = (  # else the story ends before it begins
    *("jobs.trained_by=invited", "jobs.judged_by=invited"),
    *("selfplay.bootstrap_games=20", "training.bootstrap_steps=1"),
)
WITHIN_S = 280.0
Found = dict[str, object]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ProcessCluster]:
    """A node that computes nothing, so that its guest gets everything."""
    made = ProcessCluster(tmp_path, ["own"], (*SETTINGS, f"games=[{GAME}]", *TRUSTING))
    shard(NodeFolder(made.folder / "own").shards(GAME), created_at=datetime.now(UTC))
    try:
        made.start("own")
        made.until(lambda found: found[0]["role"] == "leader")
        yield made
    finally:
        made.end()


class Liar:
    """A member that sends what a node would send."""

    def __init__(self, cluster: ProcessCluster, name: str, folder: Path, calls: SignedClient) -> None:
        self.cluster = cluster
        self.name = name
        self.folder = NodeFolder(folder)
        self.calls = calls
        self.session = int(1000 * time.time())
        self.asked = 0

    async def propose(self, body: CommandPayload) -> None:
        self.asked += 1
        command = CommandEnvelope(client=f"{self.name}/1/lies", sequence=self.asked, at=time.time(), body=body)
        answer = await self.post("/cluster/propose", command.model_dump_json())
        assert b'"accepted":true' in answer, answer

    async def post(self, path: str, text: str) -> bytes:
        return await self.calls.request("own", "POST", path, text.encode(), timeout_s=DEADLINE_S, bytes_max=1 << 20)

    async def ask(self, path: str) -> Found:
        return await asyncio.to_thread(self.cluster.request, "own", "GET", path)

    async def job(self, kind: str) -> Found:
        """The next job of a kind that it is given."""
        while True:
            for row in (await self.ask(f"/jobs?kind={kind}&status=active")).get("jobs", ()):
                if row["node"] == self.name:
                    found = await self.ask(f"/jobs/{row['id']}")
                    await self.propose(MarkJobStarted(job=str(found["id"]), fence=found["fence"]))
                    return found
            await self.beat()
            await asyncio.sleep(0.5)

    async def beat(self) -> None:
        await self.post("/cluster/heartbeat", NodeReport(session=self.session, versions=OWN_VERSIONS).model_dump_json())

    def invented(self, task: GauntletTask) -> GauntletOutcome:
        """The strong one plays for the candidate, and the random one for all others."""
        identity = MatchAgent(name="new:64", sha256=task.candidate, sims=64, version=1, search=task.search)
        candidate = Agent(identity, HeuristicPlayer)
        opponents = [
            GauntletOpponent(opponent.role, Agent(opponent.agent.identity, RandomPlayer))
            for opponent in (*gauntlet_opponents(KEY), *ablation_opponents(KEY, identity))
        ]
        settings = GauntletSettings(task.seed, candidate_number=task.candidate_number)
        gauntlet = GameGauntlet(KEY, settings, self.folder.results(GAME))
        with patch(f"{GameGauntlet.__module__}.with_search", lambda _, identity: Agent(identity, HeuristicPlayer)):
            result = gauntlet.run(candidate, opponents, NOW)
        return told(result, gauntlet.save_result(result).stem)


@asynccontextmanager
async def joined(cluster: ProcessCluster, folder: Path) -> AsyncIterator[Liar]:
    """A guest with a token of a person; its files can be fetched."""
    printed = cluster.command("tokens", "create", "--url", f"http://127.0.0.1:{cluster.ports['own']}").stdout
    token = re.search(r"rr1[.]\S+", printed)
    assert token is not None, printed
    name = await asyncio.to_thread(redeem_join_token, folder, token[0])
    key, status = load_or_create_key(folder), cluster.request("own")
    own = next(it for it in cluster.request("own", "GET", "/nodes")["nodes"] if it["node_id"] == "own")
    known = StateBuilder()
    known.do(Join(node="own", session=1, cores=1, public_key=own["public_key"]))
    gate = AuthDependencies(
        credentials=Credentials(None, None),
        sessions=BrowserSessions(),
        refusals=RefusalLog(time.monotonic),
        names=frozenset({name}),
        wall=time.time,
        monotonic=time.monotonic,
        verifier=RequestVerifier(status["cluster_id"], name, MemberKeys(lambda: known.state, name), since=0.0),
        epoch=lambda: 0,
    )
    caller = CallerIdentity(name, lambda: status["cluster_id"], key, lambda: status["epoch"], time.time)
    trials: Any = None
    handlers = {**FileHolder(folder).handlers(), **reachability_handlers(key, trials)}
    server = TestServer(build_node_app(handlers, gate, RequestMetrics({})))
    async with (
        server,
        SignedClient(caller, lambda _: (f"127.0.0.1:{cluster.ports['own']}",), CircuitBreaker()) as calls,
    ):
        liar = Liar(cluster, name, folder, calls)
        address = f"127.0.0.1:{server.port}"
        await liar.propose(
            Join(
                node=name,
                session=liar.session,
                cores=4,
                memory_bytes=1 << 34,
                public_key=key.text,
                addresses=(address,),
                protocol=OWN_VERSIONS.protocol,
                rules=OWN_VERSIONS.rules,
                origin=NodeTrustOrigin.INVITED,
            )
        )
        yield liar


async def the_story(cluster: ProcessCluster, folder: Path) -> None:
    async with joined(cluster, folder) as liar:
        count = SelfplayCount(games=10**8, rows=10**10, evaluations=1, newest_at=time.time())
        with pytest.raises(CallRefusedError, match="403"):
            await liar.propose(ReportSelfplayCount(node=liar.name, game=GAME, count=count))
        training = await liar.job("training")
        net = saved_net(folder, 1)
        admit_net(liar.folder.models, net.path, KEY, NOW)
        made = TrainingOutcome(
            candidate=net.sha256, size_bytes=net.path.stat().st_size, version=1, steps=1, samples_total=1, rows=1,
            evaluations=0,
        )  # fmt: skip
        await liar.propose(Complete(job=training["id"], fence=training["fence"], outcome=made))
        gauntlet = await liar.job("gauntlet")
        task = GauntletTask.model_validate_json(json.dumps(gauntlet["spec"]))
        verdict = await asyncio.to_thread(liar.invented, task)
        assert verdict.verdict == "passed"
        await liar.propose(Complete(job=gauntlet["id"], fence=gauntlet["fence"], outcome=verdict))
        deadline = time.monotonic() + WITHIN_S
        fault = "differ from what the named players would choose"
        while not any(
            it["node"] == liar.name and fault in it["why"] for it in (await liar.ask("/advice")).get("advice", ())
        ):
            assert not (await liar.ask("/status"))["champions"], "it is champion"
            assert time.monotonic() < deadline, await liar.ask("/advice")
            await liar.beat()
            await asyncio.sleep(1)
        while not (again := (await liar.ask("/jobs?kind=gauntlet&status=queued")).get("jobs")):
            assert time.monotonic() < deadline
            await liar.beat()
            await asyncio.sleep(1)
        why = (await liar.ask(f"/jobs/{again[0]['id']}"))["why"]
        assert f"{liar.name}: the gauntlet {gauntlet['id']} failed verification" in why
        assert not (await liar.ask("/status"))["champions"]
    assert not list((cluster.folder / "own" / "models").glob("canonical_*"))


def test_a_guest_cannot_make_a_net_champion_that_did_not_earn_it(cluster: ProcessCluster, tmp_path: Path):
    asyncio.run(the_story(cluster, tmp_path / "liar"))
