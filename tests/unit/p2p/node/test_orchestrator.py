"""What comes out of a running node when something in it, or in its block, goes wrong."""

import asyncio
import time
from functools import partial
from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from managers.machine.state_manager import StateManager
from managers.pipeline import REQUESTED_PROMOTIONS
from managers.runtime.supervisor import ServiceFailedError
from p2p.auth.node_key import NodeKey
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus, NonVoterTiming
from p2p.membership.join.found_or_join_decision import BootstrapResult, FoundOrJoin, NodeContact
from p2p.node import consensus_and_peer_calls
from p2p.node.data_folder_startup import ConsensusMode, NodeStartupContext
from p2p.node.joining import connect_to_cluster
from p2p.node.orchestrator import run_node_without_http, unwrap_ringrift_error
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RulesError, StorageError


def test_a_refusal_in_the_block_comes_out_as_it_is(tmp_path: Path):
    settings = Settings(node=NodeSettings(data_dir=tmp_path, node_id="node", cores=1))

    async def ask() -> None:
        async with run_node_without_http(settings, duty=REQUESTED_PROMOTIONS):
            raise RulesError("unknown version 7 of hex8_2p")

    with pytest.raises(RulesError, match="unknown version 7"):
        asyncio.run(ask())


def test_an_error_of_ours_is_found_in_what_a_group_of_tasks_raises():
    error = ServiceFailedError("JOB_MANAGER failed too often and was stopped")
    assert unwrap_ringrift_error(BaseExceptionGroup("outer", [BaseExceptionGroup("inner", [error])])) is error
    assert unwrap_ringrift_error(BaseExceptionGroup("outer", [StorageError("full")])).__class__ is StorageError


def test_a_fault_beside_it_is_not_hidden():
    assert unwrap_ringrift_error(BaseExceptionGroup("outer", [StorageError("full"), ZeroDivisionError()])) is None


def test_a_follower_that_finds_no_voter_goes_back_to_where_nodes_wait_and_says_why(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    settings = Settings(node=NodeSettings(data_dir=tmp_path, node_id="node", cores=1))
    heard: list[str] = []

    async def arrive(*given: object) -> BootstrapResult:
        heard.append(str(given[-1]))
        if len(heard) == 3:
            raise StorageError("enough")
        return BootstrapResult(FoundOrJoin.FOLLOWER, "c" * 32, (NodeContact(node="v", address="127.0.0.1:9"),))

    async def begin() -> None:
        async with StateManager(NodeFolder(tmp_path).node_state, time.monotonic) as kept:
            basics = NodeStartupContext(settings, NodeFolder(tmp_path), kept, NodeKey(bytes(32)))
            async with connect_to_cluster(basics, ConsensusMode.FOLLOWER, "", arrive):
                raise AssertionError("there is no voter")

    NodeFolder(tmp_path).node_state.parent.mkdir()
    impatient = partial(NonVoterConsensus, timing=NonVoterTiming(startup_s=0.05))
    monkeypatch.setattr(consensus_and_peer_calls, "NonVoterConsensus", impatient)
    with pytest.raises(StorageError, match="enough"):
        asyncio.run(begin())
    assert heard[0] == ""
    assert all(text.startswith("no voter is sending the cluster's state: v") for text in heard[1:])
