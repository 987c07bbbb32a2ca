"""Handler of `POST /cluster/heartbeat`: the leader takes a node's report and sends its summary."""

from collections.abc import Callable
from dataclasses import dataclass

from aiohttp import web

from managers.cluster.leader_summary import LeaderSummary
from managers.cluster.membership import is_session
from managers.cluster.sightings import NodeReport
from managers.state.bounds import OUT_OF_BOUNDS, excess_of
from managers.state.cluster_state import ClusterState
from managers.state.members import Member
from p2p.api.guard import SENDER
from p2p.membership.heartbeat import GAUGES, HeartbeatAnswer
from p2p.membership.twin import TWIN
from p2p.net.errors import RequestError, body_of
from p2p.net.json_answer import Handlers, serialized_answer


@dataclass(frozen=True, slots=True)
class LeaderContext:
    """What this handler needs of the leader."""

    state: Callable[[], ClusterState]
    leads: Callable[[], bool]  # whether this node is the leader now
    is_twin: Callable[[Member, int, float], bool]  # takes a member, the session of a heartbeat, monotonic seconds
    hear: Callable[[str, NodeReport, float], None]  # takes a member, its report, monotonic seconds
    summary: Callable[[ClusterState, float], LeaderSummary]  # the leader's summary of all nodes and jobs
    wall: Callable[[], float]
    monotonic: Callable[[], float]


def heartbeat_handlers(context: LeaderContext) -> Handlers:
    """The handler, by route."""

    async def heartbeat(request: web.Request) -> web.Response:
        report, node = await body_of(request, NodeReport), request[SENDER]
        if excess := excess_of(report):
            raise RequestError(f"the heartbeat of {node} is implausible: {excess}", code=OUT_OF_BOUNDS)
        if not context.leads():
            raise RequestError("this node is not the leader", 409, code="not_leader")
        state, at = context.state(), context.monotonic()
        member, known = state.members.get(node), is_session(state, node, report.session)
        if member is not None and context.is_twin(member, report.session, at):
            raise RequestError(f"another process is running as {node}, with a copy of its data folder", 409, code=TWIN)
        if known:
            context.hear(node, report, at)
        word, is_asked = context.summary(state, at), GAUGES in request.query
        answer = HeartbeatAnswer(epoch=state.epoch, wall=context.wall(), known=known, word=word, reads_gauges=is_asked)
        left_out = None if is_asked else {"word": {"jobs": {"__all__": {"gauge"}}}}
        return serialized_answer(answer.model_dump_json(exclude=left_out))

    return {"POST /cluster/heartbeat": heartbeat}
