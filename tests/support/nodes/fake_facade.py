"""A node without processes behind real handlers: a state made by commands, a journal, recorded admin requests."""

import asyncio
import json
import secrets
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from types import SimpleNamespace

from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from managers.cluster.heartbeat_table import EMPTY_SNAPSHOT, NodesSnapshot
from managers.deciders.scheduling.free_capacity import ReportedCapacity
from managers.events.event_journal import EventJournal
from managers.events.event_router import EventRouter
from managers.files.file_ref import FileKind, FileRef
from managers.jobs.log_tails import LogTailStore
from managers.machine.node_folder import NodeFolder
from managers.report.node_status import JobActivity, StatusInputs, build_node_status
from managers.report.status_records import NodeStatus, encode_status
from managers.runtime.condition import Condition
from managers.runtime.health import Health
from managers.runtime.service import ServiceState, ServiceStatus
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandPayload, HaltAll, ResumeAll
from managers.state.refusals import CommandRefusal, RefusalCode
from p2p.api.admin.daemons import daemon_handlers
from p2p.api.admin.run_control import halt_handlers
from p2p.api.port_security import ListenerSecurity
from p2p.api.public.config import config_handlers
from p2p.api.public.events import event_handlers
from p2p.api.public.jobs import job_handlers
from p2p.api.public.learning_curves import curves_handlers
from p2p.api.public.login_sessions import login_session_handlers
from p2p.api.public.logs import LogsApi
from p2p.api.public.nets import model_handlers
from p2p.api.public.nodes import NodeRowCache, node_list_handlers
from p2p.api.public.ratings import rating_handlers
from p2p.api.public.status import advice_handlers, status_handlers
from p2p.api.public.summary import summary_handlers
from p2p.api.query_forwarder import PeerQueryForwarder
from p2p.api.request_metrics import RequestMetrics
from p2p.api.server import ServerDependencies, build_node_app, openapi_handlers
from p2p.api.sse_streams import EventStreams
from p2p.auth.token_credentials import Credentials
from p2p.transport.client.signed_calls import CallRefusedError, UnreachableError
from p2p.transport.server.json_io import Handlers
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RulesError
from ringrift_core.registry import ModelRegistry
from tests.support.builders.cluster_state import GAME, NODE, StateBuilder, single_node

Client = TestClient[web.Request, web.Application]
SETTINGS = Settings(node=NodeSettings(node_id=NODE), games=(GAME,))


class FakeFacade:
    """A NodeFacade, with its LocalNode and its StatusCache, that remembers its orders."""

    def __init__(
        self, loop: StateBuilder | None = None, models: Path = Path("/nonexistent"), folder: Path = Path("/nonexistent")
    ) -> None:
        self.local = self.board = self.rollback = self
        self.loop = loop or single_node()
        self.settings = SETTINGS
        self.setting_sources: Mapping[str, str] = {"games": "command line"}
        self.registry = ModelRegistry(models)
        self.journal = EventJournal()
        self.job_activity: Mapping[str, JobActivity] = {}
        self.silent_nodes: Mapping[str, str] = {}
        self.unfit_nodes: Mapping[str, str] = {}
        self.membership = SimpleNamespace(reliability=SimpleNamespace(quarantined={}))
        self.machines: Mapping[str, ReportedCapacity] = {}
        self.seen = EMPTY_SNAPSHOT
        self.uptime_s = 12.5
        self.wait_conditions: tuple[Condition, ...] = ()
        self.folder = NodeFolder(folder)
        self.running: set[str] = set()
        self.jobs = SimpleNamespace(running=self.running)
        self.asked: list[tuple[str, str]] = []  # other nodes, and the paths that they were asked for
        self.peer_responses: dict[tuple[str, str], object] = {}  # what other nodes answer, by node and path
        self.files: dict[str, tuple[str, ...]] = {}  # nodes that hold a file, by its digest or stem
        self.status: NodeStatus = build_node_status(
            StatusInputs(self.loop.state, SETTINGS, self.loop.now, (GAME,), session=1, running=True)
        )
        self.content = encode_status(self.status)
        self.health_report = Health(status="ok")
        self.actions: list[str] = []
        self.states = {"JOB_REAPER": ServiceState.RUNNING}

    @property
    def state(self) -> ClusterState:
        return self.loop.state

    @property
    def down_nodes(self) -> Mapping[str, str]:
        return self.silent_nodes

    @property
    def voters(self) -> tuple[str, ...]:
        return self.loop.state.voters

    async def refresh_if_stale(self) -> None:
        """The status is as the test has set it."""

    def curve_samples(self, _game: str) -> tuple[()]:
        return ()

    def baseline_elo(self, _game: str) -> None:
        return None

    def known_nodes(self) -> NodesSnapshot:
        return self.seen

    async def request(
        self, node: str, method: str, path: str, body: bytes = b"", *, timeout_s: float, bytes_max: int
    ) -> bytes:
        """Another node: it answers what was recorded, and refuses anything else."""
        assert (method, body) == ("GET", b"")
        self.asked.append((node, path))
        if (found := self.peer_responses.get((node, path))) is None:
            raise UnreachableError(node, "it is down")
        if isinstance(found, CallRefusedError):
            raise found
        return found if isinstance(found, bytes) else json.dumps(found).encode()

    def holders(self, sha256: str) -> tuple[str, ...]:
        return self.files.get(sha256, ())

    def find_by_digest_prefix(self, kind: FileKind, game: str, stem: str) -> tuple[FileRef, tuple[str, ...]] | None:
        ref = FileRef(kind=kind, game=game, sha256=f"{stem:0<64}", size_bytes=1, chunks="0" * 64, at=1, own=True)
        return (ref, self.files[stem]) if stem in self.files else None

    def clock(self) -> float:
        return self.loop.now

    def health_conditions(self) -> tuple[Condition, ...]:
        return self.status.conditions

    def health(self) -> Health:
        return self.health_report

    async def write(self, body: CommandPayload) -> CommandResult:
        if isinstance(body, ResumeAll):
            raise TimeoutError
        if not isinstance(body, HaltAll):
            return self.loop.submit(body)
        self.actions.append(body.reason)
        if len(self.actions) == 1:
            return CommandResult(accepted=True, seq=7)
        refusal = CommandRefusal.from_code(RefusalCode.ALREADY_HALTED, by="admin")
        return CommandResult(accepted=False, seq=7, reason="halted already", refusal=refusal)

    @property
    def service_statuses(self) -> Mapping[str, ServiceStatus]:
        return {
            name: ServiceStatus(name, state, False, 0, None, 1.0, 1.0, False, ()) for name, state in self.states.items()
        }

    async def start_service(self, name: str) -> None:
        if self.states[name] is ServiceState.RUNNING and "broken" in self.actions:
            raise RulesError(f"{name} cannot be started")
        self.actions.append(f"start {name}")
        self.states[name] = ServiceState.RUNNING

    async def stop_service(self, name: str) -> None:
        self.actions.append(f"stop {name}")
        self.states[name] = ServiceState.STOPPED


def build_server_parts(
    door: FakeFacade, more: Handlers | None = None, credentials: Credentials | None = None, *, heartbeat_s: float = 0.05
) -> ServerDependencies:
    """What listeners need, with as much of a node behind it as the door has."""
    access = ListenerSecurity(credentials or Credentials(), None, frozenset({NODE}), None)
    gate = access.build_auth_context(lambda: 1e9, lambda: 1000.0)
    metrics = RequestMetrics(gate.refusals.counts)
    streams = EventStreams(door.journal, heartbeat_s=heartbeat_s, limit=2)
    router = EventRouter(NODE, "1", door.clock, door.journal)
    elsewhere, machines = PeerQueryForwarder(NODE, door), NodeRowCache(door, lambda: 1000.0)
    handlers = {
        **status_handlers(door, metrics),
        **summary_handlers(door, elsewhere, lambda: None, lambda: 1000.0),
        **config_handlers(door),
        **rating_handlers(door, lambda: 1000.0),
        **node_list_handlers(door, elsewhere, machines),
        **curves_handlers(door),
        **job_handlers(door, elsewhere),
        **LogsApi(door, elsewhere, streams, LogTailStore(door.folder.log_tails), tuple).handlers,
        **model_handlers(door, elsewhere, door, lambda: 1000.0),
        **halt_handlers(door),
        **daemon_handlers(door),
        **event_handlers(door.journal, router, streams),
        **login_session_handlers(gate, secrets.token_bytes),
        **advice_handlers(door, lambda handler: handler, machines.get_analysis),
        **openapi_handlers(),
        **(more or {}),
    }
    return ServerDependencies(handlers, access, gate, metrics, streams)


def run_with_client(
    found: ServerDependencies, use: Callable[[Client], Awaitable[None]], *, aliased: bool = False
) -> None:
    """Ask over a port of this machine."""

    async def run() -> None:
        app = build_node_app(found.handlers, found.auth, found.metrics, aliased=aliased)
        async with TestClient(TestServer(app)) as client:
            await use(client)
            if found.streams is not None:
                await found.streams.close()

    asyncio.run(run())
