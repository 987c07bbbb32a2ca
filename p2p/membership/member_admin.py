"""MemberAdmin: drains, pauses, resumes and removes members on request; runs on the leader.

`drain` and `remove` take time, because jobs end, files are copied and another node takes over a vote. Each call does
the next step that is possible and says what is left, so the caller repeats it until `done`. Nothing is remembered in
between, so a change of leader makes no difference.
"""

import asyncio
from contextlib import suppress
from difflib import get_close_matches
from functools import partial
from typing import TYPE_CHECKING, Annotated

from pydantic import Field

from managers.deciders.voter_policy import is_eligible_voter
from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandPayload, Drain, RemoveMember, SetVoters
from managers.state.records.base import Name, StateRecord, Text
from managers.state.records.members import Member
from managers.state.records.tokens import GUEST_NAME, GuestInvitation
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.transport.client.signed_calls import CallError, UnverifiedAddressError
from p2p.transport.server.error_responses import RequestError
from ringrift_core.units import MB

if TYPE_CHECKING:  # CLI commands import this file's records, and must start quickly
    from managers.local_node import LocalNode
    from p2p.file_services.file_exchange import PeerFileExchange
    from p2p.membership.voters.monitor import VoterMonitor

PAUSE_S_MAX = 365 * 86_400.0
PAUSE_ROUTE = "/cluster/pause"  # the leader's call to the node that is paused
CALL_S = 8.0  # a node responds once its machine is free, which takes up to 5 s
PROOF_RETRIES = 10
PROOF_RETRY_S = 0.5
RESPONSE_BYTES_MAX = 1 << 14
JOBS_MAX = 5  # most jobs that a response names


class PauseDurationRequest(StateRecord):
    """How long a machine belongs to its owner; null: until it is resumed."""

    for_s: Annotated[float, Field(gt=0, le=PAUSE_S_MAX)] | None = None


class SetPausedRequest(PauseDurationRequest):
    """The leader's order to a node: to pause, or to end its pause."""

    paused: bool


class RemoveMemberRequest(StateRecord):
    """Whether the games of a removed guest are no longer used."""

    with_results: bool = False


class MemberActionProgress(StateRecord):
    """The progress of an order to a member; unless it is `done`, repeating the request continues it."""

    node: Name
    done: bool
    text: Text  # the node's current state, for people
    waits: tuple[Text, ...] = ()  # what is left until it is done


class MemberAdmin:
    """Carries out admin requests about members. An impossible request raises RequestError, with advice."""

    def __init__(
        self, local: "LocalNode", voters: "VoterMonitor", exchange: "PeerFileExchange", calls: SignedRequestSender
    ) -> None:
        self._local = local
        self._voters = voters
        self._exchange = exchange
        self._calls = calls

    async def drain(self, node: str) -> MemberActionProgress:
        """Give a node no new jobs, let its jobs finish, and have other nodes copy what only it has."""
        member = self._require_member(node)
        self._check_quorum_survives(node)
        if not member.draining:
            await self._write_command(Drain(node=node))

        waits = [*self._describe_pending_jobs(node), *self._describe_vote_handover(node)]
        waits = waits or await self._describe_uncopied_files(node)
        if waits:
            return MemberActionProgress(node=node, done=False, text=f"{node} is draining", waits=tuple(waits))
        text = f"{node} is drained: its machine can be switched off{self._describe_must_stay_online(node)}"
        return MemberActionProgress(node=node, done=True, text=text)

    async def pause(self, node: str, for_s: float | None) -> MemberActionProgress:
        """Have another node give back its jobs, so that its machine is free for its owner."""
        self._require_member(node)
        return await self._send_pause_request(node, SetPausedRequest(paused=True, for_s=for_s))

    async def resume(self, node: str) -> MemberActionProgress:
        """Give a node jobs again: ends a drain and a pause."""
        member = self._require_member(node)
        if member.draining:
            await self._write_command(Drain(node=node, draining=False))
        if (reason := self._local.silent_nodes.get(node)) is not None:
            text = f"{node} is {reason}; it will get jobs again when it is back, unless it is paused"
            return MemberActionProgress(node=node, done=True, text=text)
        return await self._send_pause_request(node, SetPausedRequest(paused=False))

    async def remove(self, node: str, *, with_results: bool = False) -> MemberActionProgress:
        """Forget a node, with its key.

        A voter first gives its place to another node, if there is one. `with_results` also withdraws the games of a
        guest, which may have left before.
        """
        if with_results and node not in self._local.state.view_tokens:
            return await self._remove_guest_and_games(node)

        state = self._local.state
        is_draining = node not in state.view_tokens and self._require_member(node).draining
        self._check_quorum_survives(node)
        if node in {*state.voters, *self._voters.current_voters}:
            if not is_draining:
                await self._write_command(Drain(node=node))  # VoterPolicy gives its place to another node then
            elif node in state.voters and not self._replacement_voters(state):
                await self._write_command(SetVoters(voters=self._other_voters(node)))
            waits = (f"{node} is handing over its vote",)
            return MemberActionProgress(node=node, done=False, text=f"{node} is being removed", waits=waits)

        await self._write_command(RemoveMember(node=node, is_final=True))
        return MemberActionProgress(node=node, done=True, text=f"{node} was removed; its name can be used again")

    async def _remove_guest_and_games(self, node: str) -> MemberActionProgress:
        state = self._local.state
        learners = state.learners.values()
        has_games = any(node in learner.data for learner in learners)
        has_ratings = any(rating.node == node for learner in learners for rating in learner.ladder_ratings.values())
        if not (has_games or has_ratings):
            self._require_member(node)
        # The state forgets the origin of a member that has left without games.
        is_forgotten_guest = state.is_guest(node) and not has_games and GUEST_NAME.fullmatch(node) is not None
        if not (state.is_known_guest(node) or is_forgotten_guest):
            raise RequestError(f"{node} is not a guest: only the games of guests can be deleted", 409, code="no_guest")

        if state.find_node(node) is not None:
            await self._write_command(RemoveMember(node=node))
        reason = "it was removed manually, with its results"
        await self._exchange.withdrawn.withdraw(node, reason)
        text = f"{node} was removed; all nodes will delete its games within a few minutes"
        return MemberActionProgress(node=node, done=True, text=text)

    # ---- checks and messages ----

    def _require_member(self, node: str) -> Member | GuestInvitation:
        state = self._local.state
        if (record := state.find_node(node)) is not None:
            return record
        names = {*state.members, *state.invitations, *state.view_tokens} - {node}
        close_names = get_close_matches(node, names, n=1, cutoff=0.5)
        advice = f"; did you mean {close_names[0]}?" if close_names else ""
        raise RequestError(f"unknown node {node}{advice}", 404)

    def _check_quorum_survives(self, node: str) -> None:
        """Raise RequestError if the cluster could not continue without `node`."""
        others = self._other_voters(node)
        if len(others) == len(self._local.state.acting_voters):
            return

        down = self._local.down_nodes
        online = [voter for voter in others if voter not in down]
        if not others:
            raise RequestError(
                f"{node} is the last voter, and the cluster's state would be lost without it; start more nodes "
                "first: with three or more, others can take its place",
                409,
                code="last_voter",
            )
        if 2 * len(online) <= len(others) and not self._replacement_voters(self._local.state):
            missing = ", ".join(voter for voter in others if voter in down)
            raise RequestError(
                f"removing {node} would leave the cluster without a majority, because {missing} is not "
                "responding: restart or remove the unresponsive node first",
                409,
                code="no_majority",
            )

    def _other_voters(self, node: str) -> tuple[str, ...]:
        return tuple(voter for voter in self._local.state.acting_voters if voter != node)

    def _replacement_voters(self, state: ClusterState) -> list[str]:
        """Return the responsive non-voters that VoterPolicy can make voters."""
        down = self._local.down_nodes
        return [
            member.node for member in state.members.values()
            if is_eligible_voter(member) and member.node not in state.voters and member.node not in down
        ]  # fmt: skip

    def _describe_pending_jobs(self, node: str) -> list[str]:
        jobs = [job.id for job in self._local.state.jobs.on(node)]
        more = f" and {len(jobs) - JOBS_MAX} more" if len(jobs) > JOBS_MAX else ""
        return [f"{', '.join(jobs[:JOBS_MAX])}{more} must finish"] if jobs else []

    def _describe_vote_handover(self, node: str) -> list[str]:
        """Describe the pending handover of a node's vote.

        The list is empty if the node does not vote, or keeps its vote because no other node can take it over.
        """
        state = self._local.state
        if node in state.voters:
            return [f"{successor} is taking over its vote" for successor in self._replacement_voters(state)[:1]]
        return [f"{node} is handing over its vote"] if node in self._voters.current_voters else []

    def _describe_must_stay_online(self, node: str) -> str:
        """Return a clause that names the voters that must stay online while `node` is off, if there are any."""
        voters = self._local.state.voters
        down = self._local.down_nodes
        online = [voter for voter in self._other_voters(node) if voter not in down]
        is_needed = node in voters and len(online) == len(voters) // 2 + 1
        return f"; it keeps its vote, so {' and '.join(online)} must stay online in the meantime" if is_needed else ""

    async def _describe_uncopied_files(self, node: str) -> list[str]:
        if (reason := self._local.silent_nodes.get(node)) is not None:
            return [f"{node} is {reason}: cannot copy the files that exist only on that node"]
        files = await self._exchange.handover.list_unreplicated(node)
        if files is None:
            return [f"cannot fetch the file list from {node} yet"]
        size_mb = sum(file.size_bytes for file in files) / MB
        text = f"other nodes are copying {len(files)} files that exist nowhere else ({size_mb:.1f} MB)"
        return [text] if files else []

    async def _send_pause_request(self, node: str, request: SetPausedRequest) -> MemberActionProgress:
        local_command = f"ringrift nodes {'pause' if request.paused else 'resume'} {node}"
        try:
            content = await self._post_once_proven(node, request.model_dump_json().encode())
        except CallError as error:
            raise RequestError(f"{error}; run this on that machine: {local_command}", 503) from None
        return MemberActionProgress.model_validate_json(content)

    async def _post_once_proven(self, node: str, body: bytes) -> bytes:
        """A node joins before it listens, so the first proof of its address can fail and delay the next one."""
        post = partial(self._calls.request, node, "POST", PAUSE_ROUTE, timeout_s=CALL_S, bytes_max=RESPONSE_BYTES_MAX)
        for _ in range(PROOF_RETRIES):
            with suppress(UnverifiedAddressError):
                return await post(body)
            await asyncio.sleep(PROOF_RETRY_S)
        return await post(body)

    async def _write_command(self, payload: CommandPayload) -> None:
        result = await self._local.write(payload)
        if not result.accepted:
            raise RequestError(f"{payload.kind} was refused: {result.reason}", 409)
