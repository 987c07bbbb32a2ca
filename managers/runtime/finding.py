"""Finding: something that is wrong, passed from the code that found it up to `/status` and `/advice`."""

from pydantic.dataclasses import dataclass

from managers.state.line import Line

CANONICAL = frozenset({"repaired", "damaged", "missing", "failed"})  # kinds of what is wrong with canonical files
SETTINGS = "settings_conflict"  # the kind for local settings that differ from those in force
FINE = frozenset({"installed", "awaited"})  # of what happens to them as it should


@dataclass(frozen=True, slots=True)
class Finding:
    """Something that is wrong. Programs go by the other fields, `text` and `advice` are for people."""

    what: str  # its kind: one of CANONICAL or FINE; gpu, member, net; or a danger to the state of the cluster
    text: Line  # what is wrong, with the figure that proves it
    game: str = ""  # "": it is about no configuration; "registry": about all canonical files
    sha256: str | None = None  # of the file
    advice: Line = ""  # what to do, or what happens meanwhile; "": the text says it
    node: str = ""  # where

    @property
    def sentence(self) -> str:
        """All of it."""
        return f"{self.text}: {self.advice}" if self.advice else self.text
