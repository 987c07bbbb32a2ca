"""MODEL_SYNC: fetches the champions and gauntlet results that a node needs, and monitors their installation.

The leader also fetches the current nets, the next champions, and the matches of their gauntlets, so it knows that these
files exist. A net that no node can send for LOST_S is lost, and the leader continues without it; a download that makes
progress, or waits for its turn, does not count. Rented machines skip large champions
(learning/traffic_budgets.py). Own nodes also fetch the other nets that must survive (managers/essentials.py), so
that each of them can make a complete backup.

A node that lacks a champion fetches it as its sync strategy says (`FileExchangeContext.fetch_net`); every strategy also
works without a leader. MODEL_DISTRIBUTION (managers/promotion/installer.py) installs the files, and
AUTO_PROMOTION reads the gauntlets; both wait for what is not here.
"""

import asyncio
import logging
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain
from time import monotonic

from managers.audit.trust import node_that_trained_net
from managers.cluster.download_reports import PendingNetDownload
from managers.deciders.learning.promotion_controller import newest_passed_net
from managers.deciders.learning.traffic_budgets import should_install_champions
from managers.essentials import essential_nets
from managers.files.file_ref import FileKind
from managers.files.records import PlannedDownload
from managers.local_node import LocalNode
from managers.machine.node_folder import NodeFolder
from managers.runtime.condition import ConditionType
from managers.runtime.duties import DutySpec
from managers.runtime.every import periodic_service
from managers.state.cluster_state import ClusterState, is_large_cluster
from managers.state.records.tasks import GauntletOutcome
from p2p.exchange.context import FileExchangeContext, champion_digests, current_leader
from p2p.exchange.replication.sync_progress import SyncPassTracker
from p2p.exchange.retention.net_eviction import experiment_nets
from p2p.exchange.transfer.download_installer import find_local_file
from p2p.exchange.transfer.parallel_download import FetchError
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.gauntlet_result import read_gauntlet

DEADLINE_MIN_S = 600.0  # time without a new chunk that counts as a stall; a download may have to wait for its turn
DISTRIBUTION = DutySpec(
    "distribution",
    ConditionType.DISTRIBUTION_STALLED,
    "Installing the champion",
    "Check this node's disk, and that a node with the net is reachable. See MODEL_SYNC in logs/coordination.log.",
)
PASS_S = 1.0
STEP_S = 900.0  # timeout of one pass, including its fetches
TURN_S = 30.0  # a pass starts no fetch after this long, so that the next pass sees what is missing by then
LOST_S = 60.0  # how long the leader waits for a net that no node sends, before it continues without it
PAUSE_PASSES = 10  # passes that leave a file out after its fetch has failed
EPHEMERAL_PAUSE_PASSES = 3
UNLISTED_TRIES = 3  # a node lists a result only some seconds after reporting it, so this many tries may fail
ARCHIVE_PAUSE_PASSES = 600  # a user may have named a net that no node has any more
REST_PASSES = 10  # passes between two disk scans, while nothing is missing and the state does not change

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class MissingFile:
    """A file that this node needs.

    `name` is the digest of a net, or the stem of a gauntlet or match. `maker` is the node that produced the file.
    """

    kind: FileKind
    game: str
    name: str
    maker: str | None
    is_archival: bool = False  # needed only for backups, so it is fetched last


@dataclass(frozen=True, slots=True)
class FetchFailureStreak:
    """The failed attempts to fetch a net since the last one that made progress; times are monotonic seconds."""

    first_at: float
    last_at: float
    share: float  # how much of the file had arrived


class ModelReplicator:
    """Fetches champions and gauntlets."""

    what = "models"

    def __init__(self, files: FileExchangeContext) -> None:
        self._files = files
        self._node = files.node
        self._paused: dict[MissingFile, int] = {}  # passes left before each file is tried again
        self._problems: dict[MissingFile, str] = {}  # why the latest attempt to fetch a file failed
        self._failed_tries: dict[MissingFile, int] = {}
        self._here: frozenset[str] = frozenset()  # the champions' nets that are here, as of the latest pass
        self._complete: ClusterState | None = None  # the state for which no file was missing
        self._failures: dict[str, FetchFailureStreak] = {}  # by net
        self._served_at: dict[str, float] = {}  # when a net of each configuration was last requested
        self.wake_installer: Callable[[], None] = lambda: None
        self.passes = SyncPassTracker()
        self.service = periodic_service(
            "MODEL_SYNC", PASS_S, self.fetch_missing, timeout_s=STEP_S, wake=self.passes.wake, min_interval_s=0.2
        )

    def wake_on_new_champion(self, before: ClusterState, after: ClusterState) -> None:
        """Fetch a new champion without waiting for the next pass, if its strategy is ephemeral."""
        if before.learners is not after.learners:
            promoted = champion_digests(after).items() - champion_digests(before).items()
            if any(self._uses_ephemeral_strategy(game, sha256) for game, sha256 in promoted):
                self.passes.wake.set()

    def _uses_ephemeral_strategy(self, game: str, sha256: str) -> bool:
        return self._files.choose_sync_strategy(game, sha256) == "ephemeral"

    async def fetch_missing(self) -> int:
        """Fetch what is missing, and return how many files arrived."""
        self.passes.start_pass()
        return self.passes.finish_pass(await self._run_pass())

    async def _run_pass(self) -> int:
        state = self._node.state
        if state is self._complete and self.passes.started % REST_PASSES:
            return 0

        others = self._files.live_peers()
        missing = await asyncio.to_thread(self._list_missing_files, state)

        # Forget the failures and pauses of files that are no longer missing.
        nets = {missing_file.name for missing_file in missing if missing_file.kind == "net"}
        self._failures = {net: failures for net, failures in self._failures.items() if net in nets}
        if not others:  # no node could send them
            for net in nets:
                self._record_failure(net)
        self._complete = None if missing else state
        self._paused = {file: passes - 1 for file, passes in self._paused.items() if file in missing and passes > 1}
        self._problems = {file: problem for file, problem in self._problems.items() if file in missing}
        self._failed_tries = {file: tries for file, tries in self._failed_tries.items() if file in missing}
        self._here = frozenset(champion_digests(state).values()) - {file.name for file in missing}

        fetched_count = 0
        deadline = monotonic() + TURN_S
        for file in sorted(missing, key=self._fetch_priority):
            if others and file not in self._paused and monotonic() < deadline:
                fetched_count += await self._try_fetch(file, others)
        return fetched_count

    def _fetch_priority(self, file: MissingFile) -> tuple[bool, bool, float]:
        """Return a sort key: archival files last, results before nets, and the least recently served game first."""
        return file.is_archival, file.kind == "net", self._served_at.get(file.game, 0.0)

    @property
    def unfetchable_nets(self) -> frozenset[str]:
        """The nets whose downloads have kept failing, without progress, for LOST_S."""
        return frozenset(net for net, streak in self._failures.items() if streak.last_at - streak.first_at >= LOST_S)

    def _record_failure(self, sha256: str) -> None:
        """Extend a net's streak of failed fetches, or start a new streak if more of the file has arrived."""
        now = monotonic()
        old_streak = self._failures.get(sha256)
        download = self._files.fetcher.incoming.get(sha256)
        share = 0.0 if download is None else download.received_fraction
        streak = FetchFailureStreak(now, now, share)
        if old_streak is not None and share <= old_streak.share:
            streak = replace(old_streak, last_at=now)
        self._failures = {**self._failures, sha256: streak}  # a new dict, because deciders read it in a thread

    def planned_fetches(self) -> Iterator[PlannedDownload]:
        """Yield the files that the next passes will fetch. Reads the disk."""
        for file in self._list_missing_files(self._node.state):
            nodes = self._files.peers.holders_of_digest_prefix(file.name) or ((file.maker,) if file.maker else ())
            yield PlannedDownload(kind=file.kind, game=file.game, name=file.name, nodes=nodes)

    def download_progress(self, sha256: str) -> PendingNetDownload:
        """Return how much of a champion's net is here, and why the latest attempt to fetch it failed."""
        file = self._files.fetcher.incoming.get(sha256)
        if sha256 in self._here:
            share = 1.0
        elif file is None:
            share = 0.0
        else:
            share = file.received_fraction
        problem = next((problem for file, problem in self._problems.items() if file.name == sha256), "")
        return PendingNetDownload(share=share, problem=problem)

    def _list_missing_files(self, state: ClusterState) -> list[MissingFile]:
        """Return the files that this node needs, given its role, but does not have. Reads the disk."""
        needed_files = files_all_nodes_need(state)
        if current_leader(state) == self._node.name:
            needed_files = chain(needed_files, files_leader_needs(state, self._node.folder))
        elif not should_install_champions(state, self._node.name):
            return []
        elif is_large_cluster(state) and self._node.name not in state.voters:  # it cannot be the next leader
            needed_files = (file for file in needed_files if file.kind == "net")

        files = {file.name: file for file in needed_files}
        if self._node.name in state.acting_voters:
            experiment_files = (MissingFile("net", game, net, None) for net, game in experiment_nets(state).items())
            files |= {file.name: file for file in experiment_files if file.name not in files}
        if not state.is_guest(self._node.name):
            files |= {file.name: file for file in files_own_nodes_need(state) if file.name not in files}

        folder = self._node.folder
        return [file for file in files.values() if find_local_file(folder, file.name, file.kind, file.game) is None]

    async def _try_fetch(self, file: MissingFile, others: frozenset[str]) -> bool:
        try:
            if file.kind == "net":
                await self._fetch_net(file)
            else:
                await self._fetch_result_file(file, others)
        except (FetchError, StorageError) as error:
            self._failed_tries[file] = self._failed_tries.get(file, 0) + 1
            is_routine = isinstance(error, FetchError) and self._may_be_unlisted(file)
            self._paused[file] = self._pause_passes(file)
            self._problems[file] = str(error)
            if file.kind == "net" and isinstance(error, FetchError):  # else the fault is this node's
                self._record_failure(file.name)
            self.passes.record_problem(str(error))
            logger.log(logging.INFO if is_routine else logging.WARNING, "MODEL_SYNC: %s", error)
            return False
        logger.info("MODEL_SYNC: received %s %s of %s from another node", file.kind, file.name[:16], file.game)
        return True

    def _may_be_unlisted(self, file: MissingFile) -> bool:
        """Whether a result that could not be fetched may just be too new."""
        return file.kind != "net" and self._failed_tries[file] <= UNLISTED_TRIES

    def _pause_passes(self, file: MissingFile) -> int:
        """Return for how many passes a file is skipped after its fetch has failed."""
        if self._may_be_unlisted(file):
            return self._failed_tries[file]  # short, because a promotion is waiting
        if file.is_archival and file in self._problems:
            return ARCHIVE_PAUSE_PASSES
        return EPHEMERAL_PAUSE_PASSES if self._uses_ephemeral_strategy(file.game, file.name) else PAUSE_PASSES

    async def _fetch_net(self, file: MissingFile) -> None:
        """Fetch a net. After a failure the leader polls all nodes for it, so that others can get it from there."""
        self._served_at[file.game] = monotonic()
        if file in self._problems and current_leader(self._node.state) == self._node.name:
            alive = self._files.live_nodes()
            # Audited guests are left out, because their many manifests would saturate the leader's link. `fetch_net`
            # tries those that play this configuration anyway.
            await self._files.peers.refresh(alive.without_audited_guests.nodes - {alive.me})
        await self._files.fetch_net(file.game, file.name)
        if self._uses_ephemeral_strategy(file.game, file.name):
            self.wake_installer()

    async def _fetch_result_file(self, file: MissingFile, others: frozenset[str]) -> None:
        listing = self._files.peers.find_by_digest_prefix(file.kind, file.game, file.name)
        # If no known manifest lists the file, poll its maker, and then all nodes.
        for nodes in (others & {file.maker}, others):
            if listing is None:
                await self._files.peers.refresh(nodes)
                listing = self._files.peers.find_by_digest_prefix(file.kind, file.game, file.name)
        if listing is None:
            raise FetchError(f"{file.kind} {file.name} of {file.game} was not found on {', '.join(sorted(others))}")

        ref, holders = listing
        ordered = sorted(holders, key=lambda node: node != file.maker)
        await self._files.fetcher.fetch(ref.sha256, file.kind, file.game, ordered, ref)


class ChampionInstallMonitor:
    """Tracks the installation of champions as a duty, so that a stall is reported whichever step causes it."""

    def __init__(self, node: LocalNode, get_awaited: Callable[[], Mapping[str, PendingNetDownload]]) -> None:
        """Register the duty of distribution.

        `get_awaited` returns the champions that are not installed yet, by digest.
        """
        self._node = node
        self._get_awaited = get_awaited
        self._shares: dict[str, float] = {}  # the largest downloaded fraction so far, by awaited net
        self._installed = set[str]()
        self._duty = node.duties.register(
            DISTRIBUTION,
            lambda: max(DEADLINE_MIN_S, node.settings.promotion.distribution_timeout_seconds),
            is_pending=lambda: bool(self._shares),
            is_blocked=node.is_write_blocked,
        )

    def record_progress(self) -> None:
        """Record installations, downloaded chunks and failed downloads."""
        awaited = self._get_awaited()
        installed = set(self._node.installer.installed.values())
        errors = [net.problem for net in awaited.values() if net.problem]
        if errors:
            self._duty.record_failure(errors[0])
        elif installed - self._installed:
            self._duty.record_success()
        # A complete file does not count as progress: with frequent promotions that would hide a broken installer.
        if any(self._shares.get(sha256, 0.0) < net.share < 1 for sha256, net in awaited.items()):
            self._duty.record_progress()
        self._shares = {sha256: max(net.share, self._shares.get(sha256, 0.0)) for sha256, net in awaited.items()}
        self._installed = installed


def files_all_nodes_need(state: ClusterState) -> Iterator[MissingFile]:
    """Yield the files that every node should have. Pure."""
    for learner in state.learners.values():
        if (champion := learner.champion) is not None:
            yield MissingFile("net", learner.game, champion, node_that_trained_net(state, learner.game, champion))
        net = newest_passed_net(learner)
        if net is not None and net.gauntlet is not None:
            yield MissingFile("gauntlet", learner.game, net.gauntlet, _find_gauntlet_node(state, net.gauntlet))


def files_own_nodes_need(state: ClusterState) -> Iterator[MissingFile]:
    """Yield the nets that a complete backup must contain. Pure."""
    for sha256, net in essential_nets(state).items():
        trainer = node_that_trained_net(state, net.game, sha256)
        yield MissingFile("net", net.game, sha256, trainer, is_archival=True)


def files_leader_needs(state: ClusterState, folder: NodeFolder) -> Iterator[MissingFile]:
    """Yield the further files that only the leader needs. Reads the gauntlets that are on this node."""
    for learner in state.learners.values():
        if learner.current is not None:
            trainer = node_that_trained_net(state, learner.game, learner.current)
            yield MissingFile("net", learner.game, learner.current, trainer)
        net = newest_passed_net(learner)
        if net is None or net.gauntlet is None:
            continue
        yield MissingFile("net", learner.game, net.sha256, node_that_trained_net(state, learner.game, net.sha256))
        with suppress(StorageError):  # the gauntlet's file has not arrived yet
            for matchup in read_gauntlet(folder.gauntlet(learner.game, net.gauntlet)).rows:
                yield MissingFile("match", learner.game, matchup.match, _find_gauntlet_node(state, net.gauntlet))


def _find_gauntlet_node(state: ClusterState, stem: str) -> str | None:
    jobs = reversed(state.jobs.finished.values())
    return next(
        (job.node for job in jobs if isinstance(job.outcome, GauntletOutcome) and job.outcome.result == stem), None
    )
