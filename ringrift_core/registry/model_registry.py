"""The model registry: stores versions of nets and installs one of them in production (docs/design/registry.md).

    registry = ModelRegistry("models")
    version = registry.register(Path("candidate.pth"), now)
    registry.install(version.key, version.version, now, "passed its gate")

Several processes may use one root at once. An install first finishes one that a killed process had begun.
"""

import hashlib
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from ringrift_core.errors import InvalidArgumentError, PreconditionError, StorageError
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointDescription, parse_description, parse_zip_comment
from ringrift_core.nn.formats.file_types import needs_conversion
from ringrift_core.registry.integrity_check import find_faults
from ringrift_core.registry.model_files import SIZE_MAX, ModelFiles, file_content_equals, file_sha256
from ringrift_core.registry.record_types import (
    LEGAL_TRANSITIONS,
    Finding,
    Lineage,
    Measured,
    ModelVersion,
    Stage,
    Transition,
    encode_metrics,
    format_utc,
)
from ringrift_core.registry.sqlite_tables import PendingInstall, RegistryIndex, RegistryTables
from ringrift_core.storage import make_folder, read_bounded

INDEX = "registry.sqlite"
DIGEST_PREFIX = re.compile("[0-9a-f]{4,64}")
REASON_MAX = 1000  # characters


class ModelRegistry:
    """Manages versions, their stages and the production files in one folder. Times are arguments and need a time zone.

    Every method raises StorageError when the disk, a file or the index fails, RulesError for a request that it refuses.
    """

    def __init__(self, root: Path | str = "models") -> None:
        self._files = ModelFiles(Path(root).absolute())
        self._index = RegistryIndex(self._files.root / INDEX)

    @property
    def files(self) -> ModelFiles:
        """The registry's files, for their paths."""
        return self._files

    # ---- versions ----

    def register(
        self,
        path: Path,
        now: datetime,
        *,
        metrics: Mapping[str, object] | None = None,
        stage: Stage = Stage.DEVELOPMENT,
        key: ConfigKey | None = None,
    ) -> ModelVersion:
        """Copy a checkpoint into the registry and return its version. The same content always gets the same version.

        Metrics are appended, even to a version that already exists, but its stage does not change. A net in another
        format is stored as a standard checkpoint, so its digest is not that of the file.

        Raises StorageError if the file is not a RingRift checkpoint, or if `key` is given and the net is for another
        configuration.
        """
        if stage not in {Stage.DEVELOPMENT, Stage.STAGING}:
            raise InvalidArgumentError(f"a new version must be in development or staging, not {stage.value}")
        metrics_json = None if metrics is None else encode_metrics(metrics)
        content, sha256, existing = self._read_and_find_version(path)
        if existing is not None and key not in {None, existing.key}:
            raise StorageError(f"{path} contains a net for {existing.key}, not {key}")

        # Loading a new net is slow, so do it before taking the write lock.
        description = None
        if existing is None and needs_conversion(path):
            description, content = _convert_checkpoint(path, content, key)
            sha256 = hashlib.sha256(content).hexdigest()
        elif existing is None:
            description = _load_and_verify(path, sha256, key)

        format_utc(now)  # rejects a time without a zone before anything is written
        make_folder(self._files.root)
        with self._index.write_transaction() as tables:
            version = tables.find_by_digest(sha256)
            self._files.add_blob(sha256, content)
            if version is None:
                description = description or _load_and_verify(path, sha256, key)
                new_version = _build_model_version(tables, description, sha256, len(content), stage, now)
                version = tables.add_version(new_version, f"registered from {path.name}")
            if metrics_json is not None:
                tables.add_metrics(sha256, now, metrics_json)
        return version

    def register_read(
        self, path: Path, now: datetime, key: ConfigKey, is_read: Callable[[str], bool], *, moves: bool = False
    ) -> ModelVersion | None:
        """Register a net that has been verified before, from its metadata alone and without torch.

        `is_read` says whether the net with a digest has been fully verified. If it has not, or the file has no
        metadata, return None; the caller must then use `register`. A net that is already registered needs neither. With
        `moves`, the file is moved into the registry instead of copied.
        """
        content, sha256, existing = self._read_and_find_version(path)
        if existing is not None:
            if existing.key != key:
                raise InvalidArgumentError(f"{path} contains a net for {existing.key}, not {key}")
            self._store_blob(sha256, content, path, moves=moves)
            return existing

        metadata = parse_zip_comment(content) if is_read(sha256) else None
        if metadata is None:
            return None
        description = parse_description(path, metadata, key)
        make_folder(self._files.root)
        with self._index.write_transaction() as tables:
            self._store_blob(sha256, content, path, moves=moves)
            new_version = _build_model_version(tables, description, sha256, len(content), Stage.DEVELOPMENT, now)
            return tables.find_by_digest(sha256) or tables.add_version(new_version, f"registered from {path.name}")

    def _store_blob(self, sha256: str, content: bytes, path: Path, *, moves: bool) -> None:
        if moves:
            self._files.move_in_blob(sha256, path)
        else:
            self._files.add_blob(sha256, content)

    def _read_and_find_version(self, path: Path) -> tuple[bytes, str, ModelVersion | None]:
        """Return a file's content, its digest, and the version with that digest or None."""
        content = read_bounded(path, SIZE_MAX)
        sha256 = hashlib.sha256(content).hexdigest()
        with self._index.read_transaction() as tables:
            return content, sha256, tables.find_by_digest(sha256)

    def get(self, key: ConfigKey, version: int) -> ModelVersion:
        """Return a version by its number. Raises InvalidArgumentError if it does not exist."""
        with self._index.read_transaction() as tables:
            return _require_version(tables, key, version)

    def find(self, prefix: str) -> ModelVersion:
        """Return the version whose SHA-256 begins with `prefix`, which has 4 to 64 hex digits.

        Raises InvalidArgumentError unless exactly one version matches.
        """
        if not DIGEST_PREFIX.fullmatch(prefix.lower()):
            raise InvalidArgumentError(f"a digest must have 4 to 64 hex digits, not {prefix[:80]!r}")
        with self._index.read_transaction() as tables:
            versions = tables.find_by_prefix(prefix.lower())
        if not versions:
            raise InvalidArgumentError(f"no version has a digest that begins with {prefix}")
        if len(versions) > 1:
            raise InvalidArgumentError(f"several versions have a digest that begins with {prefix}: give more digits")
        return versions[0]

    def versions(self, key: ConfigKey) -> tuple[ModelVersion, ...]:
        """All versions of a configuration, oldest first."""
        with self._index.read_transaction() as tables:
            return tables.versions(key)

    def production(self, key: ConfigKey) -> ModelVersion | None:
        """Return the version in production, or None. An interrupted install does not count yet."""
        with self._index.read_transaction() as tables:
            return tables.production_version(key)

    def content(self, sha256: str) -> bytes:
        """Read a version's file and check its digest. Raises StorageError if it is missing or damaged."""
        return self._files.read_blob(sha256)

    def lineage(self, sha256: str) -> Lineage:
        """Return a version with its registered ancestors. Raises InvalidArgumentError for an unknown digest."""
        chain: dict[str, ModelVersion] = {}
        digest: str | None = sha256
        with self._index.read_transaction() as tables:
            while digest is not None and digest not in chain:
                version = tables.find_by_digest(digest)
                if version is None:
                    break
                chain[digest] = version
                digest = version.parent
        if not chain:
            raise InvalidArgumentError(f"no version has the digest {sha256[:80]}")
        cycle = digest in chain
        return Lineage(tuple(chain.values()), None if cycle else digest, cycle)

    def remove(self, sha256: str) -> bool:
        """Delete a version and its file. Return False if the digest is unknown.

        Raises PreconditionError if the version is in production or being installed. If the process is killed halfway,
        `check` reports a missing file, and a second call removes the rest.
        """
        with self._index.write_transaction() as tables:
            version = tables.find_by_digest(sha256)
            if version is None:
                return False
            is_being_installed = any(install.sha256 == sha256 for install in tables.pending_installs(version.key))
            if version.stage is Stage.PRODUCTION or is_being_installed:
                raise PreconditionError(
                    f"{version.key} version {version.version} is in production: install another one first"
                )
            tables.remove_version(sha256)
            # Delete the file under the lock, so that nobody registers it meanwhile.
            self._files.remove_leftover(self._files.blob_path(sha256))
        return True

    # ---- metrics, stages and blocks ----

    def set_metrics(self, key: ConfigKey, version: int, metrics: Mapping[str, object], now: datetime) -> None:
        """Append metrics to a version. Raises InvalidArgumentError unless all values are plain and finite."""
        metrics_json = encode_metrics(metrics)
        with self._index.write_transaction() as tables:
            tables.add_metrics(_require_version(tables, key, version).sha256, now, metrics_json)

    def metrics(self, key: ConfigKey, version: int) -> tuple[Measured, ...]:
        """All metrics of a version, in the order in which they were added."""
        with self._index.read_transaction() as tables:
            return tables.metrics(_require_version(tables, key, version).sha256)

    def transition(self, key: ConfigKey, version: int, stage: Stage, now: datetime, reason: str) -> ModelVersion:
        """Move a version to another stage. Only `install` leads to production.

        Raises PreconditionError for a step that is not in LEGAL_TRANSITIONS.
        """
        _validate_reason(reason)
        with self._index.write_transaction() as tables:
            model = _require_version(tables, key, version)
            if any(install.sha256 == model.sha256 for install in tables.pending_installs(key)):
                raise PreconditionError(
                    f"{key} version {version} is being installed; call repair() or install it again"
                )
            if stage not in LEGAL_TRANSITIONS[model.stage]:
                targets = ", ".join(sorted(target.value for target in LEGAL_TRANSITIONS[model.stage]))
                targets = targets or "no other stage, unless another version is installed"
                raise PreconditionError(
                    f"{key} version {version} is in {model.stage.value}: from there it can move to {targets}, not "
                    f"to {stage.value}"
                )
            tables.set_stage(model, stage, now, reason)
            return _require_version(tables, key, version)

    def transitions(self, key: ConfigKey, version: int) -> tuple[Transition, ...]:
        """The stages a version went through, oldest first."""
        with self._index.read_transaction() as tables:
            return tables.transitions(_require_version(tables, key, version).sha256)

    def block(self, sha256: str, reason: str, now: datetime) -> None:
        """Refuse to install this digest without force; it need not be registered. The first reason is kept."""
        _validate_reason(reason)
        if len(sha256) != 64 or not DIGEST_PREFIX.fullmatch(sha256):
            raise InvalidArgumentError(f"a digest must have 64 hex digits, not {sha256[:80]!r}")
        make_folder(self._files.root)
        with self._index.write_transaction() as tables:
            tables.block_digest(sha256, now, reason)

    def blocked(self) -> Mapping[str, str]:
        """The blocked digests, each with the reason."""
        with self._index.read_transaction() as tables:
            return tables.blocked_digests()

    # ---- production ----

    def install(self, key: ConfigKey, version: int, now: datetime, reason: str, *, force: bool = False) -> ModelVersion:
        """Put a version into production: replaces the canonical file, after a backup, and archives the old version.

        A blocked digest or a rejected version raises PreconditionError, unless `force` is set, which also unblocks it.

        After a StorageError the old version is still in production, unless the canonical file had been replaced
        already. In that case, and after a kill at any moment, the next install of the configuration or `repair`
        finishes the install; `check` reports it until then.
        """
        self._try_finish_pending(key)
        return self._install(self.get(key, version), now, reason, force=force, restores=False)

    def restore_backup(self, key: ConfigKey, now: datetime, reason: str, *, force: bool = False) -> ModelVersion:
        """Install the net in the backup; the replaced net becomes the backup.

        Raises PreconditionError without a backup.

        If an earlier call was interrupted, finishes that one instead, so the call can be repeated until it returns.
        """
        finished_restores = [install for install in self._try_finish_pending(key) if install.restores]
        if finished_restores:
            return self.find(finished_restores[0].sha256)

        path = self._files.backup_path(key)
        if not path.exists():
            raise PreconditionError(f"{key} has no backup ({path})")
        version = self.register(path, now)
        if version.key != key:
            raise InvalidArgumentError(f"{path} contains a net for {version.key}, not {key}")
        return self._install(version, now, reason, force=force, restores=True)

    def repair(self, now: datetime) -> tuple[str, ...]:
        """Finish interrupted installs, recreate missing files, index unknown ones. Return a line for each repair.

        Never overwrites a canonical file that is not the production version: somebody put it there. `check` reports it.
        """
        make_folder(self._files.root)
        repairs = list(self._finish_all_pending())
        repairs += self._register_unindexed_files(now)
        with self._index.write_transaction() as tables:
            for path in self._files.list_temp_files():
                self._files.remove_leftover(path)
                repairs.append(f"removed {path.name}, left over from a killed process")
            for key in CONFIG_KEYS:
                repairs += self._repair_production(tables, key, now)
        return tuple(repairs)

    def check(self) -> tuple[Finding, ...]:
        """Read every file and return all faults of the files and the index. Nothing is changed."""
        return find_faults(self._files, self._index)

    # ---- installing ----

    def _install(self, model: ModelVersion, now: datetime, reason: str, *, force: bool, restores: bool) -> ModelVersion:
        """Record the install as pending, then apply it: two transactions, so that a killed one can be finished."""
        _validate_reason(reason)
        key = model.key
        with self._index.write_transaction() as tables:
            model = _require_version(tables, key, model.version)
            _check_installable(tables, model, force=force)
            for install in tables.pending_installs(key):  # begun by another process a moment ago
                self._apply_install(tables, install)
            tables.add_pending_install(PendingInstall(key, model.sha256, now, reason, restores))
        self._finish_pending(key)
        return self.get(key, model.version)

    def _try_finish_pending(self, key: ConfigKey) -> tuple[PendingInstall, ...]:
        """Finish an install that a killed process had begun, or abandon it so that it does not block the next one."""
        with suppress(StorageError):
            return self._finish_pending(key)
        return ()

    def _finish_pending(self, key: ConfigKey) -> tuple[PendingInstall, ...]:
        """Finish the pending install of a configuration, if any; abandons it when that fails."""
        with self._index.read_transaction() as tables:
            if not tables.pending_installs(key):
                return ()
        try:
            with self._index.write_transaction() as tables:
                pending = tables.pending_installs(key)
                for install in pending:
                    self._apply_install(tables, install)
                return pending
        except StorageError:
            with suppress(StorageError):
                self._abandon_install(key)
            raise

    def _finish_all_pending(self) -> Iterator[str]:
        with self._index.read_transaction() as tables:
            pending = tables.pending_installs()
        for install in pending:
            try:
                self._finish_pending(install.key)
                yield f"finished the install of {install.key} {install.sha256[:16]}"
            except StorageError as error:
                yield f"abandoned the installation of {install.key} {install.sha256[:16]}: {error}"

    def _apply_install(self, tables: RegistryTables, install: PendingInstall) -> None:
        """Change the files, then the stages; every step may be repeated. Needs a write transaction of the index."""
        key = install.key
        sha256 = install.sha256
        content = self._files.read_blob(sha256)
        # A repeated call must not write the file again, which would make the new net the backup.
        if not file_content_equals(self._files.canonical_path(key), content):
            self._files.write_canonical(key, content)
        self._files.link_to_canonical(key)
        _move_to_production(tables, install)
        tables.unblock_digest(sha256)  # only force installs a blocked digest
        tables.remove_pending_install(install)

    def _abandon_install(self, key: ConfigKey) -> None:
        """Remove the record of an install that has not replaced the canonical file yet."""
        with self._index.write_transaction() as tables:
            for install in tables.pending_installs(key):
                if file_sha256(self._files.canonical_path(key)) != install.sha256:
                    tables.remove_pending_install(install)

    # ---- repairing ----

    def _register_unindexed_files(self, now: datetime) -> Iterator[str]:
        """Register undamaged files that the index lacks; leaves the others for `check` to report."""
        with self._index.read_transaction() as tables:
            indexed_digests = {version.sha256 for version in tables.versions()}
        headers = []
        for path in self._files.list_blobs():
            if path.stem in indexed_digests or file_sha256(path) != path.stem:
                continue
            with suppress(StorageError):
                headers.append((_load_and_verify(path, path.stem, None).head, path))

        # Register the oldest net first, so that the version numbers follow the order of training.
        for _, path in sorted(headers, key=lambda pair: (pair[0].trained_at, pair[0].version, pair[1].name)):
            version = self.register(path, now)
            yield f"indexed {path.stem[:16]} as {version.key} version {version.version}"

    def _repair_production(self, tables: RegistryTables, key: ConfigKey, now: datetime) -> Iterator[str]:
        production = tables.production_version(key)
        canonical_digest = file_sha256(self._files.canonical_path(key))
        if production is None and canonical_digest is not None:
            production = tables.find_by_digest(canonical_digest)
            if production is None or production.key != key:
                return
            _move_to_production(
                tables, PendingInstall(key, canonical_digest, now, "found as canonical file", restores=False)
            )
            yield f"marked {key} version {production.version} as in production, because the canonical file contains it"
        if production is None:
            return

        # The version's file and the canonical file are copies, so either can restore the other.
        blob = self._files.blob_path(production.sha256)
        sha256 = production.sha256
        if file_sha256(blob) != sha256 and canonical_digest == sha256:
            self._files.add_blob(sha256, read_bounded(self._files.canonical_path(key), SIZE_MAX))
            yield f"recreated {blob.name} from the canonical file"
        if canonical_digest is None and file_sha256(blob) == sha256:
            self._files.write_canonical(key, self._files.read_blob(sha256))
            yield f"recreated {self._files.canonical_path(key).name}"
        if self._files.canonical_path(key).exists() and not self._files.is_link_valid(key):
            self._files.link_to_canonical(key)
            yield f"recreated {self._files.best_symlink_path(key).name}"


def _load_and_verify(path: Path, sha256: str, key: ConfigKey | None) -> CheckpointDescription:
    """Read a checkpoint with its weights. Raises StorageError if its digest is not `sha256`, or the net is unusable."""
    from ringrift_core.nn.formats.checkpoint import load_checkpoint  # noqa: PLC0415 - torch takes seconds to import
    from ringrift_core.nn.overflow_check import require_finite_outputs  # noqa: PLC0415

    checkpoint = load_checkpoint(path, key)
    if checkpoint.sha256 != sha256:
        raise StorageError("changed while being read: register it once it is fully written", path=path)
    if not checkpoint.is_standard:
        raise StorageError("not a standard checkpoint; convert it with `ringrift net new --from`", path=path)
    require_finite_outputs(path, checkpoint.net)
    return CheckpointDescription(
        checkpoint.net.key, checkpoint.net.arch.name, checkpoint.head, checkpoint.net.arch.version
    )


def _convert_checkpoint(path: Path, content: bytes, key: ConfigKey | None) -> tuple[CheckpointDescription, bytes]:
    """Convert a net to the standard checkpoint that nodes exchange. Equal content always gives equal bytes."""
    from ringrift_core.nn.formats.checkpoint import encode_checkpoint, parse_checkpoint  # noqa: PLC0415
    from ringrift_core.nn.overflow_check import require_finite_outputs  # noqa: PLC0415

    checkpoint = parse_checkpoint(path, content, key)
    net = checkpoint.net
    header = checkpoint.head
    require_finite_outputs(path, net)
    standard = content if checkpoint.is_standard else encode_checkpoint(path, net, header)
    return CheckpointDescription(net.key, net.arch.name, header, net.arch.version), standard


def _build_model_version(
    tables: RegistryTables,
    description: CheckpointDescription,
    sha256: str,
    size_bytes: int,
    stage: Stage,
    now: datetime,
) -> ModelVersion:
    key = description.key
    header = description.head
    return ModelVersion(
        key=key,
        version=tables.next_version_number(key),
        sha256=sha256,
        size_bytes=size_bytes,
        stage=stage,
        arch=description.arch,
        rules_digest=RULES_DIGEST,
        label=header.version,
        trained_at=header.trained_at,
        elo=header.elo,
        parent=header.parent,
        data=header.data,
        train=header.train,
        gauntlet=header.gauntlet,
        registered_at=now,
    )


def _require_version(tables: RegistryTables, key: ConfigKey, version: int) -> ModelVersion:
    model = tables.get_version(key, version)
    if model is None:
        count = len(tables.versions(key))
        raise InvalidArgumentError(
            f"unknown version {version} of {key}; it has {count} version{'' if count == 1 else 's'}"
        )
    return model


def _check_installable(tables: RegistryTables, model: ModelVersion, *, force: bool) -> None:
    block_reason = tables.blocked_digests().get(model.sha256)
    if block_reason is not None and not force:
        raise PreconditionError(f"{model.key} version {model.version} ({model.sha256}) is blocked: {block_reason}")
    if model.stage is Stage.REJECTED and not force:
        raise PreconditionError(f"{model.key} version {model.version} ({model.sha256}) was rejected")


def _move_to_production(tables: RegistryTables, install: PendingInstall) -> None:
    old_version = tables.production_version(install.key)
    new_version = tables.find_by_digest(install.sha256)
    if old_version is not None and old_version.sha256 != install.sha256:
        tables.set_stage(
            old_version, Stage.ARCHIVED, install.at, f"replaced by {install.sha256[:16]}: {install.reason}"
        )
    if new_version is not None and new_version.stage is not Stage.PRODUCTION:
        tables.set_stage(new_version, Stage.PRODUCTION, install.at, install.reason)


def _validate_reason(reason: str) -> None:
    if not reason.strip() or len(reason) > REASON_MAX:
        raise InvalidArgumentError(f"provide a reason of 1 to {REASON_MAX} characters")
