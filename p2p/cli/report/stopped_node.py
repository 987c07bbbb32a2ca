"""Serves GET requests for a report from the folder of a node that is not running."""

from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import typer
from pydantic import BaseModel

from managers.deciders.learning.feedback_loop_controller import gauntlet_options
from managers.machine.node_folder import NodeFolder
from managers.rental.cost_report import build_stored_cost_report
from managers.rental.ledger import Ledger
from managers.rental.ledger_storage import read_ledger
from managers.rental.spending_history import SpendingHistory, read_spending
from managers.report.diagnostics.advice import build_advice
from managers.report.job_details import JobFilter, list_job_rows
from managers.report.learning.champion_eta import EtaEstimator
from managers.report.learning.gate_reports import gate_report_from_state
from managers.report.learning.lineage import trace_lineage
from managers.report.learning.listings import NetIndex
from managers.report.learning.live_curves import build_live_curves
from managers.report.learning.records import ModelRow
from managers.report.learning.training_curves import build_learning_curves
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.status_records import NodeStatus
from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from managers.runtime.live_settings import resolve_settings
from managers.state.cluster_state import ClusterState
from p2p.api.schemas.responses import JobsResponse, LineageResponse, ModelsResponse
from p2p.cli.commands.loop import load_cli_settings, read_stored_status, require_data_dir, run_coroutine
from p2p.cli.report.capture import ROWS_MAX
from p2p.cli.shared_options import compile_kernels, now_s
from p2p.membership.repair.quorum_recovery import lock_and_plan_recovery
from p2p.membership.repair.stopped_node import read_node_facts
from p2p.node.data_folder import (
    ConsensusMode,
    apply_stored_node_id,
    detect_consensus_mode,
    open_stopped_node_state,
)
from p2p.transport.client.unix_socket import FIRST_NODE
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.play.game_archive import GameArchive, GameFolders
from ringrift_core.play.game_filter import GamesQuery
from ringrift_core.registry import ModelRegistry


@dataclass(frozen=True, slots=True)
class StoppedNodeResponder:
    """Answers GET requests from the contents of a stopped node's folder."""

    state: ClusterState
    status: NodeStatus
    models: tuple[ModelRow, ...]
    registry: ModelRegistry
    games: GameArchive
    settings: Settings
    spending: SpendingHistory = field(default_factory=SpendingHistory)
    ledger: Ledger | None = None

    def handle_get(self, path: str) -> bytes:
        """Return the JSON that the node would respond with. Raises RingriftError if the folder does not hold it."""
        return self._build_response(path).model_dump_json(by_alias=True).encode()

    def _build_response(self, path: str) -> BaseModel:
        parts = urlsplit(path)
        query = {name: values[0] for name, values in parse_qs(parts.query).items()}
        match parts.path:
            case "/status":
                return self.status
            case "/advice":
                return build_advice(self.status)
            case "/summary":
                inputs = SummaryInputs(self.state, self.settings, self.status, self.ledger, self.spending)
                return build_summary(inputs, query["period"])
            case "/costs" if self.ledger is not None:
                return build_stored_cost_report(self.ledger, self.status.at)
        return self._build_learning_response(parts.path, query)

    def _build_learning_response(self, path: str, query: dict[str, str]) -> BaseModel:
        game_by_digest = {net.sha256: net.game for net in self.models}
        match path.strip("/").split("/"):
            case ["curves", *game_in_path]:
                return (
                    build_learning_curves(self.state, game_in_path[0], self.spending)
                    if game_in_path
                    else build_live_curves(self.state, query["game"], (), gauntlet_options(self.settings))
                )
            case ["models"]:
                return ModelsResponse(models=self.models)
            case ["models", sha256, "lineage"]:
                return LineageResponse(nets=trace_lineage(self.state, self.registry, game_by_digest[sha256], sha256))
            case ["models", sha256, "gate"]:
                gate = gate_report_from_state(self.state, game_by_digest[sha256], sha256)
                if gate is not None:
                    return gate
            case ["jobs"]:
                eta = EtaEstimator(self.state, self.status.at)
                jobs, total = list_job_rows(eta, {}, JobFilter(), int(query["limit"]))
                return JobsResponse(jobs=jobs, total=total)
            case ["games"]:
                return self.games.list_games(GamesQuery(game=query["game"], limit=int(query["limit"])))
            case ["games", game]:
                return self.games.get_recording(game)
        raise RingriftError("no node is running, and this information is not stored in its folder")


def load_offline_node(data_dir: Path) -> StoppedNodeResponder:
    """Read the folder of a node, or of the first node of a local cluster.

    Raises RingriftError if no node has ever run there.
    """
    if (data_dir / FIRST_NODE).is_dir() and not NodeFolder(data_dir).log.exists():
        data_dir /= FIRST_NODE
    folder = NodeFolder(data_dir.absolute())
    settings = load_cli_settings(None, None, [], {"node.data_dir": str(data_dir)}, None).settings
    require_data_dir(settings)
    if not folder.node_state.exists() or detect_consensus_mode(folder, read_node_facts(folder)) is ConsensusMode.ALONE:
        state, status = run_coroutine(_load_standalone_state(settings))
    else:
        state, status = _load_member_state(settings, folder)

    compile_kernels()
    folders = GameFolders(status.node_id, folder.games, folder.results(""), folder.shards(""), folder.fetched)
    registry = ModelRegistry(folder.models)
    index = NetIndex(state, registry, (game.game for game in status.games))
    models = index.build_listing(index.nets, ROWS_MAX)
    archive = GameArchive(folders, now_s)
    settings = resolve_settings(settings, state)
    ledger = None
    try:
        ledger = read_ledger(folder.rental)
    except StorageError as error:
        typer.echo(f"warning: the report lacks the latest costs, because {error}", err=True)
    return StoppedNodeResponder(state, status, models, registry, archive, settings, read_spending(folder), ledger)


async def _load_standalone_state(settings: Settings) -> tuple[ClusterState, NodeStatus]:
    async with open_stopped_node_state(settings) as consensus:
        state = consensus.state
    return state, await read_stored_status(settings)


def _load_member_state(settings: Settings, folder: NodeFolder) -> tuple[ClusterState, NodeStatus]:
    """Read the last state and status of a member of a larger cluster, without writing to its log."""
    with lock_and_plan_recovery(folder.root) as recovery:
        state = recovery.state
        settings = resolve_settings(apply_stored_node_id(settings, recovery.node), recovery.state)
    games = tuple(sorted(state.learners)) or settings.games
    inputs = StatusInputs(state=state, settings=settings, now=max(now_s(), state.now), games=games)
    return state, build_node_status(inputs)
