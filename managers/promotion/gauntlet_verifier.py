"""Verifies the gauntlets that guests have played, and takes refuted or withdrawn matches out of the ratings.

A net trained by a guest must be on this node before it becomes champion, which means that it has been read in full
(net_importer.py). A gauntlet that guests have played, in whole or in part, is checked with its matches by a child
process (ringrift_core/jobs/verification.py), whether the net has passed or not. Nets and games from the
cluster's own machines need neither check. Checks share a time budget (time_budget.py). Configurations take
turns, and a gauntlet that is still waiting gives its place to a newer one with the same verdict.

On every node, the matches of withdrawn guests and of refuted gauntlets are taken out of the ratings. Their files stay,
because a person may restore a guest, and because gauntlet results refer to them.
"""

import asyncio
import logging
import shutil
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from math import inf
from time import monotonic

from managers.audit.canary_games import GetWithdrawn
from managers.audit.time_budget import new_verification_budget, verification_time_limit_s
from managers.audit.trust import Quarantine, is_trusted_net
from managers.deciders.learning.promotion_controller import PromotionBlocker
from managers.deciders.scheduling.gauntlet_parts import find_gauntlet_part_jobs, part_chunk
from managers.jobs.node_context import LOCAL_JOB_PREFIX
from managers.jobs.progress_estimator import gauntlet_opponent_roles
from managers.jobs.spec_builder import build_job_spec
from managers.machine.node_folder import NodeFolder
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.cluster_state import ClusterState
from managers.state.ports import JobProcess, Launcher, LaunchRequest, StateSource
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.learners import Learner, NetRecord
from managers.state.records.tasks import CanaryOutcome, GauntletOutcome, GauntletTask
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult, read_gauntlet
from ringrift_core.evaluation.gate.sprt import SprtOutcome
from ringrift_core.evaluation.matches.match_file import read_rating_exclusions, write_rating_exclusions
from ringrift_core.jobs.spec import GauntletSpec, GauntletVerificationSpec

REFUTED = "refuted"  # the reason for excluding a match of a refuted gauntlet; other exclusions name a guest
POLL_S = 1.0
MISSING_S = 600.0  # a gauntlet whose files do not arrive within this time counts as refuted
CHECK_S = 1800.0  # timeout of one check; most take seconds
POLL_TIMEOUT_S = 4 * CHECK_S  # timeout of one pass over all waiting gauntlets
RETRY_S = 60.0  # delay before retrying a check that could not run, or a failed update of the unrated matches
KNOWN_MAX = 1000  # how many verification results are remembered
BLOCKS_MAX = 1 << 30  # beyond the last block of any matchup
VERIFYING = PromotionBlocker("verifying the gauntlet games that other machines played")
BlockRange = tuple[int, int, int]  # index of a matchup, its first block, and the one after the last

logger = logging.getLogger(__name__)


class GauntletVerifier:
    """This node's verification results for gauntlets that guests have played; `service` runs the checks."""

    def __init__(
        self,
        folder: NodeFolder,
        launcher: Launcher,
        source: StateSource,
        quarantine: Quarantine,
        clock: Callable[[], float] = monotonic,
        withdrawn: GetWithdrawn = dict,
    ) -> None:
        self._folder = folder
        self._launcher = launcher
        self._source = source
        self._quarantine = quarantine
        self._clock = clock
        self._withdrawn = withdrawn
        self._listed: tuple[object, ...] = ()  # the inputs from which the lists of unrated matches were last built
        self._relist_at = inf  # when a failed update of those lists is retried
        self._budget = new_verification_budget()
        self._wanted: dict[tuple[str, str], tuple[str, Job]] = {}  # result stems and jobs, by game and verdict
        self._faults: dict[str, str] = {}  # by the stem of the result: what is wrong, "" if it passes
        self._requested_at: dict[str, float] = {}

    @property
    def service(self) -> Service:
        """The service that makes the checks that `find_promotion_blocker` needs."""
        return Service(name="EVIDENCE", run=self._verification_loop)

    def is_refuted(self, learner: Learner, net: NetRecord) -> bool:
        """Return whether the verdict on a net has failed verification, as far as this node knows so far."""
        state = self._source.state
        job = state.jobs.find_finished_gauntlet(net.sha256, net.gauntlet) if state.guest_origins(learner.game) else None
        return job is not None and bool(self._lookup_fault(job))

    def read_result(self, game: str, stem: str) -> GauntletResult:
        """Read a stored gauntlet. Raises StorageError if it is not here or damaged."""
        return read_gauntlet(self._folder.gauntlet(game, stem))

    def find_promotion_blocker(self, learner: Learner, net: NetRecord) -> PromotionBlocker | None:
        """Return what keeps a net from becoming champion, for now or for good, or None if nothing does."""
        state = self._source.state
        if not is_trusted_net(state, net.sha256) and not self._folder.net(net.sha256).exists():
            return PromotionBlocker(f"none of the cluster's own machines has checked the net {net.sha256[:16]} yet")
        if net.gauntlet is None:
            return None

        job = state.jobs.find_finished_gauntlet(net.sha256, net.gauntlet)
        if job is None and not state.guest_origins(learner.game):
            return None  # only the cluster's own machines have ever been members
        if job is None:
            reason = "the machine that played its gauntlet is no longer known: request another gauntlet"
            return PromotionBlocker(reason, is_final=True)
        fault = self._lookup_fault(job)
        if fault is None:
            return VERIFYING
        if not fault:
            return None
        return PromotionBlocker(f"the gauntlet from {job.node} failed verification: {fault}", is_final=True)

    def _lookup_fault(self, job: Job) -> str | None:
        """Return what is wrong with a gauntlet, or "" if nothing is.

        If it has not been verified yet, queue it for verification and return None.
        """
        assert isinstance(job.outcome, GauntletOutcome), "it has a verdict"
        if not any(guest_played_blocks(self._source.state, job)):
            return ""
        stem = job.outcome.result
        if stem not in self._faults:
            # Only the newest gauntlet of each game and verdict waits for a check.
            key = job.game, job.outcome.verdict
            _, waiting_job = self._wanted.setdefault(key, (stem, job))
            if (waiting_job.ended_at or 0.0) < (job.ended_at or 0.0):
                self._wanted[key] = stem, job
        return self._faults.get(stem)

    async def _verification_loop(self, beat: Beat) -> None:
        async def poll() -> None:
            for key in tuple(self._wanted):
                stem, job = self._wanted[key]
                started = self._clock()
                if not self._is_checked_or_obsolete(stem, job) and self._budget.fill_fraction(started) > 0:
                    await self._verify_if_ready(stem, job)
                    self._budget.spend(self._clock() - started, started)
                if self._is_checked_or_obsolete(stem, job):
                    del self._wanted[key]  # a newer gauntlet is requested again, and then waits at the end

            waiting = {stem for stem, _ in tuple(self._wanted.values())}
            self._requested_at = {stem: at for stem, at in self._requested_at.items() if stem in waiting}
            await self._refresh_unrated_matches()

        await every(POLL_S, poll, timeout_s=POLL_TIMEOUT_S, beat=beat)

    def _is_checked_or_obsolete(self, stem: str, job: Job) -> bool:
        """Return whether a gauntlet has been checked, or decides nothing because the champion has changed."""
        assert isinstance(job.task, GauntletTask), "it is a gauntlet"
        return stem in self._faults or job.task.champion != self._source.state.learner(job.game).champion

    async def _refresh_unrated_matches(self) -> None:
        state = self._source.state
        guests = frozenset(self._withdrawn())
        refuted = frozenset(stem for stem, fault in self._faults.items() if fault)
        # Withdrawn guests may still submit matches, so the lists are rebuilt when their jobs end.
        running_jobs = frozenset(job.id for guest in guests for job in state.jobs.on(guest))
        if (guests, refuted, running_jobs) == self._listed and self._clock() < self._relist_at:
            return

        self._listed = (guests, refuted, running_jobs)
        self._relist_at = inf
        try:
            await asyncio.to_thread(update_unrated_matches, self._folder, state, guests, refuted)
        except StorageError as error:
            self._relist_at = self._clock() + RETRY_S
            logger.warning(
                "could not exclude withdrawn matches, so they may still count toward the ratings on this node: %s",
                error,
            )

    async def _verify_if_ready(self, stem: str, job: Job) -> None:
        """Check a gauntlet if its files are here. The next poll tries again if that was not possible."""
        now = self._clock()
        requested_at = self._requested_at.setdefault(stem, now)
        if now < requested_at:  # the retry of a failed check is not due yet
            return

        if not await asyncio.to_thread(self._has_all_files, stem, job):
            if now - requested_at > MISSING_S:
                self._record_verdict(stem, job, "its games are only on nodes that are not responding", {job.node})
            return
        assert isinstance(job.task, GauntletTask), "it is a gauntlet"
        if not await asyncio.to_thread(self._folder.net(job.task.candidate).exists):
            return  # a slow download is not the fault of the machine that played

        try:
            async with asyncio.timeout(CHECK_S):
                fault = await self._run_check_process(stem, job, guest_played_blocks(self._source.state, job))
                faulty_nodes = await self._find_faulty_nodes(stem, job) if fault else ()
                self._record_verdict(stem, job, fault, faulty_nodes)
        except (RingriftError, TimeoutError) as error:
            self._requested_at[stem] = now + RETRY_S
            logger.warning("the gauntlet %s cannot be checked yet: %s", stem, str(error) or f"it took {CHECK_S:g} s")

    async def _find_faulty_nodes(self, stem: str, job: Job) -> Collection[str | None]:
        """Find out who submitted the invalid results: the node that ran the gauntlet, or some of its helpers."""
        if is_guest_job(self._source.state, job) and await self._run_check_process(stem, job, ()):
            return {job.node}  # the result is invalid even without checking any block's moves

        # Check each helper's blocks separately.
        parts = _guest_parts(self._source.state, job)
        helpers = {part.node for part in parts}
        blocks = {node: [_part_blocks(part) for part in parts if part.node == node] for node in helpers}
        faulty_helpers = {node for node in helpers if await self._run_check_process(stem, job, blocks[node])}
        return faulty_helpers or ({job.node} if is_guest_job(self._source.state, job) else helpers)

    def _record_verdict(self, stem: str, job: Job, fault: str, faulty_nodes: Collection[str | None]) -> None:
        self._faults[stem] = fault
        for old_stem in list(self._faults)[:-KNOWN_MAX]:
            del self._faults[old_stem]
        if not fault:
            logger.info("the gauntlet %s of %s was verified", stem, job.game)
            return
        for node in faulty_nodes:
            if node is not None:
                reason = f"the gauntlet {job.id} failed verification: {fault}"
                self._quarantine.record_fault(node, reason, self._clock())

    def _has_all_files(self, stem: str, job: Job) -> bool:
        """Return whether a gauntlet's result and all its matches are on this node. Reads the disk."""
        with suppress(StorageError):
            matchups = self.read_result(job.game, stem).rows
            matches = (self._folder.results(job.game) / f"{matchup.match}.json" for matchup in matchups)
            return all(path.exists() for path in matches)
        return False

    async def _run_check_process(self, stem: str, job: Job, blocks: Iterable[BlockRange]) -> str:
        """Verify a gauntlet in a child process, and return what is wrong with it, or "".

        For `blocks`, the child also checks that the named players have chosen the moves.
        """
        gauntlet = build_job_spec(job, self._folder, cores=1, seed=0)
        assert isinstance(gauntlet, GauntletSpec), "it is a gauntlet"
        assert isinstance(job.outcome, GauntletOutcome), "it has a verdict"
        verdict = SprtOutcome(job.outcome.verdict)
        search_s = verification_time_limit_s(len(self._source.state.learners))
        spec = GauntletVerificationSpec(
            gauntlet=gauntlet, result=stem, verdict=verdict, blocks=tuple(blocks), search_s=search_s
        )

        name = f"{LOCAL_JOB_PREFIX}evidence-{stem}"
        folder = self._folder.job(name)
        launch = LaunchRequest(name=name, fence=0, kind="evidence", spec=spec.model_dump_json().encode(), folder=folder)
        child = await self._launcher.start(launch)
        try:
            fault = await _read_verification_result(child)
        finally:
            await child.stop(0)
            await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)
        if fault is None:
            raise StorageError((await child.wait()).error or "the verification ended without a result")
        return fault


def update_unrated_matches(
    folder: NodeFolder, state: ClusterState, guests: Collection[str], refuted: Collection[str]
) -> None:
    """Update each configuration's list of unrated matches. `refuted` are stems of gauntlets. May raise StorageError."""
    new_exclusions: dict[str, dict[str, str]] = defaultdict(dict)
    for job in state.jobs.finished.values() if guests or refuted else ():
        if isinstance(job.outcome, GauntletOutcome) and job.outcome.result in refuted:
            new_exclusions[job.game] |= dict.fromkeys(_match_stems(job, folder), REFUTED)
        elif job.node is not None and job.node in guests:
            new_exclusions[job.game] |= dict.fromkeys(_match_stems(job, folder), job.node)

    for game in state.learners:
        stored_exclusions = read_rating_exclusions(folder.results(game))
        kept_exclusions = {
            stem: reason for stem, reason in stored_exclusions.items() if reason == REFUTED or reason in guests
        }
        unrated = new_exclusions[game] | kept_exclusions
        if unrated != stored_exclusions:
            write_rating_exclusions(folder.results(game), unrated)


def is_guest_job(state: ClusterState, job: Job) -> bool:
    """Return whether a machine that is not the cluster's own has done a job."""
    return job.node is not None and state.is_guest(job.node)


def guest_played_blocks(state: ClusterState, gauntlet: Job) -> Iterator[BlockRange]:
    """Yield the blocks of a gauntlet that guests have played."""
    if is_guest_job(state, gauntlet) and isinstance(gauntlet.task, GauntletTask):
        task = gauntlet.task
        roles = gauntlet_opponent_roles(has_champion=task.champion is not None, anchors=len(task.anchors))
        yield from ((matchup, 0, BLOCKS_MAX) for matchup in range(len(roles)))
    else:
        yield from map(_part_blocks, _guest_parts(state, gauntlet))


def _match_stems(job: Job, folder: NodeFolder) -> list[str]:
    """Return the stems of a job's matches. Those of a gauntlet are known only if its result is on this node."""
    if isinstance(job.outcome, CanaryOutcome):
        return [blocks.match for blocks in job.outcome.blocks]
    if isinstance(job.outcome, GauntletOutcome):
        with suppress(StorageError):
            return [matchup.match for matchup in read_gauntlet(folder.gauntlet(job.game, job.outcome.result)).rows]
    return []


def _guest_parts(state: ClusterState, gauntlet: Job) -> list[Job]:
    parts = find_gauntlet_part_jobs(state, gauntlet)
    return [part for part in parts if part.status is JobStatus.SUCCEEDED and is_guest_job(state, part)]


def _part_blocks(part: Job) -> BlockRange:
    chunk = part_chunk(part)
    return chunk.row, chunk.first, chunk.last


async def _read_verification_result(child: JobProcess) -> str | None:
    """Return the fault that a check reports ("" for none), or None if it ends without a result."""
    fault = None
    async for report in child.reports():
        if report.get("event") == "done":
            fault = str(report.get("fault"))
    return fault
