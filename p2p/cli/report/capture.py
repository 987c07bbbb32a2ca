"""Requests what the views of a node's dashboard show, and records the responses for a report.

The most important data is requested first, so that a large cluster leaves out old games and logs rather than a view.
"""

import json
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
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

ROWS_MAX = 1000  # rows per list, as the dashboard's views request them
EVENTS_MAX = 12_000  # most events that are scanned; a node keeps fewer
STEPS_MAX = 200  # most routine events that are recorded, as opposed to outcomes and problems
NETS_MAX = 6  # nets per game whose gauntlet and ancestors are recorded
GAMES_MAX = 24
LIVE_MAX = 3
JOBS_MAX = 24  # jobs whose history and log are recorded
KINDS = ("training", "gauntlet")  # jobs that are recorded first
RECORDING_S = 60.0  # nothing more is requested after this time, because unresponsive nodes take long


class ResponseRecorder:
    """Records responses by route, without the leading slash, within `free_bytes` and RECORDING_S."""

    def __init__(
        self, fetch: Callable[[str], bytes], free_bytes: int, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        """Start a recording. `fetch` returns the JSON of a GET request, or raises RingriftError."""
        self.responses: dict[str, bytes] = {}
        self.left_out = 0
        self.fetch = fetch
        self._free_bytes = free_bytes
        self._monotonic = monotonic
        self._deadline = monotonic() + RECORDING_S

    def fetch_and_store[ResponseT: BaseModel](
        self, schema: type[ResponseT], route: str, query: str = ""
    ) -> ResponseT | None:
        """Request a route, store the response and return it.

        Returns None if space or time has run out, or if the node refuses. A refusal is stored too.
        """
        if self._monotonic() > self._deadline:
            self.left_out += 1
            return None
        try:
            content = self.fetch(f"/{route}{query}")
            response = parse_response(schema, content)
        except NodeUnreachable:
            raise
        except RingriftError as error:
            self.store_if_fits(route, json.dumps({"error": {"message": str(error)}}).encode())
            return None
        return response if self.store_if_fits(route, content) else None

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
    models = recorder.fetch_and_store(responses.ModelsResponse, "models", f"?limit={ROWS_MAX}")
    jobs = recorder.fetch_and_store(responses.JobsResponse, "jobs", f"?limit={ROWS_MAX}")
    recorder.fetch_and_store(responses.NodesResponse, "nodes", f"?limit={ROWS_MAX}")
    recorder.fetch_and_store(responses.ClusterUsageResponse, "usage")
    capture_event_responses(recorder)
    recorder.fetch_and_store(CostReport, "costs")
    for game in games:
        recorder.fetch_and_store(LiveCurves, f"curves?game={game}")

    decisive_games = [] if models is None else list(capture_net_responses(recorder, models.models, games))
    for game in games:
        recorder.fetch_and_store(LearningCurves, f"curves/{game}")
    capture_game_responses(recorder, decisive_games, games)
    if jobs is not None:
        capture_job_responses(recorder, jobs.jobs)


def capture_event_responses(recorder: ResponseRecorder) -> None:
    """Record the latest events as one response. Routine steps are frequent, so only a few are kept."""
    path = f"/events?limit={ROWS_MAX}"
    with suppress(RingriftError):  # the report is still useful without events
        page = parse_response(responses.EventsResponse, recorder.fetch(path))
        events = list(page.events)
        while len(page.events) == ROWS_MAX and len(events) < EVENTS_MAX:
            page = parse_response(responses.EventsResponse, recorder.fetch(f"{path}&since={quote(page.next, safe='')}"))
            events += page.events

        steps = [event for event in events if event.weight == "step"][-STEPS_MAX:]
        other_events = [event for event in events if event.weight != "step"][-(ROWS_MAX - STEPS_MAX) :]
        kept_events = tuple(sorted([*steps, *other_events], key=lambda event: event.seq))
        recorder.store_if_fits("events", page.model_copy(update={"events": kept_events}).model_dump_json().encode())


def capture_net_responses(
    recorder: ResponseRecorder, models: Sequence[ModelRow], games: Iterable[str]
) -> Iterator[str]:
    """Record the gauntlets and ancestors of each game's latest nets, and yield the ids of decisive games."""
    digests = {net.sha256 for net in models}
    for game in games:
        nets = sorted((net for net in models if net.game == game), key=lambda net: net.role != "champion")
        for net in nets[:NETS_MAX]:
            recorder.fetch_and_store(responses.LineageResponse, f"models/{net.sha256}/lineage")
            gate = recorder.fetch_and_store(responses.GauntletReportResponse, f"models/{net.sha256}/gate")
            if gate is None:
                continue
            for opponent in {row.sha256 for row in gate.rows} & digests:
                route = f"models/{net.sha256}/against/{opponent}"
                response = recorder.fetch_and_store(play.DecisivePositionsResponse, route)
                if response is not None:
                    yield from (position.id for position in response.positions)


def capture_game_responses(recorder: ResponseRecorder, decisive: Iterable[str], games: Sequence[str]) -> None:
    """Record live games, decisive games, and the latest games of each board, preferring those with search data."""
    with suppress(RingriftError):
        live_games = parse_response(play.LiveGamesResponse, recorder.fetch("/games/live")).games[:LIVE_MAX]
        recorded_games = []
        for live_game in live_games:
            recording = recorder.fetch_and_store(play.GameRecording, f"games/live/{live_game.id}")
            if recording is not None:
                recorded_games.append(live_game)
        recorder.store_if_fits(
            "games/live", play.LiveGamesResponse(games=tuple(recorded_games)).model_dump_json().encode()
        )

    game_ids = list(decisive)
    for game in games:
        with suppress(RingriftError):
            latest_games = parse_response(play.GamesResponse, recorder.fetch(f"/games?game={game}&limit=100")).games
            rows = sorted(latest_games, key=lambda row: not row.searched)  # stable: the newest first
            game_ids += [row.id for row in rows[: max(1, GAMES_MAX // len(games))]]
    for game_id in list(dict.fromkeys(game_ids))[:GAMES_MAX]:
        recorder.fetch_and_store(play.GameRecording, f"games/{game_id}")


def capture_job_responses(recorder: ResponseRecorder, jobs: Iterable[JobStatusRow]) -> None:
    """Record the history, log and loss curve of some jobs, preferring training runs and gauntlets."""
    for job in sorted(jobs, key=lambda job: job.kind not in KINDS)[:JOBS_MAX]:
        recorder.fetch_and_store(responses.JobResponse, f"jobs/{job.id}")
        recorder.fetch_and_store(responses.JobLogResponse, f"jobs/{job.id}/log")
        if job.kind == "training":
            recorder.fetch_and_store(responses.LossCurveResponse, f"jobs/{job.id}/curve")
