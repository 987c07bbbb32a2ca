"""Handlers that receive a net in chunks, and validate it while the client polls (docs/guide/models.md).

No request is large or slow, so uploads pass browsers and reverse proxies with their default limits.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

from aiohttp import web

from managers.promotion.net_importer import model_path_for_digest
from managers.promotion.uploads import IDLE_S, Upload, UploadStore
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.ports import BusyError
from managers.state.printable_line import one_line
from p2p.api.node_facade import NodeFacade
from p2p.api.schemas.nets import StartUploadRequest, UploadStatus
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response, parse_int_param
from ringrift_core.errors import RingriftError, RulesError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry.model_files import SIZE_MAX, file_sha256
from ringrift_core.units import GB

POLL_S = 5.0  # how long a request waits before it reports that the work continues
RESULT_S = 30.0  # how long a result is kept for its client's next request
OPERATIONS_MAX = 32
CLEANUP_S = 60.0
Work = Callable[[], Awaitable[object]]
OperationFuture = asyncio.Future[RingriftError | None]


class PolledOperations:
    """Runs work that may outlast a request, while its client polls; requests with the same key share one run."""

    def __init__(self) -> None:
        self._outcomes: dict[str, OperationFuture] = {}
        self._group: asyncio.TaskGroup | None = None

    async def accept_work_during(self, background: Work) -> None:
        """Accept work for as long as `background` runs."""
        try:
            async with asyncio.TaskGroup() as self._group:
                await background()
        finally:
            self._group = None
            self._outcomes.clear()

    async def start_or_poll(self, key: str, work: Work, wait_s: float = POLL_S) -> bool:
        """Start the work unless it is running, wait up to `wait_s`, and return whether it has finished.

        If the work has failed, this raises its RingriftError.
        """
        if key not in self._outcomes:
            if self._group is None:
                raise BusyError("the service NET_TRANSFERS is not running on this node; try again")
            if len(self._outcomes) >= OPERATIONS_MAX:
                raise BusyError(f"{OPERATIONS_MAX} nets are already being transferred; try again")
            self._outcomes[key] = self._group.create_task(self._run_capturing_error(key, work))

        outcome = self._outcomes[key]
        await asyncio.wait({outcome}, timeout=wait_s)
        if not outcome.done() or outcome.cancelled():
            return False
        self._discard_outcome(key, outcome)
        error = outcome.result()
        if error is not None:
            raise error
        return True

    async def _run_capturing_error(self, key: str, work: Work) -> RingriftError | None:
        try:
            await work()
        except RingriftError as error:
            return error
        finally:
            asyncio.get_running_loop().call_later(RESULT_S, self._discard_outcome, key, asyncio.current_task())
        return None

    def _discard_outcome(self, key: str, outcome: OperationFuture | None) -> None:
        if self._outcomes.get(key) is outcome:
            del self._outcomes[key]


class UploadsApi:
    """Handles uploads to this node. Its service also runs the polled `operations` that NetsApi starts."""

    def __init__(self, node: NodeFacade, monotonic: Callable[[], float]) -> None:
        self._node = node
        self._store = UploadStore(node.folder, node.intake, monotonic)
        self.operations = PolledOperations()
        self.service = Service(name="NET_TRANSFERS", run=self._run_cleanup_service, progress_s=2 * CLEANUP_S)
        self.handlers: Handlers = {
            "POST /admin/uploads": self._start_upload,
            "POST /admin/uploads/{id}": self._write_chunk,
            "POST /admin/uploads/{id}/complete": self._finish_and_validate,
            "DELETE /admin/uploads/{id}": self._cancel,
        }

    async def _run_cleanup_service(self, beat: Beat) -> None:
        cleanup = partial(every, CLEANUP_S, self._store.delete_abandoned, timeout_s=CLEANUP_S, beat=beat)
        await self.operations.accept_work_during(cleanup)

    async def _start_upload(self, request: web.Request) -> web.Response:
        body = await parse_request_body(request, StartUploadRequest)
        filename = one_line(body.filename)
        key = None if body.game is None else ConfigKey.parse_typed(body.game)
        if body.size_bytes > SIZE_MAX:
            raise RequestError(f"{filename} is larger than {SIZE_MAX >> 30} GiB, the limit for a net", 413)
        if not body.size_bytes:
            raise RequestError(f"{filename} is empty; copy or download the net again")

        reserve_bytes = int(self._node.settings.node.disk_floor_gb * GB)
        upload = await self._store.start_upload(filename, body.size_bytes, reserve_bytes)
        upload.key = key
        upload.checksum = body.sha256

        # A net that this node already has needs no transfer.
        if body.sha256 is not None and await asyncio.to_thread(self._is_net_registered, body.sha256, key):
            upload.received_bytes = body.size_bytes
            upload.net = body.sha256
        return await self._respond_with_status(upload, 201)

    async def _write_chunk(self, request: web.Request) -> web.Response:
        upload = self._require_upload(request)
        await self._store.write_chunk(upload, parse_int_param(request, "offset", 0, SIZE_MAX), await request.read())
        return await self._respond_with_status(upload)

    async def _finish_and_validate(self, request: web.Request) -> web.Response:
        upload = self._require_upload(request)
        if upload.received_bytes < upload.size_bytes:
            raise RequestError(f"only {upload.received_bytes} of {upload.size_bytes} bytes have arrived", 409)
        if upload.net is None:
            try:
                await self.operations.start_or_poll(upload.id, partial(self._store.register_completed, upload))
            except RulesError:
                await self._store.discard(upload)
                raise
        return await self._respond_with_status(upload)

    async def _cancel(self, request: web.Request) -> web.Response:
        upload = self._require_upload(request)
        await self._store.discard(upload)
        return await self._respond_with_status(upload)

    def _require_upload(self, request: web.Request) -> Upload:
        upload = self._store.get_and_extend_expiry(request.match_info["id"])
        if upload is None:
            causes = f"it was idle for {IDLE_S / 60:g} minutes, was sent to another node, or the node has restarted"
            raise RequestError(f"unknown upload: {causes}; upload the file again", 404)
        return upload

    def _is_net_registered(self, sha256: str, key: ConfigKey | None) -> bool:
        with suppress(RulesError):
            is_intact = file_sha256(self._node.folder.net(sha256)) == sha256
            return is_intact and key in {None, self._node.registry.find(sha256).key}
        return False

    async def _respond_with_status(self, upload: Upload, status: int = 200) -> web.Response:
        build = partial(UploadStatus, id=upload.id, received_bytes=upload.received_bytes)
        if upload.net is None:
            return json_response(build(), status)
        version = await asyncio.to_thread(self._node.registry.find, upload.net)
        model_path = model_path_for_digest(upload.net)
        return json_response(build(done=True, game=str(version.key), model_path=model_path), status)
