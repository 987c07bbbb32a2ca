"""NetClient: uploads, downloads, labels and tests the nets of a cluster, through any of its nodes. Blocking."""

import hashlib
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from typing import BinaryIO
from urllib.parse import urlencode

from pydantic import BaseModel

from managers.promotion.net_resolver import DIGEST_PREFIX, normalize_name, resolve_net
from managers.promotion.records import PromotionResult
from managers.promotion.results import dry_run_result
from managers.report.learning.records import ModelRow
from managers.state.records.net_labels import NOTE_CHARS_MAX
from managers.state.records.tasks import GauntletOutcome, GauntletTask
from p2p.api.schemas.nets import CHUNK_BYTES_MAX, NetTransferStatus, UploadStatus
from p2p.api.schemas.responses import GauntletPlanResponse, JobResponse, ModelsResponse, QueuedJobResponse
from p2p.transport.client.blocking_http import RequestBody
from p2p.transport.client.errors import NodeUnreachable, RequestError
from p2p.transport.client.node_client import NodeClient, parse_response
from ringrift_core.errors import InvalidArgumentError, RingriftError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry.model_files import SIZE_MAX
from ringrift_core.storage import write_atomic

CHUNK_BYTES_MIN = 16 << 10
RETRY_S = 1.0
RETRIES_MAX = 30  # consecutive retries of a request; enough to outlast an election
TRANSIENT = frozenset({HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.SERVICE_UNAVAILABLE})


def build_models_path(game: str | None, search: str | None) -> str:
    """Return the path that lists the nets of a game that match a search. An omitted argument matches all nets."""
    query = {}
    if game is not None:
        query["game"] = str(ConfigKey.parse_typed(game))
    if search:
        query["search"] = search
    return f"/models?{urlencode(query)}" if query else "/models"


class NetClient:
    """Manages nets through one node. All methods raise RingriftError if they fail."""

    def __init__(self, node: NodeClient, show_progress: Callable[[str], None] = lambda _: None) -> None:
        self._node = node
        self._show_progress = show_progress

    def upload(self, path: Path, game: str | None = None, name: str | None = None, note: str | None = None) -> ModelRow:
        """Add a local file to the cluster. By default it is named after the file."""
        label = {"default_name": _to_valid_unicode(path.stem), **_validate_label_fields(name, note)}
        upload = self.upload_without_adding(path, game)
        return self._add_to_cluster({"game": upload.game, "model_path": upload.model_path, **label})

    def add_bundled(self, bundled: str, game: str, name: str | None = None, note: str | None = None) -> ModelRow:
        """Add one of the nets that come with the node's release to the cluster."""
        return self._add_to_cluster({"game": game, "model_path": bundled, **_validate_label_fields(name, note)})

    def add_node_file(self, model_path: str, game: str) -> ModelRow:
        """Add a net that is in `models/` on the node to the cluster."""
        return self._add_to_cluster({"game": game, "model_path": model_path})

    def upload_without_adding(self, path: Path, game: str | None = None) -> UploadStatus:
        """Copy a file to the node and have it validated there, without adding it to the cluster."""
        try:
            with path.open("rb") as file:
                size_bytes = path.stat().st_size
                sha256 = hashlib.file_digest(file, "sha256").hexdigest() if 0 < size_bytes <= SIZE_MAX else None
                filename = _to_valid_unicode(path.name)
                body = {"filename": filename, "size_bytes": size_bytes, "game": game, "sha256": sha256}
                upload = self._request("POST", "/admin/uploads", UploadStatus, body)

                route = f"/admin/uploads/{upload.id}"
                try:
                    self._send_chunks(route, file, upload.received_bytes, size_bytes)
                    self._show_progress("validating the net")
                    while not upload.done:
                        upload = self._request_with_retries("POST", f"{route}/complete", UploadStatus)
                    return upload
                finally:
                    with suppress(RingriftError):  # the node deletes idle uploads by itself
                        self._request("DELETE", route, UploadStatus)
        except OSError as error:
            raise StorageError(f"cannot be read: {error.strerror}", path=path) from error

    def _send_chunks(self, route: str, file: BinaryIO, offset: int, size_bytes: int) -> None:
        """Send a file from `offset` on.

        After a failure the chunks get smaller, because a slow link or a proxy's limit may be the cause.
        """
        chunk_bytes = CHUNK_BYTES_MAX
        while offset < size_bytes:
            self._show_progress(f"uploading: {offset / size_bytes:.0%} of {size_bytes / 1e6:,.1f} MB")
            file.seek(offset)
            chunk = file.read(chunk_bytes)
            if not chunk:
                raise StorageError(f"{file.name} changed during the upload; upload it again")
            send = self._request if chunk_bytes > CHUNK_BYTES_MIN else self._request_with_retries
            try:
                offset = send("POST", f"{route}?offset={offset}", UploadStatus, chunk).received_bytes
            except RingriftError as error:
                if chunk_bytes <= CHUNK_BYTES_MIN or not _is_transient_error(error):
                    raise
                chunk_bytes //= 4

    def _add_to_cluster(self, body: Mapping[str, object]) -> ModelRow:
        self._show_progress("adding the net to the cluster")
        while True:
            transfer = self._request_with_retries("POST", "/admin/models", NetTransferStatus, body)
            if transfer.model is not None:
                return transfer.model
            time.sleep(RETRY_S)

    def find(self, net: str, game: str | None = None, preferred_games: Collection[str] = ()) -> ModelRow:
        """Find a net by its name, its role, a version such as `v3`, or the first digits of its digest."""
        if DIGEST_PREFIX.fullmatch(net):
            return self._request("GET", f"/models/{net}", ModelRow)
        matches = self._request("GET", build_models_path(game, net), ModelsResponse).models
        return resolve_net(matches, net, preferred_games)

    def set_label(self, sha256: str, name: str | None = None, note: str | None = None) -> ModelRow:
        """Set the name or the note of a net. "" removes it."""
        return self._request("POST", f"/admin/models/{sha256}/label", ModelRow, _validate_label_fields(name, note))

    def fetch_to_node(self, sha256: str) -> None:
        """Wait until the node has the file of a net."""
        while not self._request_with_retries("POST", f"/models/{sha256}/fetch", NetTransferStatus).done:
            time.sleep(RETRY_S)

    def download(self, sha256: str, path: Path) -> None:
        """Write a net to a file, after checking its digest."""
        self._show_progress("downloading the net")
        self.fetch_to_node(sha256)
        content = self._node.download(f"/models/{sha256}/file", SIZE_MAX)
        if hashlib.sha256(content).hexdigest() != sha256:
            raise StorageError("the downloaded net is incomplete or damaged; try again, or use another node")
        write_atomic(path, content)

    def node_has_net_file(self, model_path: str, key: ConfigKey) -> bool:
        """Whether a path names a net in `models/` on the node."""
        body = {"model_path": model_path, "board_type": key.board_type, "num_players": key.players, "dry_run": True}
        try:
            self._request("POST", "/admin/promote", GauntletPlanResponse, body)
        except RequestError as error:
            if error.status not in {HTTPStatus.BAD_REQUEST, HTTPStatus.NOT_FOUND}:
                raise
            return False
        return True

    def run_dry_gauntlet(self, model_path: str, game: str, gauntlet_games: int | None = None) -> PromotionResult:
        """Have the cluster play the gauntlet of a net that is on the node, and wait for it. Nothing is promoted."""
        net = self.add_node_file(model_path, game)
        if net.role == "champion":
            reason = f"{net.sha256[:16]} is already champion"
            return PromotionResult(game=game, promoted=False, dry_run=True, failure_reason=reason)

        body = {"gauntlet_games": gauntlet_games}
        job_id = self._request_with_retries("POST", f"/admin/models/{net.sha256}/dry-run", QueuedJobResponse, body).job
        while True:
            # Another node responds with 404 until it has applied the leader's command.
            job = self._request_with_retries("GET", f"/jobs/{job_id}", JobResponse, retry_status=HTTPStatus.NOT_FOUND)
            if job.ended_at is not None:
                break
            self._show_progress(f"{job_id}: {job.why}")
            time.sleep(RETRY_S)

        if job.outcome is None:
            raise RingriftError(f"{job_id} ended without a result: {job.why}")
        task = GauntletTask.model_validate(job.spec, extra="ignore")
        return dry_run_result(task, GauntletOutcome.model_validate(job.outcome, extra="ignore"))

    def _request_with_retries[Response: BaseModel](
        self, method: str, path: str, schema: type[Response], body: RequestBody = None, retry_status: int = 0
    ) -> Response:
        """Send an idempotent request, and repeat it after transient errors and after `retry_status`."""
        for _ in range(RETRIES_MAX):
            try:
                return self._request(method, path, schema, body)
            except RingriftError as error:
                if not _is_transient_error(error) and getattr(error, "status", None) != retry_status:
                    raise
                self._show_progress(f"retrying: {error}")
            time.sleep(RETRY_S)
        return self._request(method, path, schema, body)

    def _request[Response: BaseModel](
        self, method: str, path: str, schema: type[Response], body: RequestBody = None
    ) -> Response:
        return parse_response(schema, self._node.request(method, path, body))


def _validate_label_fields(name: str | None, note: str | None) -> dict[str, object]:
    """Validate a name and a note as the node will, so that a mistake is reported before a long upload."""
    if note is not None and len(note) > NOTE_CHARS_MAX:
        raise InvalidArgumentError(f"a note can have at most {NOTE_CHARS_MAX} characters, but this one has {len(note)}")
    return {"name": None if name is None else normalize_name(name), "note": note}


def _to_valid_unicode(filename: str) -> str:
    """Replace invalid characters. File names need not be valid Unicode, but JSON must be."""
    return filename.encode(errors="replace").decode()


def _is_transient_error(error: RingriftError) -> bool:
    return isinstance(error, NodeUnreachable) or (isinstance(error, RequestError) and error.status in TRANSIENT)
