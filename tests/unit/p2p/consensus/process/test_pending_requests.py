"""Proposals are retried with a backoff, and late or repeated responses are harmless."""

import asyncio

import pytest

from p2p.consensus.process.pending_requests import RETRY_MIN_S, TAG_PREFIX_BYTES, PendingRequests
from p2p.consensus.process.pipe_messages import VoterChangeAction, VoterChangeResponse
from p2p.consensus.raft.effects import ProposalFailed
from ringrift_core.errors import StorageError
from tests.support.system.virtual_time import run_virtual


def test_a_refused_proposal_backs_off_unless_it_is_woken_and_reports_the_last_reason():
    sent_at = []

    def refuse(proposal):
        loop = asyncio.get_running_loop()
        sent_at.append(loop.time() / RETRY_MIN_S)
        for _ in range(2):
            loop.call_soon(requests.on_proposal_failed, ProposalFailed(proposal.number, "no leader", maybe=False))
        return True

    requests = PendingRequests(refuse, str, bytes(TAG_PREFIX_BYTES))

    async def propose():
        asyncio.get_running_loop().call_later(4 * RETRY_MIN_S, requests.retry_now)
        await requests.propose(b"command", 10 * RETRY_MIN_S)

    with pytest.raises(TimeoutError, match="no leader"):
        run_virtual(propose())
    assert sent_at == pytest.approx([0, 1, 3, 4])


@pytest.mark.parametrize(
    ("is_sent", "problem", "reason"),
    [(False, "", "not accepting"), (False, "stuck", "stuck"), (True, "stuck", "stuck")],
)
def test_a_voter_change_without_a_response_reports_the_known_problem(is_sent, problem, reason):
    requests = PendingRequests(lambda _: is_sent, lambda: problem, bytes(TAG_PREFIX_BYTES))
    with pytest.raises(StorageError, match=reason):
        run_virtual(requests.change_voters(VoterChangeAction.ADD, "d"))


def test_only_the_first_response_counts():
    sent = []
    requests = PendingRequests(lambda message: not sent.append(message), str, bytes(TAG_PREFIX_BYTES))

    async def run():
        both = asyncio.gather(requests.propose(b"command", 5), requests.change_voters(VoterChangeAction.ADD, "d"))
        await asyncio.sleep(1)
        proposal, change = sent
        for result, reason in [("first", ""), ("second", "refused")]:
            requests.resolve_proposal(proposal.body, result)
            requests.on_voter_change_response(VoterChangeResponse(change.number, reason))
        requests.on_proposal_failed(ProposalFailed(proposal.number, "late", maybe=True))
        requests.fail_all("closed")
        assert await both == ["first", None]
        requests.on_voter_change_response(VoterChangeResponse(change.number, ""))

    run_virtual(run())
