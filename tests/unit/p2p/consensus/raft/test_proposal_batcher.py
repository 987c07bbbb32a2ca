"""Proposals share log entries, and take capacity until their outcome is known."""

import pytest
from pysyncobj import FAIL_REASON

from p2p.consensus.raft import proposal_batcher
from p2p.consensus.raft.log_codec import decode_payloads
from p2p.consensus.raft.proposal_batcher import ProposalBatcher


@pytest.mark.parametrize(("limit", "value"), [("WAITING_MAX", 2), ("WAITING_BYTES_MAX", 7)])
def test_both_an_outcome_and_a_rejection_free_capacity(monkeypatch, limit, value):
    monkeypatch.setattr(proposal_batcher, limit, value)
    failures = []
    batcher = ProposalBatcher(failures.append, str)
    for is_rejected in (False, True, False):
        failures.clear()
        for number in range(3):
            batcher.add(number, b"abc")
        if is_rejected:
            batcher.reject_queued("the log is full")
        batcher.submit_batches(lambda _command, on_outcome: on_outcome(None, FAIL_REASON.SUCCESS))
        assert [failure.number for failure in failures] == ([2, 0, 1] if is_rejected else [2])


def test_an_entry_takes_as_many_payloads_as_fit_with_their_encoding(monkeypatch):
    monkeypatch.setattr(proposal_batcher, "ENTRY_CAPACITY_BYTES", 300)
    batcher = ProposalBatcher(pytest.fail, str)
    for number in range(5):
        batcher.add(number, bytes(100))
    sizes = []
    batcher.submit_batches(lambda command, _: sizes.append(len(decode_payloads(command))))
    assert sizes == [2, 2, 1]
