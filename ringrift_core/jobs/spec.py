"""Job specs: the instructions for a child process, validated before anything runs (docs/formats/job.md)."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Literal, Self, get_args

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Discriminator,
    Field,
    Tag,
    TypeAdapter,
    ValidationError,
    model_validator,
)

from ringrift_core.config.address_parsing import parse_private_network
from ringrift_core.config.hyperparameters import Hyperparameters
from ringrift_core.config.input_coercion import coerce_fields
from ringrift_core.config.readers.text_decoding import decode_text
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.evaluation.gate.sprt import SprtOutcome
from ringrift_core.evaluation.gate.thresholds import DEFAULT_THRESHOLDS, GateThresholds
from ringrift_core.evaluation.ratings.estimates import EloEstimate, NetStrength
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import NET_SIMS, NEWEST_EXPERT
from ringrift_core.records.result_files import SearchVersion
from ringrift_core.storage import read_bounded
from ringrift_core.text_normalization import normalize_keyword

SPEC_BYTES_MAX = 1 << 20
PLAYOUT_CAP_SIMS_MIN = 32  # from this many simulations on, some searches are cheap (playout-cap randomisation)
FULL_SEARCH_SHARE = 0.3  # share of full searches in that case
CHEAP_SIMS_DIVISOR = 4  # a full search has this many times the simulations of a cheap one


def validate_game_name(value: str) -> str:
    """Return the value if it is a config key. Otherwise raise RulesError, which pydantic passes on unchanged."""
    ConfigKey.parse(value)
    return value


GameName = Annotated[str, AfterValidator(validate_game_name)]
Seed = Annotated[int, Field(ge=0, lt=1 << 63)]
CaseInsensitive = BeforeValidator(lambda word: normalize_keyword(word) if isinstance(word, str) else word)
Device = Annotated[Literal["auto", "cpu", "cuda"], CaseInsensitive]
Rate = Annotated[float, Field(gt=0, lt=1)]


class BaseSpec(BaseModel):
    """Base of all specs and their parts: immutable, and unknown fields are errors."""

    model_config = ConfigDict(frozen=True, extra="forbid")


class OpponentSpec(BaseSpec):
    """An opponent for a share of the selfplay games."""

    model: str
    share: Annotated[float, Field(gt=0, le=1)]


class GameRecordingSpec(BaseSpec):
    """Where a job records some of its games with their search data (docs/formats/game-record.md)."""

    folder: Path
    bytes_max: Annotated[int, Field(ge=1)]  # space for the games of this kind; the oldest are deleted


class SelfplaySpec(BaseSpec):
    """Play games and write them to shards."""

    kind: Literal["selfplay"] = "selfplay"
    game: GameName
    model: str  # random, heuristic, or the path of a checkpoint
    out: Path
    seed: Seed
    games: Annotated[int, Field(ge=0)] = 0  # 0: until it is stopped
    first: Annotated[int, Field(ge=0)] = 0  # number of the first game
    stride: Annotated[int, Field(ge=1)] = 1  # difference between successive game numbers
    sims: Annotated[int, Field(ge=0, le=100_000)] = 16
    cheap_sims: Annotated[int, Field(ge=0, le=100_000)] | None = None  # None: a quarter of sims
    full_share: Annotated[float, Field(gt=0, le=1)] | None = None  # None: 1 below 32 simulations, else 0.3
    opening_max: Annotated[int, Field(ge=0, le=1000)] = 6
    drawn_decisions: Annotated[int, Field(ge=0)] = 20
    search_version: SearchVersion = 1  # applies only if `model` is a net
    target_weight: Annotated[float, Field(gt=0, le=1000)] | None = None  # for search version 2; None: its default
    opponents: tuple[OpponentSpec, ...] = ()
    slots: Annotated[int, Field(ge=1, le=65_536)] | None = None  # games at once; None: the model's best batch
    slots_max: Annotated[int, Field(ge=1, le=65_536)] | None = None  # the most games at once if `slots` is None
    memory_bytes_max: Annotated[int, Field(ge=1)] | None = None  # limits the games in play if `slots` is None
    threads: Annotated[int, Field(ge=1, le=1024)] = 1  # cores for the search, unless it runs on a GPU
    shard_seconds: Annotated[float, Field(ge=0, le=3600)] = 30.0  # longest wait of a finished game for its shard
    spool: Path | None = None  # folder in which the jobs of a machine pool their games; None: straight to `out`
    pack_seconds: Annotated[float, Field(gt=0, le=60)] | None = None  # interval for packing `spool`; None: a minute
    may_compile: bool = True  # switch to a compiled net on a GPU where that is faster
    unfinished: Path | None = None  # folder in which a stopped job leaves its games to the next one; None: lost
    drain: bool = False  # when stopped, finish the games in play, unless nobody reads the reports any more
    record: GameRecordingSpec | None = None  # None: no game is recorded with search data
    device: Device = "auto"
    deterministic: bool = False

    @model_validator(mode="after")
    def _check_opponent_shares(self) -> Self:
        if sum(opponent.share for opponent in self.opponents) > 1:
            raise ValueError("the shares of the opponents add up to more than 1")
        return self

    @property
    def playout_cap(self) -> tuple[int, float]:
        """Simulations of a cheap search, and the share of full ones."""
        return resolve_playout_cap(self.sims, self.cheap_sims, self.full_share)


def resolve_playout_cap(sims: int, cheap_sims: int | None, full_share: float | None) -> tuple[int, float]:
    """Return the simulations of a cheap search and the share of full searches, with defaults for None."""
    if full_share is None:
        full_share = 1.0 if sims < PLAYOUT_CAP_SIMS_MIN else FULL_SEARCH_SHARE
    if cheap_sims is None:
        cheap_sims = sims // CHEAP_SIMS_DIVISOR
    return cheap_sims, full_share


class DdpGroupSpec(BaseSpec):
    """Lets a run use several machines through torch.distributed."""

    network: Annotated[str, BeforeValidator(parse_private_network)]  # no port is opened outside it
    preferred: tuple[str, ...] = ()  # addresses to prefer if the machine has several in the network
    folder: Path  # the job's folder
    only_if_faster: bool = False  # admit no helpers when the restart would cost more time than they save
    helper: str | None = None  # the name of this job, if it joins a run on another machine
    machines: Annotated[int, Field(ge=2)] = 2  # planned size of the group that a helper joins


class TrainingSpec(Hyperparameters, BaseSpec):
    """Train a net on shards and write a candidate."""

    kind: Literal["training"] = "training"
    game: GameName
    data: Annotated[tuple[Path, ...], Field(min_length=1)]  # folders of shards
    out: Path  # folder of the run; an unfinished run in it is resumed
    registry: Path | None = None  # registry to which the candidate is added; None: it is only in `out`
    parent: Path | None = None  # the checkpoint to start from; None: random weights
    size: Annotated[str | None, CaseInsensitive] = None  # net size, no smaller than the parent's; None: the parent's
    rounds: Path | None = None  # folder through which other machines may make some of the steps (diloco_coordinator.py)
    helps: Path | None = None  # folder through which this job makes steps for another run (training_helper.py)
    group: DdpGroupSpec | None = None  # None: no DDP across machines
    seed: Seed
    steps: Annotated[int, Field(ge=0)] = 0  # 0: two passes over the window, if the samples allow that many
    batch: Annotated[int, Field(ge=2, le=1 << 16)] = 256
    ema: Annotated[float, Field(ge=0, lt=1)] = 0.999
    # Samples ever made, including those in deleted shards. With 0, those in `data` are counted.
    rows_made: Annotated[int, Field(ge=0, le=1 << 53)] = 0
    recent_window: bool = False  # draw only from the newest samples; for runs between which selfplay adds games
    # The number of newest samples to draw from; 0 derives it from the two fields above.
    window: Annotated[int, Field(ge=0, le=1 << 53, exclude_if=lambda window: not window)] = 0
    save_every: Annotated[int, Field(ge=1)] = 500  # steps between two saved states
    precision: Annotated[Literal["auto", "fp32", "bf16"], CaseInsensitive] = "auto"  # auto: the faster on this machine
    device: Device = "auto"
    threads: Annotated[int, Field(ge=1, le=256)] = 1  # upper limit; fewer are used where that is faster

    @model_validator(mode="after")
    def _require_parent_or_size(self) -> Self:
        if self.parent is None and self.size is None:
            raise ValueError("choose either a parent to continue from or a size for a new net")
        return self


class RequiredWinRates(BaseSpec):
    """Win rates in two-player games that a candidate must exceed; None: the documented ones."""

    random: Rate | None = None
    heuristic: Rate | None = None
    champion: Rate | None = None

    @property
    def to_gate_thresholds(self) -> GateThresholds:
        """The gate's thresholds with these win rates."""
        rates = {name: rate for name, rate in self if rate is not None}
        return replace(DEFAULT_THRESHOLDS, **rates)


class GauntletSpec(BaseSpec):
    """Play a candidate against the champion to qualify, then against the gate's opponents one after the other."""

    kind: Literal["gauntlet"]
    game: GameName
    candidate: Path  # a checkpoint, like all opponents
    champion: Path | None = None
    anchors: tuple[Path, ...] = ()
    out: Path  # folder of the matches and the result
    work: Path  # folder of this job alone, from which the same spec resumes
    parts: Path | None = None  # file that lists chunks which others play or have played; None: no helpers
    seed: Seed
    games: Annotated[int, Field(ge=1)] | None = None  # minimum per opponent; None: the gate's default
    games_max: Annotated[int, Field(ge=1)] | None = None  # maximum per opponent; None: the gate's default
    candidate_number: Annotated[int, Field(ge=1)] = 1  # this is the n-th candidate since the champion was promoted
    rates: RequiredWinRates = RequiredWinRates()
    qualify_games: Annotated[int, Field(ge=0)] = 64  # length of the match before the gate; 0 skips it
    # Simulations of all nets. Outside a cluster, only a gauntlet with the default can lead to a promotion.
    sims: Annotated[int, Field(ge=0, le=100_000)] = NET_SIMS
    search: SearchVersion = 1  # also selects the opening book
    record: GameRecordingSpec | None = None  # None: no game is recorded with search data
    device: Device = "auto"
    deterministic: bool = False


class GauntletPartSpec(BaseSpec):
    """Play consecutive chunks of a gauntlet that another process runs."""

    kind: Literal["part"]
    gauntlet: GauntletSpec  # its `out`, `work` and `parts` are not used
    row: Annotated[int, Field(ge=0)]  # the number of the matchup
    first: Annotated[int, Field(ge=0)]  # first block
    last: Annotated[int, Field(ge=1)]  # the block after the last one
    out: Path  # folder for the games


class GauntletVerificationSpec(BaseSpec):
    """Check a gauntlet that guest machines have played, as a whole or in part."""

    kind: Literal["evidence"] = "evidence"
    gauntlet: GauntletSpec  # the original request; nets are named by their digests, and the result is in its `out`
    result: Annotated[str, Field(pattern="^[0-9a-f]{16}$")]
    verdict: SprtOutcome  # the verdict that was submitted
    blocks: tuple[tuple[int, int, int], ...]  # what guests have played: (matchup, first block, last block + 1)
    search_s: Annotated[float, Field(gt=0)] = 120.0  # time limit for recomputing decisions


class CanarySpec(BaseSpec):
    """Play the net in production against other players (the shadow tournament)."""

    kind: Literal["canary"]
    game: GameName
    model: Path  # the checkpoint in production
    opponents: Annotated[tuple[str, ...], Field(min_length=1)]  # random, heuristic, or the path of a checkpoint
    out: Path  # folder of the matches
    seed: Seed
    number: Annotated[int, Field(ge=0)] = 0  # canaries with the same seed and different numbers get different openings
    games: Annotated[int, Field(ge=1)]  # per opponent, rounded up to whole blocks
    sims: Annotated[int, Field(ge=0, le=100_000)] = NET_SIMS  # simulations of all nets
    search: SearchVersion = 1  # also selects the opening book
    device: Device = "auto"
    deterministic: bool = False


class RatedNetSpec(EloEstimate):
    """A net that was rated earlier, as an opponent above the ladder."""

    net: Path


class BaselineSpec(NetStrength):
    """An earlier net over which a gain would count."""

    net: Path  # read only if strangers have yet to meet it


class RatingSpec(BaseSpec):
    """Play a net against the bundled net and the nearest rungs of the ladder, and let strangers check a gain."""

    kind: Literal["rating"]
    game: GameName
    model: Path
    bundled: str = NEWEST_EXPERT  # the versioned name of the opponent in the direct match
    links: tuple[RatedNetSpec, ...] = ()
    games: Annotated[int, Field(ge=1, le=2000)] = 200  # per opponent, rounded up to whole blocks
    quick: bool = False  # play only the bundled net, unless that gives only a bound
    baselines: tuple[BaselineSpec, ...] = ()
    long_match_games: Annotated[int, Field(ge=0, le=2000)] = 0  # against the bundled net, if a gain is likely
    stranger_games: Annotated[int, Field(ge=0, le=4000)] = 0  # the most that all strangers play against one net
    sims: Annotated[int, Field(ge=4, le=4096)] = NET_SIMS  # of the rated net alone
    no_net_baseline: bool = True  # also play the gate's test against the search without a net
    out: Path  # folder of the matches
    work: Path  # folder of this job alone, from which the same spec resumes
    seed: Seed
    device: Device = "auto"
    deterministic: bool = False


class ExperimentTrialSpec(BaseSpec):
    """Play the variants of an experiment against its base, after training their nets if it has runs."""

    kind: Literal["trial"]
    game: GameName
    players: Annotated[tuple[str, ...], Field(min_length=2)]  # as in `ringrift match`; the base first
    runs: tuple[TrainingSpec, ...] = ()  # the runs that train the players' nets, in the same order
    seed: Seed  # selects the experiment's openings
    number: Annotated[int, Field(ge=0)] = 0  # this trial's index
    trials: Annotated[int, Field(ge=1)] = 1  # number of trials in the experiment
    blocks: Annotated[int, Field(ge=1)]  # blocks played by each variant


def get_spec_kind(value: object) -> str:
    """The kind of a job; selfplay when the field is missing."""
    return str(value.get("kind", "selfplay") if isinstance(value, dict) else getattr(value, "kind", ""))


AnySpec = (
    SelfplaySpec
    | TrainingSpec
    | GauntletSpec
    | GauntletPartSpec
    | GauntletVerificationSpec
    | CanarySpec
    | RatingSpec
    | ExperimentTrialSpec
)
TaggedSpec = Annotated[
    Annotated[SelfplaySpec, Tag("selfplay")]
    | Annotated[TrainingSpec, Tag("training")]
    | Annotated[GauntletSpec, Tag("gauntlet")]
    | Annotated[GauntletPartSpec, Tag("part")]
    | Annotated[GauntletVerificationSpec, Tag("evidence")]
    | Annotated[CanarySpec, Tag("canary")]
    | Annotated[RatingSpec, Tag("rating")]
    | Annotated[ExperimentTrialSpec, Tag("trial")],
    Discriminator(get_spec_kind),
]
SPEC_ADAPTER: TypeAdapter[AnySpec] = TypeAdapter(TaggedSpec)


def read_spec(path: Path) -> AnySpec:
    """Read the spec in a file. Raises StorageError with what is wrong with it."""
    try:
        return _parse_spec(decode_text(read_bounded(path, SPEC_BYTES_MAX), str(path)))
    except ValidationError as error:
        raise StorageError(format_validation_error(error), path=path) from None
    except ValueError as error:
        raise StorageError(str(error)) from None


def _parse_spec(text: str) -> AnySpec:
    """Parse a spec in the exact form that nodes write. If that fails, accept the looser forms that people write."""
    try:
        return SPEC_ADAPTER.validate_json(text)
    except ValidationError, RulesError:
        fields = TypeAdapter(dict[str, object]).validate_json(text)
        kind = normalize_keyword(str(fields.get("kind", "selfplay")))
        for model in get_args(AnySpec):
            if kind in get_args(model.model_fields["kind"].annotation):
                return SPEC_ADAPTER.validate_json(json.dumps(coerce_fields(fields, model)))
        raise


def format_validation_error(error: ValidationError) -> str:
    """The errors that pydantic found, in one line."""
    problems = [(".".join(map(str, item["loc"])), item["msg"].removeprefix("Value error, ")) for item in error.errors()]
    return "; ".join(f"{field}: {text}" if field else text for field, text in problems)
