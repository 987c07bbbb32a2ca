"""Serves GET requests from the folder of a node that is not running."""

from dataclasses import dataclass
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from pydantic import BaseModel

from managers.deciders.learning.feedback_loop_controller import gauntlet_options
from managers.experiments.arms import TESTABLE
from managers.experiments.report_builder import build_report
from managers.experiments.schemas import ExperimentList
from managers.machine.node_folder import NodeFolder
from managers.rental.cost_report import build_stored_cost_report
from managers.report.diagnostics.advice import build_advice
from managers.report.job_details import JobFilter, list_job_rows
from managers.report.learning.champion_eta import EtaEstimator
from managers.report.learning.gate_reports import gate_report_from_state
from managers.report.learning.lineage import trace_lineage
from managers.report.learning.listings import MODELS_MAX, NetIndex
from managers.report.learning.live_curves import build_live_curves
from managers.report.learning.training_curves import build_learning_curves
from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from p2p.api.schemas.responses import JobsResponse, LineageResponse, ModelsResponse
from p2p.cli.shared_options import compile_kernels
from p2p.cli.stored_node import load_stored_settings, read_stored_node
from p2p.transport.server.json_io import LIMIT_DEFAULT
from ringrift_core.errors import RingriftError
from ringrift_core.play.game_archive import GameArchive, GameFolders
from ringrift_core.play.game_filter import GamesQuery
from ringrift_core.registry import ModelRegistry
from ringrift_core.system.wall_clock import wall_clock


@dataclass(frozen=True, slots=True)
class StoppedNodeResponder:
    """Answers GET requests from the contents of a stopped node's folder."""

    stored: SummaryInputs
    nets: NetIndex
    registry: ModelRegistry
    games: GameArchive

    def handle_get(self, path: str) -> bytes:
        """Return the JSON that the node would respond with. Raises RingriftError if the folder does not hold it."""
        return self._build_response(path).model_dump_json(by_alias=True).encode()

    def _build_response(self, path: str) -> BaseModel:
        parts = urlsplit(path)
        query = {name: values[0] for name, values in parse_qs(parts.query).items()}
        match parts.path:
            case "/status":
                return self.stored.status
            case "/advice":
                return build_advice(self.stored.status)
            case "/summary":
                return build_summary(self.stored, query["period"])
            case "/costs" if self.stored.ledger is not None:
                return build_stored_cost_report(self.stored.ledger, self.stored.status.at)
        if parts.path.startswith("/experiments"):
            return self._build_experiment_response(parts.path.removeprefix("/experiments").strip("/"))
        return self._build_learning_response(parts.path, query)

    def _build_experiment_response(self, number: str) -> BaseModel:
        state = self.stored.state
        reports = [build_report(state, experiment, self.stored.settings) for experiment in state.experiments.values()]
        if not number:
            return ExperimentList(experiments=tuple(reversed(reports)), testable=TESTABLE)
        for report in reports:
            if str(report.id) == number:
                return report
        raise RingriftError(f"unknown experiment {number}; `ringrift experiment list` shows all")

    def _build_learning_response(self, path: str, query: dict[str, str]) -> BaseModel:
        game_by_digest = {net.sha256: net.game for net in self.nets.nets}
        match path.strip("/").split("/"):
            case ["curves"]:
                game = query.get("game") or self.stored.status.games[0].game
                return build_live_curves(self.stored.state, game, (), gauntlet_options(self.stored.settings))
            case ["curves", game]:
                return build_learning_curves(self.stored.state, game, self.stored.spending)
            case ["models"]:
                nets = self.nets.search(query.get("game"), query.get("search"))
                limit = int(query.get("limit", MODELS_MAX))
                return ModelsResponse(models=self.nets.build_listing(nets, limit), total=len(nets))
            case ["models", sha256, "lineage"]:
                return LineageResponse(
                    nets=trace_lineage(self.stored.state, self.registry, game_by_digest[sha256], sha256)
                )
            case ["models", sha256, "gate"]:
                gate = gate_report_from_state(self.stored.state, game_by_digest[sha256], sha256)
                if gate is not None:
                    return gate
            case ["jobs"]:
                eta = EtaEstimator(self.stored.state, self.stored.status.at)
                jobs, total = list_job_rows(eta, {}, JobFilter(), int(query.get("limit", LIMIT_DEFAULT)))
                return JobsResponse(jobs=jobs, total=total)
            case ["games"]:
                return self.games.list_games(GamesQuery(game=query["game"], limit=int(query["limit"])))
            case ["games", game]:
                return self.games.get_recording(game)
        raise RingriftError("no node is running, and this information is not stored in its folder")


def load_offline_node(data_dir: Path) -> StoppedNodeResponder:
    """Read the folder of a stopped node, or a backup. Raises RingriftError if no node has ever run there."""
    folder = NodeFolder(data_dir.absolute())
    stored = read_stored_node(load_stored_settings(data_dir))
    compile_kernels()
    folders = GameFolders(stored.status.node_id, folder.games, folder.results(""), folder.shards(""), folder.fetched)
    registry = ModelRegistry(folder.models)
    games = dict.fromkeys([*(game.game for game in stored.status.games), *stored.state.learners])
    return StoppedNodeResponder(
        stored, NetIndex(stored.state, registry, games), registry, GameArchive(folders, wall_clock)
    )
