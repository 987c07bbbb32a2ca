"""Handlers that add a net to the cluster, label it, test it in a dry run, and download it from any node."""

import asyncio
from contextlib import suppress
from functools import partial

from aiohttp import web

from managers.promotion.net_importer import VERSION
from managers.promotion.net_resolver import choose_free_name, normalize_name
from managers.promotion.results import manual_gauntlet_options
from managers.report.learning.records import ModelRow
from managers.state.cluster_state import CommandResult
from managers.state.commands import AddNet, CommandPayload, LabelNet, QueueGauntlet
from managers.state.records.net_labels import (
    find_named_net,
    has_label_capacity,
)
from managers.state.records.tasks import is_dry_run_gauntlet
from managers.state.reducers.apply_command import derive_seed
from p2p.api.admin.champions import find_net_file
from p2p.api.admin.uploads import POLL_S, PolledOperations
from p2p.api.leader_forwarder import FORWARDED_BY, SUSPECT_LEADER_S
from p2p.api.node_facade import NodeFacade
from p2p.api.public.nets import find_model
from p2p.api.schemas.nets import AddNetRequest, DryRunGauntletRequest, LabelRequest, NetTransferStatus
from p2p.api.schemas.responses import QueuedJobResponse
from p2p.exchange.context import FileExchangeContext
from p2p.exchange.transfer.bandwidth import UploadSpeedMeter
from p2p.exchange.transfer.blob_server import send_file
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey

ADD_WAIT_S = SUSPECT_LEADER_S / 4  # respond well before a forwarding node suspects that the leader is gone
DOWNLOAD_WAIT_S = 45.0  # how long a download waits for a net from another node; proxies give up after 60 s


class NetsApi:
    """Handles requests about nets. The leader serves the routes under /admin, and every node serves downloads."""

    def __init__(self, node: NodeFacade, files: FileExchangeContext, operations: PolledOperations) -> None:
        self._node = node
        self._files = files
        self._operations = operations
        self.handlers: Handlers = {
            "POST /admin/models": self._add_net,
            "POST /admin/models/{sha256}/label": self._set_label,
            "POST /admin/models/{sha256}/dry-run": self._queue_dry_run_gauntlet,
            "POST /models/{sha256}/fetch": self._prefetch_net,
            "GET /models/{sha256}/file": self._serve_net_file,
        }

    async def _add_net(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, AddNetRequest)
        key = ConfigKey.parse_typed(body.game)
        digest_path = VERSION.fullmatch(body.model_path)
        if digest_path:
            sha256 = digest_path[1]
        else:
            _path, sha256 = await find_net_file(self._node, body.model_path, key)
        label = self._build_label_command(str(key), sha256, body)

        self._node.intake.remember_source_node(body.model_path, request.headers.get(FORWARDED_BY))
        register = partial(self._validate_and_register, body.model_path, key)
        if not await self._operations.start_or_poll(f"add {key} {sha256}", register, ADD_WAIT_S):
            return json_response(NetTransferStatus(done=False))

        if label.name is None and body.default_name is not None:
            label = label.model_copy(update={"name": self._choose_name(label, body.default_name)})
        await self._write_label(label)
        return json_response(NetTransferStatus(done=True, model=await find_model(self._node, sha256)))

    async def _validate_and_register(self, model_path: str, key: ConfigKey) -> None:
        try:
            net = await self._node.intake.register(model_path, key)
        except FetchError as error:
            raise RequestError(f"the leader cannot fetch the net: {error}", 404) from error
        except StorageError as error:
            raise RequestError(str(error)) from error
        if net.sha256 not in self._node.state.learner(str(key)).nets:
            await self._commit_or_refuse(AddNet(game=str(key), **net.model_dump(exclude={"rules_digest"})))

    def _choose_name(self, label: LabelNet, suggestion: str) -> str | None:
        """Choose a free name like the suggestion. Returns None if the net already has a name, or cannot get one."""
        state = self._node.state
        learner = state.learner(label.game)
        net = learner.nets.get(label.sha256)
        if net is None or net.name or not has_label_capacity(learner):
            return None
        return choose_free_name(state.learners, suggestion)

    async def _set_label(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, LabelRequest)
        net = await find_model(self._node, request.match_info["sha256"])
        await self._write_label(self._build_label_command(net.game, net.sha256, body))
        return json_response(await find_model(self._node, net.sha256))

    def _build_label_command(self, game: str, sha256: str, body: LabelRequest) -> LabelNet:
        """Build the command that labels a net.

        The name is checked now, so that a refusal comes before the net is added.
        """
        state = self._node.state
        name = None if body.name is None else normalize_name(body.name)
        namesake = find_named_net(state.learners.values(), name) if name else None
        if namesake is not None and namesake.sha256 != sha256:
            raise RequestError(f"the net {namesake.sha256[:16]} is already named {name}; use another name", 409)
        return LabelNet(game=game, sha256=sha256, name=name, note=None if body.note is None else body.note.strip())

    async def _write_label(self, label: LabelNet) -> None:
        if label.name is not None or label.note is not None:
            await self._commit_or_refuse(label)

    async def _queue_dry_run_gauntlet(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, DryRunGauntletRequest)
        net = await find_model(self._node, request.match_info["sha256"])
        state = self._node.state
        settings = self._node.settings
        if state.halt is not None:
            raise RequestError(f"cannot start a gauntlet because {state.halt.by} halted all jobs; resume them", 409)

        # A repeated request joins the dry run that is under way.
        for job in state.jobs.active_for_game(net.game, "gauntlet"):
            if is_dry_run_gauntlet(job.task) and job.task.candidate == net.sha256:
                return json_response(QueuedJobResponse(job=job.id), 202)

        options = manual_gauntlet_options(settings, body.gauntlet_games).model_copy(update={"dry_run": True})
        seed = derive_seed(f"{settings.seed}/dry run/{net.sha256}", state.seq)
        result = await self._commit_or_refuse(
            QueueGauntlet(game=net.game, candidate=net.sha256, seed=seed, form=options)
        )
        assert result.job is not None, "an accepted QueueGauntlet queues a job"
        return json_response(QueuedJobResponse(job=result.job), 202)

    async def _commit_or_refuse(self, command: CommandPayload) -> CommandResult:
        result = await self._node.local.write(command)
        if not result.accepted:
            raise RequestError(result.reason, 409)
        return result

    async def _prefetch_net(self, request: web.Request) -> web.Response:
        net = await find_model(self._node, request.match_info["sha256"])
        done = await self._fetch_and_await_file(net, POLL_S)
        return json_response(NetTransferStatus(done=done, model=net if done else None))

    async def _serve_net_file(self, request: web.Request) -> web.StreamResponse:
        net = await find_model(self._node, request.match_info["sha256"])
        if not await self._fetch_and_await_file(net, DOWNLOAD_WAIT_S):
            raise RequestError("this node is still fetching the net from another node; try again", 503)
        headers = {"Content-Disposition": f'attachment; filename="{net.filename}"'}
        # A user's link says nothing about this node's speed towards other nodes, so the measurement is discarded.
        return await send_file(request, self._node.folder.net(net.sha256), net.sha256, UploadSpeedMeter(), headers)

    async def _fetch_and_await_file(self, net: ModelRow, wait_s: float) -> bool:
        if await asyncio.to_thread(self._node.folder.net(net.sha256).exists):
            return True
        return await self._operations.start_or_poll(f"fetch {net.sha256}", partial(self._fetch_from_peers, net), wait_s)

    async def _fetch_from_peers(self, net: ModelRow) -> None:
        with suppress(FetchError):
            return await self._files.fetch_net(net.game, net.sha256)

        # Ask the peers again what they hold, and try once more.
        live_nodes = self._files.live_nodes()
        await self._files.peers.refresh(live_nodes.without_audited_guests.nodes - {live_nodes.me})
        try:
            return await self._files.fetch_net(net.game, net.sha256)
        except FetchError as error:
            advice = "old nets are deleted unless they have a name or were champion"
            raise RequestError(f"no online node has sent the net ({error}); {advice}", 404) from error
