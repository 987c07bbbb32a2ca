"""Defines, writes and reads the result of a gauntlet (docs/formats/match.md).

Each result is one JSON file in the subfolder `gauntlets` of the folder of matches. Like a match, it is named by the
first 16 hex digits of its SHA-256.
"""

from collections.abc import Sequence
from datetime import datetime
from math import isclose
from pathlib import Path
from typing import Annotated, ClassVar, Literal, Self

from pydantic import Field, model_validator

from ringrift_core.evaluation.gate.ablations import ablation_roles
from ringrift_core.evaluation.gate.roles import ABLATIONS, OpponentRole
from ringrift_core.evaluation.gate.sprt import SprtOutcome
from ringrift_core.evaluation.gate.thresholds import PassRule
from ringrift_core.evaluation.matches.match_file import OpeningBookRef, fits_v1_format
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.records import result_files

FOLDER = "gauntlets"
RESULT_BYTES_MAX = 1 << 20
Share = Annotated[float, Field(ge=0, le=1)]
Count = Annotated[int, Field(ge=0)]
Format = Literal["ringrift.gauntlet/1", "ringrift.gauntlet/2", "ringrift.gauntlet/3"]


class MatchupResult(result_files.FrozenRecordBase):
    """The games against one opponent and the outcome of their sequential test."""

    opponent: OpponentRole
    agent: MatchAgent
    games: Annotated[int, Field(ge=1)]
    wins: Count
    losses: Count
    blocks: tuple[Count, ...]  # number of blocks in which the candidate won 0, 1, .. P games
    share: Share
    low: Share  # low end of the 95 % interval over blocks, computed as if their number had been fixed beforehand
    high: Share
    h0: Share
    h1: Share
    alpha: Share
    beta: Share
    llr: float
    outcome: SprtOutcome
    needs: PassRule
    match: result_files.Stem  # name of the stored match

    @property
    def passes(self) -> bool:
        """Whether the candidate may proceed to the next opponent."""
        is_tolerated = self.needs is PassRule.NO_DISPROOF and self.outcome is SprtOutcome.UNDECIDED
        return self.outcome is SprtOutcome.PASSED or is_tolerated

    @model_validator(mode="after")
    def _check_counts(self) -> Self:
        games_per_block = len(self.blocks) - 1
        won = sum(wins * blocks for wins, blocks in enumerate(self.blocks))
        if (sum(self.blocks) * games_per_block, won, self.games - won) != (self.games, self.wins, self.losses):
            raise ValueError("the result's counts of games, wins, losses and blocks do not add up")
        if not isclose(self.share, self.wins / self.games):
            raise ValueError("the recorded win rate does not match the game counts")
        return self


class SearchParameters(result_files.FrozenRecordBase):
    """The default settings of search version 1; each agent's version and options are in `MatchAgent`."""

    considered: int
    visit_weight: float
    value_weight: float
    noise: Literal[False] = False


class GauntletResult(result_files.ResultFileBase):
    """The matchups that were played, at least one, and the verdict."""

    INDENT: ClassVar[int | None] = 1
    form: Format = "ringrift.gauntlet/1"
    candidate: MatchAgent
    candidate_number: Annotated[int, Field(ge=1)]  # the candidate's number since the champion's promotion
    search: SearchParameters
    book: OpeningBookRef
    seed: Annotated[int, Field(ge=0, lt=1 << 63)]
    games_min: Annotated[int, Field(ge=1)]  # minimum games per opponent before a decision
    rows: Annotated[tuple[MatchupResult, ...], Field(min_length=1)]
    verdict: SprtOutcome
    reason: result_files.Label
    created_at: datetime

    @property
    def agents(self) -> tuple[MatchAgent, ...]:
        """The candidate and its opponents."""
        return self.candidate, *(matchup.agent for matchup in self.rows)

    @property
    def champion(self) -> MatchAgent | None:
        """The champion, if the candidate got as far as playing it."""
        return next((matchup.agent for matchup in self.rows if matchup.opponent is OpponentRole.CHAMPION), None)

    @property
    def isolates_net(self) -> bool:
        """Whether the gauntlet tested the net apart from its search, by playing the champion or all ablations."""
        roles = {matchup.opponent for matchup in self.rows}
        return OpponentRole.CHAMPION in roles or roles.issuperset(ablation_roles(self.candidate.search))

    @model_validator(mode="after")
    def _check_matchups(self) -> Self:
        if any(len(matchup.blocks) != ConfigKey.parse(self.config_key).players + 1 for matchup in self.rows):
            raise ValueError(
                f"the block counts of a result do not match {self.config_key}: they are for a different number of "
                "players"
            )
        if len({matchup.match for matchup in self.rows}) < len(self.rows):
            raise ValueError("the same match is listed twice, but a match can count for only one opponent")
        if any(not matchup.passes for matchup in self.rows[:-1]):
            raise ValueError("a gauntlet must stop at the first opponent that the candidate fails to beat")
        if self.verdict is not overall_verdict(self.rows):
            raise ValueError("the recorded verdict does not follow from the results")
        return self


def oldest_format(candidate: MatchAgent, matchups: Sequence[MatchupResult]) -> Format:
    """The lowest version of the format that can describe a gauntlet."""
    if any(matchup.opponent in ABLATIONS for matchup in matchups):
        return "ringrift.gauntlet/3"
    agents = [candidate, *(matchup.agent for matchup in matchups)]
    return "ringrift.gauntlet/1" if fits_v1_format(agents) else "ringrift.gauntlet/2"


def overall_verdict(matchups: tuple[MatchupResult, ...]) -> SprtOutcome:
    """PASSED if all matchups pass, else the outcome of the last matchup."""
    return SprtOutcome.PASSED if all(matchup.passes for matchup in matchups) else matchups[-1].outcome


def write_gauntlet(folder: Path, result: GauntletResult) -> Path:
    """Write a result into `gauntlets` below the folder of the matches, complete or not at all. Return its path."""
    return result_files.write_named_by_digest(folder / FOLDER, result)


def read_gauntlet(path: Path) -> GauntletResult:
    """Read a result. Raises StorageError if it is damaged, was played by other rules, or is not a gauntlet result."""
    return result_files.read_record(path, GauntletResult, "gauntlet", RESULT_BYTES_MAX)
