"""The records of a verdict on a gain. They are apart from gains.py so that clients read them without loading numpy."""

from enum import StrEnum

from pydantic import BaseModel, ConfigDict, computed_field


class Outcome(StrEnum):
    """Whether a net is stronger than an earlier one."""

    CONFIRMED = "confirmed"
    UNCONFIRMED = "unconfirmed"
    CONTRADICTED = "contradicted"
    NO_GAIN = "no_gain"
    LOSS = "loss"


class EloChange(BaseModel):
    """How much stronger a net is than an earlier one."""

    model_config = ConfigDict(frozen=True, allow_inf_nan=False)

    elo: float
    margin: float  # half the 95 % interval

    def __str__(self) -> str:
        """Format the change as `+66 ± 37`."""
        return f"{round(self.elo):+} ± {self.margin:.0f}"


class Verdict(BaseModel):
    """A comparison of a net with an earlier one, and the figures behind it."""

    model_config = ConfigDict(frozen=True)

    outcome: Outcome
    change: EloChange  # against the bundled net if `is_direct`, or else on the ladder
    is_direct: bool
    stranger_change: EloChange | None = None  # null unless the same strangers have met both nets
    are_strangers_too_weak: bool = False

    @property
    def is_gain(self) -> bool:
        """Whether the net may be called stronger."""
        return self.outcome in {Outcome.CONFIRMED, Outcome.UNCONFIRMED}

    @computed_field  # type: ignore[prop-decorator]
    @property
    def figures(self) -> str:
        """Both figures as a phrase, or "" if there is no gain for strangers to check."""
        if self.outcome in {Outcome.NO_GAIN, Outcome.LOSS}:
            return ""
        first = f"{self.change} Elo {'against the bundled net' if self.is_direct else 'on the ladder'}"
        if self.stranger_change is None:
            return f"{first}; strangers have not met both nets"
        if self.are_strangers_too_weak:
            return f"{first}; strangers win too rarely to tell"
        return f"{first}, {self.stranger_change} against strangers"

    @computed_field  # type: ignore[prop-decorator]
    @property
    def short_figures(self) -> str:
        """The figures for a table or a chat message, or "" if nothing has changed."""
        if self.outcome is Outcome.NO_GAIN:
            return ""
        strangers = "cannot tell" if self.are_strangers_too_weak else self.stranger_change
        return f"{self.change} Elo, strangers {strangers}" if strangers else f"{self.change} Elo"
