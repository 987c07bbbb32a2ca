"""Converts between the messages of PySyncObj, which are dicts, and those of messages.py."""

from typing import Any, cast

from pysyncobj.config import FAIL_REASON

from p2p.consensus.raft import messages
from ringrift_core.errors import InvariantError

SyncObjMessage = dict[str, object]


def to_syncobj_message(message: messages.RaftMessage) -> SyncObjMessage:
    """Return the dict that PySyncObj expects."""
    match message:
        case messages.AppendEntries(term, commit, index, previous_term, entries):
            return _build_dict(
                "append_entries",
                term=term,
                commit_index=commit,
                prevLogIdx=index,
                prevLogTerm=previous_term,
                entries=entries,
            )
        case messages.InstallSnapshot(term, offset, last, content):
            # With a commit index, PySyncObj would treat its own entries up to there as committed, whatever they hold.
            return _build_dict("append_entries", term=term, commit_index=0, serialized=(content, offset, last))
        case messages.AppendResponse(_, next_index, reset, success):
            return _build_dict("next_node_idx", next_node_idx=next_index, reset=reset, success=success)
        case messages.RequestVote(term, index, last_term):
            return _build_dict("request_vote", term=term, last_log_index=index, last_log_term=last_term)
        case messages.VoteGranted(term):
            return _build_dict("response_vote", term=term)
        case messages.ForwardedCommand(number, command):
            return _build_dict("apply_command", command=command, request_id=number)
        case messages.ForwardResponse(number, FAIL_REASON.SUCCESS, index, term):
            return _build_dict("apply_command_response", request_id=number, log_idx=index, log_term=term)
        case messages.ForwardResponse(number, error):
            return _build_dict("apply_command_response", request_id=number, error=error)
        case messages.TimeoutNow(term):
            return _build_dict("timeout_now", term=term)
    raise InvariantError(f"{type(message).__name__} is not for the library")


def from_syncobj_message(message: SyncObjMessage, term: int, next_index: int) -> messages.RaftMessage:
    """Convert a PySyncObj dict to a message.

    `term` is the sender's term, and `next_index` is the entry that an AppendResponse requests.
    """
    fields = cast("dict[str, Any]", message)
    match message:
        case {"type": "append_entries", "serialized": _}:
            content, offset, last = fields["serialized"]
            return messages.InstallSnapshot(fields["term"], offset, last, content)
        case {"type": "append_entries", "entries": _}:
            index = fields["prevLogIdx"]
            previous_term = fields["prevLogTerm"]
            entries = tuple(fields["entries"])
            return messages.AppendEntries(fields["term"], fields["commit_index"], index, previous_term, entries)
        case {"type": "next_node_idx"}:
            return messages.AppendResponse(term, next_index, fields["reset"], fields["success"])
        case {"type": "request_vote"}:
            return messages.RequestVote(fields["term"], fields["last_log_index"], fields["last_log_term"])
        case {"type": "response_vote"}:
            return messages.VoteGranted(fields["term"])
        case {"type": "apply_command"}:
            return messages.ForwardedCommand(fields["request_id"], fields["command"])
        case {"type": "apply_command_response", "error": _}:
            return messages.ForwardResponse(fields["request_id"], fields["error"], index=0, term=0)
        case {"type": "apply_command_response"}:
            number = fields["request_id"]
            return messages.ForwardResponse(number, FAIL_REASON.SUCCESS, fields["log_idx"], fields["log_term"])
        case {"type": "timeout_now"}:
            return messages.TimeoutNow(fields["term"])
    raise InvariantError(f"pysyncobj sends a {message.get('type')} that is not understood")


def _build_dict(kind: str, **fields: object) -> SyncObjMessage:
    return {"type": kind, **fields}
