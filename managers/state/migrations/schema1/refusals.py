"""Schema 1 stores why a command was refused as an English sentence, which counts in the state's digest."""

import re
from collections.abc import Callable, Mapping
from functools import cache
from string import Formatter

from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.records.base import truncate
from managers.state.refusals import CommandRefusal, RefusalCode

SENTENCES: Mapping[RefusalCode, str] = {
    RefusalCode.INVALID_COMMAND: "no command: {problem}",
    RefusalCode.UNKNOWN_VERSION: "commands of version {version} are not known here",
    RefusalCode.SUPERSEDED: "{client} has asked command {sequence} since",
    RefusalCode.STALE_EPOCH: "decided in epoch {given}; this is epoch {current}",
    RefusalCode.INTERNAL_ERROR: "a fault of ours: see the log",
    RefusalCode.NO_CHANGE: "nothing changes",
    RefusalCode.QUEUE_FULL: "{limit} jobs wait or run already",
    RefusalCode.DUPLICATE_JOB: "{job} does that already",
    RefusalCode.GAUNTLET_NEEDS_JUDGE: "a gauntlet is queued by `judge`, which counts the candidate",
    RefusalCode.CANARY_NEEDS_CHAMPION: "only the champion is watched",
    RefusalCode.GAUNTLET_NOT_RUNNING: "{job} is no gauntlet that is under way",
    RefusalCode.EMPTY_BLOCK_RANGE: "there are no blocks from {first} to before {last}",
    RefusalCode.UNKNOWN_JOB: "there is no job {job}",
    RefusalCode.JOB_ENDED: "{job} has ended: {status}",
    RefusalCode.JOB_NOT_QUEUED: "{job} is {status}, not queued",
    RefusalCode.JOB_NOT_LEASED: "{job} is {status}, not leased",
    RefusalCode.JOB_NOT_ASSIGNED: "{job} is {status}, assigned to nobody",
    RefusalCode.JOB_IN_BACKOFF: "{job} waits {seconds} s before its next attempt",
    RefusalCode.STALE_FENCE: "{job} was assigned anew: fence {current}, not {given}",
    RefusalCode.WRONG_OUTCOME_KIND: "{job} is a {kind} job; that is the outcome of a {given} job",
    RefusalCode.TOO_MANY_DATA_NODES: "the data of {limit} nodes is counted already",
    RefusalCode.COUNTS_NOT_GROWN: "nothing new is counted",
    RefusalCode.UNKNOWN_NET: "no net of {game} has the digest {net}",
    RefusalCode.DUPLICATE_NET: "{net} is known already",
    RefusalCode.NET_BLOCKED: "{net} is blocked: {reason}",
    RefusalCode.CANDIDATE_IS_CHAMPION: "{net} is the champion: it is not judged against itself",
    RefusalCode.NO_CHAMPION_TO_PLAY: "{job} meets no champion",
    RefusalCode.CHAMPION_REPLACED: "the champion it met is not champion any more",
    RefusalCode.UNEXPECTED_QUALIFICATION: "won {wins} of {games} games is not what this gauntlet was asked for: none",
    RefusalCode.INVALID_QUALIFICATION: (
        "won {wins} of {games} games is not what this gauntlet was asked for: {minimum} games at least"
    ),
    RefusalCode.CANDIDATE_TOO_WEAK: (
        "won {wins} of {games} games against the champion: a disaster, it plays no selfplay"
    ),
    RefusalCode.NEWER_NET_IN_USE: "a newer net is current already",
    RefusalCode.WRONG_CHAMPION: "the champion is {current}, not {given}",
    RefusalCode.ALREADY_CHAMPION: "{net} is the champion already",
    RefusalCode.GAUNTLET_NOT_PASSED: "{net} has not passed a gauntlet against {champion}",
    RefusalCode.ROLLBACK_TO_CHAMPION: "a rollback leads to another net",
    RefusalCode.NEVER_CHAMPION: "{net} was never champion",
    RefusalCode.TOO_MANY_WINS: "nobody wins more than {limit} games of a block of {game}",
    RefusalCode.TOO_MANY_MEMBERS: "there are {limit} members already",
    RefusalCode.NOT_A_MEMBER: "{node} is no member",
    RefusalCode.STALE_SESSION: "{node} has begun session {current}; {given} is not newer",
    RefusalCode.WRONG_SESSION: "{node} is in session {current}, not {given}",
    RefusalCode.WRONG_KEY: (
        "the folder of {node} has another key: bring back its identity/node.key from a copy, or work in another "
        "folder under another name; {node} is the node with the key {key}"
    ),
    RefusalCode.NODE_DRAINING: "{node} is draining",
    RefusalCode.VOTER_CANNOT_LEAVE: "{node} is a voter; another one must take its place first",
    RefusalCode.NO_RAFT_ADDRESS: "{node} cannot be a voter: it listens to no other voter",
    RefusalCode.TOO_MANY_ROLES: "there are {limit} roles already",
    RefusalCode.EMPTY_LEASE: "a lease ends after it begins",
    RefusalCode.STALE_TERM: "{node} holds {role} in term {current}; {given} is over",
    RefusalCode.ROLE_TAKEN: "{node} holds {role} for another {seconds} s",
    RefusalCode.ROLE_NOT_HELD: "{node} does not hold {role}",
    RefusalCode.ALREADY_FOUNDED: "this is the cluster {cluster_id} already",
    RefusalCode.HALTED: "halted by {by}",
    RefusalCode.ALREADY_HALTED: "halted already by {by}",
    RefusalCode.NOT_HALTED: "nothing is halted",
}
FREE_TEXT = frozenset({"problem", "reason", "client", "job", "node", "role", "by"})  # other parameters are one word


def upgrade_result(result: CommandResult) -> CommandResult:
    """Replace a refusal's sentence by its code. An unknown sentence stays, so that nothing is lost."""
    if result.accepted or result.refusal is not None:
        return result
    for code in SENTENCES:
        if match := _sentence_pattern(code).fullmatch(result.reason):
            refusal = CommandRefusal.from_code(code, **match.groupdict())
            return result.model_copy(update={"reason": "", "refusal": refusal})
    return result


def downgrade_result(result: CommandResult) -> CommandResult:
    """Replace a refusal's code by its sentence. Newer codes have none."""
    if result.refusal is None:
        return result
    sentence = SENTENCES.get(result.refusal.code)
    reason = result.reason if sentence is None else truncate(sentence.format_map(result.refusal.params))
    return result.model_copy(update={"reason": reason, "refusal": None})


def upgrade_state(state: ClusterState) -> ClusterState:
    """Upgrade each client's latest result."""
    return _convert_refusals(state, upgrade_result)


def downgrade_state(state: ClusterState) -> ClusterState:
    """Downgrade each client's latest result."""
    return _convert_refusals(state, downgrade_result)


def _convert_refusals(state: ClusterState, convert: Callable[[CommandResult], CommandResult]) -> ClusterState:
    answered = {
        client: latest if latest.result.accepted else latest.model_copy(update={"result": convert(latest.result)})
        for client, latest in state.answered.items()
    }
    return state.model_copy(update={"answered": answered})


@cache
def _sentence_pattern(code: RefusalCode) -> re.Pattern[str]:
    """Compile a pattern that extracts the parameters from a sentence, such that they format to the same text."""
    pattern = ""
    seen = set[str]()
    for literal, name, _, _ in Formatter().parse(SENTENCES[code]):
        pattern += re.escape(literal)
        if name in seen:
            pattern += f"(?P={name})"
        elif name is not None:
            pattern += f"(?P<{name}>{'.*' if name in FREE_TEXT else '[^ ]+'})"
            seen.add(name)
    return re.compile(pattern, re.DOTALL)
