"""UploadStore: collects the chunks of nets that users upload, and hands complete files to NetImporter."""

import asyncio
import secrets
import shutil
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from managers.machine.node_folder import NodeFolder
from managers.promotion.net_importer import NetImporter
from managers.state.ports import BusyError
from ringrift_core.errors import InvalidArgumentError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry.model_files import file_sha256
from ringrift_core.storage import list_folder, make_folder

UPLOADS_MAX = 8  # uploads that may be incomplete at the same time
IDLE_S = 300.0  # an upload is deleted after this time without a request
SUFFIX = ".upload"


@dataclass(slots=True)
class Upload:
    """One file that is being uploaded."""

    path: Path
    filename: str  # its name on the user's machine; used only in messages
    size_bytes: int
    touched_at: float  # monotonic seconds
    key: ConfigKey | None = None  # the game that the user expects
    checksum: str | None = None  # the SHA-256 that the user expects
    received_bytes: int = 0
    net: str | None = None  # its digest in the registry, once it is validated
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    @property
    def id(self) -> str:
        """The random name by which the client continues."""
        return self.path.stem


class UploadStore:
    """The uploads of one node. They do not survive a restart."""

    def __init__(self, folder: NodeFolder, importer: NetImporter, monotonic: Callable[[], float]) -> None:
        self._folder = folder.incoming_nets
        self._importer = importer
        self._monotonic = monotonic
        self._uploads: dict[str, Upload] = {}

    async def start_upload(self, filename: str, size_bytes: int, floor_bytes: int) -> Upload:
        """Start an upload.

        Raises BusyError if too many are open, StorageError if less than `floor_bytes` would stay free.
        """
        await asyncio.to_thread(make_folder, self._folder)
        free_bytes = (await asyncio.to_thread(shutil.disk_usage, self._folder)).free
        open_uploads = [upload for upload in self._uploads.values() if upload.net is None]
        if len(open_uploads) >= UPLOADS_MAX:
            raise BusyError(f"{UPLOADS_MAX} uploads are already in progress; try again in a few minutes")
        # The registry stores a copy before the upload is deleted.
        needed_bytes = 2 * (size_bytes + sum(upload.size_bytes for upload in open_uploads))
        if free_bytes - needed_bytes < floor_bytes:
            raise StorageError(f"the node's disk is too full for {filename}; free some space, or use another node")

        upload = Upload(self._folder / f"{secrets.token_hex(16)}{SUFFIX}", filename, size_bytes, self._monotonic())
        self._uploads[upload.id] = upload
        return upload

    def get_and_extend_expiry(self, upload_id: str) -> Upload | None:
        """Look up an upload and postpone its expiry."""
        upload = self._uploads.get(upload_id)
        if upload is not None:
            upload.touched_at = self._monotonic()
        return upload

    async def write_chunk(self, upload: Upload, offset: int, chunk: bytes) -> None:
        """Append a chunk. Bytes that have arrived before are skipped, so a client may repeat a request."""
        async with upload.lock:
            if offset > upload.received_bytes:
                raise InvalidArgumentError(f"offset is {offset}, but only {upload.received_bytes} bytes have arrived")
            if offset + len(chunk) > upload.size_bytes:
                raise InvalidArgumentError(f"{upload.filename} is longer than the announced {upload.size_bytes} bytes")
            if new_bytes := chunk[upload.received_bytes - offset :]:
                await asyncio.to_thread(_write_at, upload.path, upload.received_bytes, new_bytes)
                upload.received_bytes += len(new_bytes)

    async def register_completed(self, upload: Upload) -> None:
        """Register a complete upload and delete its file. Raises InvalidArgumentError if it is not a usable net."""
        try:
            if upload.checksum not in {None, await asyncio.to_thread(file_sha256, upload.path)}:
                raise InvalidArgumentError(
                    f"{upload.filename} changed or was damaged during the upload; upload it again"
                )
            upload.net = (await self._importer.register_upload(upload.path, upload.key)).sha256
        except StorageError as error:
            raise InvalidArgumentError(str(error).replace(str(upload.path), upload.filename)) from error
        finally:
            await asyncio.to_thread(upload.path.unlink, missing_ok=True)

    async def discard(self, upload: Upload) -> None:
        """Forget an upload and delete its file."""
        self._uploads.pop(upload.id, None)
        async with upload.lock:
            await asyncio.to_thread(upload.path.unlink, missing_ok=True)

    async def delete_abandoned(self) -> None:
        """Delete idle uploads, and those from before a restart."""
        cutoff = self._monotonic() - IDLE_S
        self._uploads = {upload.id: upload for upload in self._uploads.values() if upload.touched_at > cutoff}
        for path in await asyncio.to_thread(list_folder, self._folder):
            if path.suffix == SUFFIX and path.stem not in self._uploads:
                await asyncio.to_thread(path.unlink, missing_ok=True)


def _write_at(path: Path, offset: int, content: bytes) -> None:
    try:
        with path.open("r+b" if offset else "wb") as file:
            file.seek(offset)
            file.write(content)
    except OSError as error:
        raise StorageError(f"the node cannot store the upload: {error.strerror}") from error
