"""ModelInstaller: installs the champions of the state as the canonical files of this node.

A champion is installed as soon as its net is on this node; the service MODEL_SYNC fetches it from others. A canonical
file whose digest is not that of the installed net is reported at once, but kept for REINSTALL_AFTER_S, because a person
may have put it there. Then the champion is installed again, and the unexpected file becomes the backup.
"""

import asyncio
import hashlib
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

from managers.deciders.learning.rollback_manager import get_rollback_history, utc_datetime
from managers.deciders.learning.traffic_budgets import should_install_champions
from managers.machine.node_folder import NodeFolder
from managers.promotion.net_versions import NetVersionResolver
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.live_settings import LiveSettings
from managers.serving.champion_ratings import recent_champion_ratings
from managers.state.cluster_state import ClusterState
from managers.state.records.base import truncate
from managers.state.records.learners import Learner
from ringrift_core.errors import RingriftError, RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry, RollbackEvent, read_history, write_history
from ringrift_core.registry.model_files import file_sha256, write_verified
from ringrift_core.serving.ratings_file import RATINGS_FILE, encode_ratings
from ringrift_core.storage import UnreadableError

INSTALL_S = 10.0  # how long callers wait for the installation of a net that this node has
INSTALL_CHECK_S = 0.1
REINSTALL_AFTER_S = 900.0  # an unexpected canonical file is replaced after this time
REMEDIES = {  # by the reason of a condition; Awaited, Installed and Repaired need no remedy
    "Missing": "start a node that has the net, or restore it from a backup",
    "Damaged": "to keep this file, promote it with `ringrift promote`",
    "Failed": "check the free space and the permissions of the models folder",
}


def champion_file_condition(reason: str, message: str, game: str, sha256: str | None = None) -> Condition:
    """Build a condition about a champion's canonical file. Its subject is the digest, if one is known."""
    return Condition(
        type=ConditionType.CHAMPION_NOT_INSTALLED,
        reason=reason,
        severity=Severity.WARNING if reason in REMEDIES else Severity.INFO,
        message=message,
        remedy=REMEDIES.get(reason, ""),
        game=game,
        subject=sha256 or "",
    )


class ModelInstaller:
    """Installs and checks canonical files; every method blocks on the disk, so call it in a thread."""

    def __init__(self, settings: LiveSettings, folder: NodeFolder) -> None:
        self._settings = settings
        self._folder = folder
        self.registry = ModelRegistry(folder.models)
        self._unexpected_since: dict[str, float] = {}  # since when the canonical file is unexpected, by configuration
        self._missing_since: dict[str, float] = {}  # since when a champion's net is not here, by configuration
        self._staged: dict[str, str] = {}  # digest of the net in the staging folder, by configuration
        self.installed: Mapping[str, str] = {}  # digest of the canonical file as last seen, by configuration
        self._failures: Mapping[str | None, str] = {}  # why the latest attempt has failed, by the champion's digest

    def repair_registry(self, now: float) -> tuple[Condition, ...]:
        """Repair the registry after an interrupted write. Call it before jobs begin."""
        try:
            repairs = self.registry.repair(utc_datetime(now)) if self._folder.models.exists() else ()
            return tuple(champion_file_condition("Repaired", text, "registry") for text in repairs)
        except RingriftError as error:
            return (champion_file_condition("Failed", str(error), "registry"),)

    def install_champions(self, state: ClusterState, now: float) -> tuple[Condition, ...]:
        """Install the champions that are not installed yet, and return conditions that report what has happened.

        This also brings the ratings file, the registry's blocked nets and the rollback history up to date.
        """
        conditions: list[Condition] = []
        is_installing = should_install_champions(state, self._settings.current.node.node_id)
        learners = list(state.learners.values()) if is_installing else []
        try:
            self._write_ratings(learners)  # first, so that a server never finds a weak champion without its rating
        except StorageError as error:
            conditions.append(champion_file_condition("Failed", str(error), "registry"))

        # A joining node may get a state in which it is not a member yet.
        is_alone = state.members.keys() <= {self._settings.current.node.node_id}
        failures = {}
        for learner in learners:
            try:
                conditions += self._install_champion(learner, now, is_alone=is_alone)
            except RingriftError as error:
                conditions.append(champion_file_condition("Failed", str(error), learner.game, learner.champion))
                failures[learner.champion] = str(error)
        self._failures = failures

        try:
            self._write_rollback_history(state)
        except StorageError as error:
            conditions += [
                champion_file_condition("Failed", str(error), learner.game)
                for learner in state.learners.values()
                if learner.rollbacks
            ]
        return tuple(conditions)

    def verify_installed(self, state: ClusterState, now: float) -> tuple[Condition, ...]:
        """Compare the digests of the canonical files with the champions."""
        return tuple(
            condition for learner in state.learners.values() for condition in self._verify_champion_file(learner, now)
        )

    def _install_champion(self, learner: Learner, now: float, *, is_alone: bool) -> Iterator[Condition]:
        """Make the registry of one game agree with the state: block its blocked nets, and install its champion."""
        key = ConfigKey.parse(learner.game)
        timestamp = utc_datetime(now)
        blocked_nets = self.registry.blocked() if learner.blocked else {}
        for sha256, reason in learner.blocked.items():
            if sha256 not in blocked_nets:
                self.registry.block(sha256, reason or "blocked", timestamp)

        reign = learner.current_reign
        production_net = self.registry.production(key)
        if reign is None:
            return

        # Install the champion if another net is installed. `find` fails until the net has reached this node.
        if production_net is None or production_net.sha256 != reign.sha256:
            try:
                version = self.registry.find(reign.sha256)
            except RulesError:
                yield self._missing_net_condition(learner.game, reign.sha256, now, is_alone=is_alone)
                return
            self.registry.install(key, version.version, timestamp, reign.reason or reign.kind, force=True)
            self._record_digest(learner.game, reign.sha256)
            yield champion_file_condition("Installed", f"{reign.kind}: {reign.reason}", learner.game, reign.sha256)

        self._missing_since.pop(learner.game, None)
        if self._settings.current.promotion.sync_staging:
            self._copy_to_staging(key, reign.sha256)

    def _missing_net_condition(self, game: str, sha256: str, now: float, *, is_alone: bool) -> Condition:
        """Report that this node lacks a champion's net: as Awaited while others may still send it, then as Missing."""
        text = "this node does not have the champion's net yet"
        if is_alone:
            return champion_file_condition("Missing", text, game, sha256)
        timeout_s = self._settings.current.promotion.distribution_timeout_seconds
        if now - self._missing_since.setdefault(game, now) < timeout_s:
            text = "the champion's net is being copied from another node"
            return champion_file_condition("Awaited", text, game, sha256)
        text = f"{text}, and no node is sending it: see MODEL_SYNC in logs/coordination.log"
        return champion_file_condition("Missing", text, game, sha256)

    def _verify_champion_file(self, learner: Learner, now: float) -> Iterator[Condition]:
        """Report a canonical file that was changed or deleted, and reinstall it after REINSTALL_AFTER_S."""
        key = ConfigKey.parse(learner.game)
        path = self.registry.files.canonical_path(key)
        try:
            production_net = self.registry.production(key)
            digest = file_sha256(path)
        except StorageError as error:
            yield champion_file_condition("Failed", str(error), learner.game)
            return
        self._record_digest(learner.game, digest)
        if production_net is None or digest == production_net.sha256 or production_net.sha256 != learner.champion:
            self._unexpected_since.pop(learner.game, None)
            return

        # A person may have put the file there, so it is only reported at first.
        unexpected_since = self._unexpected_since.setdefault(learner.game, now)
        left_s = unexpected_since + REINSTALL_AFTER_S - now
        problem = "is missing" if digest is None else f"has the digest {digest[:16]}"
        text = f"{path.name} {problem}, the champion is {production_net.sha256[:16]}"
        if left_s > 0:
            message = f"{text}; it will be reinstalled in {left_s:.0f} s"
            yield champion_file_condition("Damaged", message, learner.game, digest)
            return

        try:
            reason = "the champion's file was damaged"
            self.registry.install(key, production_net.version, utc_datetime(now), reason, force=True)
        except RingriftError as error:
            yield champion_file_condition("Failed", f"{text}; {error}", learner.game, digest)
            return
        del self._unexpected_since[learner.game]
        self._record_digest(learner.game, production_net.sha256)
        yield champion_file_condition("Installed", f"{text}; reinstalled", learner.game, production_net.sha256)

    def _record_digest(self, game: str, sha256: str | None) -> None:
        """Record the digest of a canonical file. The mapping is replaced, because another thread may be reading it."""
        other_digests = {name: digest for name, digest in self.installed.items() if name != game}
        self.installed = other_digests if sha256 is None else {**other_digests, game: sha256}

    def path_if_installed(self, game: str, sha256: str) -> str | None:
        """Return the canonical file of a configuration, if it holds this net."""
        is_installed = self.installed.get(game) == sha256
        return str(self.registry.files.canonical_path(ConfigKey.parse(game))) if is_installed else None

    def describe_failure(self, game: str, sha256: str) -> str | None:
        """Return why a champion is not installed, and what to do, if the latest attempt to install it has failed."""
        error = self._failures.get(sha256)
        if error is None or self.installed.get(game) == sha256:
            return None
        node = self._settings.current.node.node_id
        return truncate(f"the net is champion, but {node} cannot install it: {error}; {REMEDIES['Failed']}")

    async def wait_installed(self, game: str, sha256: str, timeout_s: float = INSTALL_S) -> str | None:
        """Wait until a net is installed as the canonical one, and return its path.

        Returns None if it is not in time, or if its installation has failed.
        """
        deadline = asyncio.get_running_loop().time() + timeout_s
        while True:
            path = self.path_if_installed(game, sha256)
            if path is not None or sha256 in self._failures or asyncio.get_running_loop().time() >= deadline:
                return path
            await asyncio.sleep(INSTALL_CHECK_S)

    @property
    def _staging_folder(self) -> Path:
        return self._settings.current.promotion.staging_dir or self._folder.root / "staging"

    def _write_ratings(self, learners: Collection[Learner]) -> None:
        """Keep the ratings beside the canonical files, for `ringrift serve --follow FOLDER`."""
        ratings = recent_champion_ratings(learners)
        if not ratings:
            return
        content = encode_ratings(ratings)
        folders = [self._folder.models]
        if self._settings.current.promotion.sync_staging:
            folders.append(self._staging_folder)
        for folder in folders:
            if file_sha256(folder / RATINGS_FILE) != hashlib.sha256(content).hexdigest():
                write_verified(folder / RATINGS_FILE, content)

    def _copy_to_staging(self, key: ConfigKey, sha256: str) -> None:
        if self._staged.get(str(key)) == sha256:
            return
        source = self.registry.files.canonical_path(key)
        target = self._staging_folder / source.name
        if file_sha256(target) != sha256:
            write_verified(target, self.registry.content(sha256))
        self._staged[str(key)] = sha256

    def _write_rollback_history(self, state: ClusterState) -> None:
        """Write the state's rollbacks to the history file, if they are not what it holds."""
        learners = state.learners.values()
        if not any(learner.rollbacks for learner in learners):
            return
        events = self.rollback_history(learners)
        if events != self._read_rollback_history():
            write_history(self._folder.rollback_history, events)

    def rollback_history(self, learners: Collection[Learner]) -> tuple[RollbackEvent, ...]:
        """Return the rollbacks in the state, newest first. Those in the history file stay as they were written."""
        stored_events = {_event_key(event): event for event in self._read_rollback_history()}
        versions: dict[str, int] = {}
        for learner in learners:
            if any(_event_key(event) not in stored_events for event in get_rollback_history([learner])):
                versions |= NetVersionResolver(learner, self.registry).generations
        return tuple(stored_events.get(_event_key(event), event) for event in get_rollback_history(learners, versions))

    def _read_rollback_history(self) -> tuple[RollbackEvent, ...]:
        try:
            return read_history(self._folder.rollback_history)
        except UnreadableError:
            raise
        except StorageError:
            return ()  # a damaged file is rebuilt from the state


def _event_key(event: RollbackEvent) -> tuple[object, ...]:
    return event.timestamp, event.from_sha256, event.to_sha256
