"""Every field of a voter's message is checked before the message is used."""

import pytest

from p2p.consensus.raft.log_codec import MEMBERSHIP, NO_OP, encode_payloads, pack_msgpack
from p2p.consensus.raft.messages import (
    PART_BYTES_MAX,
    AppendEntries,
    ForwardedCommand,
    InstallSnapshot,
    InvalidMessageError,
    PreVoteResponse,
    VoteGranted,
    decode_message,
    encode_message,
)
from tests.unit.p2p.consensus.raft.scripted_peers import entry


def append(*entries):
    return AppendEntries(term=2, commit_index=3, previous_index=3, previous_term=1, entries=entries)


def voter_change(*fields):
    return append((MEMBERSHIP + pack_msgpack(fields), 4, 1))


INVALID = [
    (append(entry(4, 1), entry(5, 3)), "later term"),
    (append(entry(5, 1)), "out of order"),
    (append(entry(4, 2), entry(5, 1)), "out of order"),
    (append((b"\x07", 4, 1)), "unknown kind"),
    (append((encode_payloads([]), 4, 1)), "commands is empty"),
    (append((NO_OP, 4)), "expected a list"),
    (append("abc"), "expected a list"),
    (voter_change("swap", "b"), "neither adds nor removes"),
    (voter_change("add", "no name"), "node name"),
    (voter_change("add", 5), "node name"),
    (ForwardedCommand(1, NO_OP), "is empty"),
    (ForwardedCommand(1, "text"), "expected bytes"),
    (InstallSnapshot(1, 0, last=True, content=bytes(PART_BYTES_MAX + 1)), "size limit"),
    (PreVoteResponse(1, 1, granted=1), "true or false"),
    (VoteGranted(-1), "expected a number"),
    (VoteGranted(1.0), "expected a number"),
]


def test_a_message_with_an_invalid_field_is_refused():
    for message, reason in INVALID:
        with pytest.raises(InvalidMessageError, match=reason):
            decode_message(encode_message(message))
