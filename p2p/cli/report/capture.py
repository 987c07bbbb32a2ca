"""Requests what the views of a node's dashboard show, and records the responses for a report.

The most important data is requested first, so that a large cluster leaves out old games and logs rather than a view.
"""

import json
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import TypeVar
from urllib.parse import quote

from pydantic import BaseModel

from managers.rental.cost_report import CostReport
from managers.report.diagnostics.advice_records import Advice
from managers.report.learning.live_curves import LiveCurves
from managers.report.learning.records import ModelRow
from managers.report.learning.training_curves import LearningCurves
from managers.report.status_records import JobStatusRow, NodeStatus
from p2p.api.schemas import responses
from p2p.cli.report.packer import escape_json_for_html
from p2p.cli.target_node import parse_response
from p2p.transport.client.errors import NodeUnreachable
from ringrift_core.errors import RingriftError
from ringrift_core.play import schemas as play

ROWS_MAX = 1000  # of a list, as the views request
EVENTS_MAX = 8000  # that are scanned; nodes keep some thousand
STEPS_MAX = 200  # events that are neither outcomes nor problems
NETS_MAX = 6  # of a board, with gate and ancestors
GAMES_MAX = 24
LIVE_MAX = 3
JOBS_MAX = 24  # with history and log
KINDS = ("training", "gauntlet")  # jobs that are recorded first
RECORDING_S = 60.0  # after which nothing more is requested: unresponsive nodes take long

ResponseT = TypeVar("ResponseT", bound=BaseModel)


class ResponseRecorder:
    """Records responses by route, without the leading slash, within `free_bytes` and RECORDING_S."""

    def __init__(
        self, fetch: Callable[[str], bytes], free_bytes: int, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        """`fetch` returns the JSON of a GET request, or raises RingriftError."""
        self.responses: dict[str, bytes] = {}
        self.left_out = 0
        self.fetch = fetch
        self._free_bytes = free_bytes
        self._monotonic = monotonic
        self._deadline = monotonic() + RECORDING_S

    def fetch_and_store(self, schema: type[ResponseT], route: str, query: str = "") -> ResponseT | None:
        """Request and keep a response. None if the node refuses, which is kept too, or if space or time has run out."""
        if self._monotonic() > self._deadline:
            self.left_out += 1
            return None
        try:
            content = self.fetch(f"/{route}{query}")
            found = parse_response(schema, content)
        except NodeUnreachable:
            raise
        except RingriftError as error:
            self.store_if_fits(route, json.dumps({"error": {"message": str(error)}}).encode())
            return None
        return found if self.store_if_fits(route, content) else None

    def store_if_fits(self, route: str, content: bytes) -> bool:
        """Store a response if there is space left."""
        size = len(escape_json_for_html(route, content))
        if size > self._free_bytes:
            self.left_out += 1
            return False
        self._free_bytes -= size
        self.responses[route] = content
        return True


def capture_dashboard_responses(recorder: ResponseRecorder, status: NodeStatus) -> None:
    """Record all that the views show besides the status."""
    games = [game.game for game in status.games]
    recorder.fetch_and_store(Advice, "advice")
    models = recorder.fetch_and_store(responses.ModelsResponse, "models")
    jobs = recorder.fetch_and_store(responses.JobsResponse, "jobs", f"?limit={ROWS_MAX}")
    recorder.fetch_and_store(responses.NodesResponse, "nodes", f"?limit={ROWS_MAX}")
    recorder.fetch_and_store(responses.ClusterUsageResponse, "usage")
    capture_event_responses(recorder)
    recorder.fetch_and_store(CostReport, "costs")
    for game in games:
        recorder.fetch_and_store(LiveCurves, f"curves?game={game}")
    decisive = [] if models is None else list(capture_net_responses(recorder, models.models, games))
    for game in games:
        recorder.fetch_and_store(LearningCurves, f"curves/{game}")
    capture_game_responses(recorder, decisive, games)
    if jobs is not None:
        capture_job_responses(recorder, jobs.jobs)


def capture_event_responses(recorder: ResponseRecorder) -> None:
    """The latest events, as one response; routine steps are frequent, so only a few are kept."""
    path = f"/events?limit={ROWS_MAX}"
    with suppress(RingriftError):  # without them the other views are still worth it
        page = parse_response(responses.EventsResponse, recorder.fetch(path))
        events = list(page.events)
        while len(page.events) == ROWS_MAX and len(events) < EVENTS_MAX:
            page = parse_response(responses.EventsResponse, recorder.fetch(f"{path}&since={quote(page.next, safe='')}"))
            events += page.events
        steps = [event for event in events if event.weight == "step"][-STEPS_MAX:]
        others = [event for event in events if event.weight != "step"][-(ROWS_MAX - STEPS_MAX) :]
        latest = tuple(sorted([*steps, *others], key=lambda event: event.seq))
        recorder.store_if_fits("events", page.model_copy(update={"events": latest}).model_dump_json().encode())


def capture_net_responses(
    recorder: ResponseRecorder, models: Sequence[ModelRow], games: Iterable[str]
) -> Iterator[str]:
    """Why the latest nets of each board are champions or not; yields the games that decided."""
    digests = {net.sha256 for net in models}
    for game in games:
        nets = sorted((net for net in models if net.game == game), key=lambda net: net.role != "champion")
        for net in nets[:NETS_MAX]:
            recorder.fetch_and_store(responses.LineageResponse, f"models/{net.sha256}/lineage")
            gate = recorder.fetch_and_store(responses.GauntletReportResponse, f"models/{net.sha256}/gate")
            for old in () if gate is None else {row.sha256 for row in gate.rows} & digests:
                found = recorder.fetch_and_store(play.DecisivePositionsResponse, f"models/{net.sha256}/against/{old}")
                yield from () if found is None else (position.id for position in found.positions)


def capture_game_responses(recorder: ResponseRecorder, decisive: Iterable[str], games: Sequence[str]) -> None:
    """What is played now, the games that decided, and the latest ones of each board; those with search data first."""
    with suppress(RingriftError):
        live = parse_response(play.LiveGamesResponse, recorder.fetch("/games/live")).games[:LIVE_MAX]
        shown = [it for it in live if recorder.fetch_and_store(play.GameRecording, f"games/live/{it.id}") is not None]
        recorder.store_if_fits("games/live", play.LiveGamesResponse(games=tuple(shown)).model_dump_json().encode())
    chosen = list(decisive)
    for game in games:
        with suppress(RingriftError):
            found = parse_response(play.GamesResponse, recorder.fetch(f"/games?game={game}&limit=100")).games
            rows = sorted(found, key=lambda row: not row.searched)  # stable: the newest first
            chosen += [row.id for row in rows[: max(1, GAMES_MAX // len(games))]]
    for game_id in list(dict.fromkeys(chosen))[:GAMES_MAX]:
        recorder.fetch_and_store(play.GameRecording, f"games/{game_id}")


def capture_job_responses(recorder: ResponseRecorder, jobs: Iterable[JobStatusRow]) -> None:
    """History, log and curve of some jobs, training runs and gauntlets first."""
    for job in sorted(jobs, key=lambda job: job.kind not in KINDS)[:JOBS_MAX]:
        recorder.fetch_and_store(responses.JobResponse, f"jobs/{job.id}")
        recorder.fetch_and_store(responses.JobLogResponse, f"jobs/{job.id}/log")
        if job.kind == "training":
            recorder.fetch_and_store(responses.LossCurveResponse, f"jobs/{job.id}/curve")
