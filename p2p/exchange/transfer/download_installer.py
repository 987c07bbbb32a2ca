"""DownloadInstaller: verifies a finished download and moves it into place."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from managers.files.file_ref import FileKind
from managers.files.shard_table import remove_shard, shard_path
from managers.machine.node_folder import NodeFolder
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.exchange.transfer.partial_downloads import PartialFile
from ringrift_core.errors import InvariantError, RulesError, StorageError
from ringrift_core.evaluation.gate.gauntlet_result import read_gauntlet
from ringrift_core.evaluation.matches.match_file import read_match
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.registry.checkpoint_import import AdmittedNet
from ringrift_core.selfplay.shard_manifest import MANIFEST_SUFFIX, STEM_DIGITS, ShardManifest
from ringrift_core.storage import fsync_folder, is_disk_error, make_folder, move_atomic, write_atomic
from ringrift_core.training.run_files.migration_archive import read_archive_header

RUN_COPY = ".zip"  # the suffix of a copy of a training run
AdmitNet = Callable[[str, ConfigKey], Awaitable[AdmittedNet]]  # NetImporter.register
# Reads a shard and its manifest before they are put in place; FetchError when it must not be kept.
ShardValidator = Callable[[Path, bytes], Awaitable[None]]


class DownloadInstaller:
    """Checks finished downloads by their kind and moves them into place; one that is invalid is removed."""

    def __init__(self, folder: NodeFolder, admit: AdmitNet) -> None:
        self._folder = folder
        self._admit = admit

    async def install(
        self,
        file: PartialFile,
        sha256: str,
        kind: FileKind,
        game: str,
        manifest: bytes | None,
        validate: ShardValidator | None = None,
    ) -> Path:
        """Check a file, move it into place and return its path.

        `manifest` is the manifest of a shard. Raises FetchError when the file is invalid for its kind, and StorageError
        when the disk fails.
        """
        target = destination_path(self._folder, sha256, kind, game)
        match kind:
            case "net":
                await self._install_net(file, sha256, game)
            case "weights":  # the training process checks them
                await asyncio.to_thread(file.move_to, target)
            case "shard":
                if manifest is None:
                    raise InvariantError(f"shard {sha256[:16]} was downloaded without its manifest")
                if validate is None:
                    await asyncio.to_thread(_install_shard, file, target, manifest)
                else:
                    await self._validate_and_install_shard(file, target, manifest, validate)
            case _:
                await asyncio.to_thread(self._install_result_or_run, file, target, sha256, kind, game)
        return target

    async def _install_net(self, file: PartialFile, sha256: str, game: str) -> None:
        """Admit a net through the NetImporter, which reads it in a separate process."""
        staged = self._folder.incoming_nets / f"{sha256}.pth"
        await asyncio.to_thread(file.move_to, staged)
        try:
            with _as_fetch_errors(sha256, "net"):
                await self._admit(str(staged), ConfigKey.parse(game))
        except FetchError, StorageError:
            await asyncio.to_thread(staged.unlink, missing_ok=True)
            raise
        # Not in a `finally`: after a cancellation, the importer's process is still reading the file.
        await asyncio.to_thread(staged.unlink, missing_ok=True)

    async def _validate_and_install_shard(
        self, file: PartialFile, target: Path, manifest: bytes, validate: ShardValidator
    ) -> None:
        staged = self._folder.incoming / target.name

        def stage() -> None:
            file.move_to(staged)
            write_atomic(staged.with_suffix(MANIFEST_SUFFIX), manifest)

        def commit() -> None:
            make_folder(target.parent)
            move_atomic(staged, target)
            # The manifest comes last, because it marks the shard as complete.
            move_atomic(staged.with_suffix(MANIFEST_SUFFIX), target.with_suffix(MANIFEST_SUFFIX))

        try:
            await asyncio.to_thread(stage)
            await validate(staged, manifest)
            await asyncio.to_thread(commit)
        finally:
            await asyncio.to_thread(remove_shard, staged)

    def _install_result_or_run(self, file: PartialFile, target: Path, sha256: str, kind: FileKind, game: str) -> None:
        staged = self._folder.incoming / target.name  # the file is checked under its final name
        file.move_to(staged)
        try:
            with _as_fetch_errors(sha256, kind):
                actual_game = _read_file_game_key(staged, kind)
                if actual_game != game:
                    raise StorageError(f"it belongs to {actual_game}")
            make_folder(target.parent)
            move_atomic(staged, target)
        finally:
            staged.unlink(missing_ok=True)


def _install_shard(file: PartialFile, target: Path, manifest: bytes) -> None:
    file.move_to(target)
    write_atomic(target.with_suffix(MANIFEST_SUFFIX), manifest)  # last: the manifest completes a shard
    fsync_folder(target.parent)


def destination_path(folder: NodeFolder, sha256: str, kind: FileKind, game: str) -> Path:
    """Return the path of a file, present or not. A shard that was made here keeps its own path."""
    stem = sha256[:STEM_DIGITS]
    match kind:
        case "net":
            return folder.net(sha256)
        case "shard":
            return shard_path(folder, game, stem)
        case "match":
            return folder.results(game) / f"{stem}.json"
        case "part":
            return folder.parts(game) / f"{stem}.json"
        case "run":
            return folder.run_copies / f"{sha256}{RUN_COPY}"
        case "weights":
            return folder.incoming / f"{sha256}.weights"  # until it is moved to the folder of a job
        case "gauntlet":
            return folder.gauntlet(game, stem)


def _read_file_game_key(path: Path, kind: FileKind) -> str:
    """Return the configuration of a file that is neither a net nor a shard. Raises StorageError if it is invalid."""
    match kind:
        case "run":
            return read_archive_header(path).game
        case "gauntlet":
            return read_gauntlet(path).config_key
        case _:
            return read_match(path).config_key


def find_local_file(folder: NodeFolder, sha256: str, kind: FileKind, game: str) -> Path | None:
    """Return the path of a file, or None when it is missing or incomplete."""
    path = destination_path(folder, sha256, kind, game)
    complete = path.exists() and (kind != "shard" or path.with_suffix(MANIFEST_SUFFIX).exists())
    return path if complete else None


def validate_shard_manifest(content: bytes, sha256: str, game: str) -> None:
    """Raise FetchError when a manifest describes another shard, or one that this node would not train on."""
    with _as_fetch_errors(sha256, "shard"):
        manifest = ShardManifest.parse(content)
        if manifest.blob.sha256 != sha256:
            raise StorageError("its manifest is for a different shard")
        if str(manifest.header.config_key) != game:
            raise StorageError(f"it belongs to {manifest.header.config_key}")
        if manifest.rules_digest != RULES_DIGEST:
            raise StorageError(
                f"its games were played under rules {manifest.rules_digest[:16]}, but this version uses rules "
                f"{RULES_DIGEST[:16]}"
            )


@contextmanager
def _as_fetch_errors(sha256: str, kind: FileKind) -> Iterator[None]:
    """Raise errors about the content of a file as FetchError: the file is to blame, not the disk."""
    try:
        yield
    except (StorageError, RulesError) as error:
        if is_disk_error(error):
            raise
        raise FetchError(f"{kind} {sha256[:16]} was discarded: {error}") from error
