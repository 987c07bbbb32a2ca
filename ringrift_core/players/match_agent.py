"""The identity under which a player is stored in matches and ratings (docs/formats/match.md)."""

from typing import Annotated

from pydantic import Field

from ringrift_core.records import result_files

SearchOption = Annotated[str, Field(pattern="^[a-z_]{1,40}=[0-9.e+-]{1,30}$")]


class MatchAgent(result_files.FrozenRecordBase):
    """An agent that played. Its digest, simulations and search identify it; the other fields are labels."""

    name: result_files.Label
    sha256: result_files.Digest  # digest of the net's file or, for a player without a net, of its behaviour
    sims: Annotated[int, Field(ge=0, le=100_000)] | None  # 0: the policy alone; None: plays without a search
    version: int | None = None  # the net's version number; None without a net
    evaluations: Annotated[int, Field(ge=0)] | None = None  # positions evaluated by nets in selfplay until it was made
    search: result_files.SearchVersion = 1  # also 1 without a search
    options: Annotated[tuple[SearchOption, ...], Field(max_length=32, exclude_if=lambda options: not options)] = ()

    @property
    def id(self) -> str:
        """Id of the agent in ratings: the first digits of its digest, its simulations, and its search."""
        version = [] if self.search == 1 else [f"search={self.search}"]
        sims = "-" if self.sims is None else str(self.sims)
        return ":".join([self.sha256[: result_files.STEM_DIGITS], sims, *version, *self.options])

    def uses_default_search(self, search: int) -> bool:
        """Whether the agent uses this search version with default settings, or does not search at all."""
        return self.search == (search if self.sims else 1) and not self.options
