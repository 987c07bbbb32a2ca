"""NetVersionResolver: the version number of each net, and the net that a number selects.

A net's version is its generation, one more than its parent's. Several nets may share one, so only a digest is unique.
"""

from managers.state.records.learners import Learner
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry

DIGEST_DIGITS = 16  # digits of a digest in messages


class NetVersionResolver:
    """Knows the generation of each net of a game, by digest."""

    def __init__(self, learner: Learner, registry: ModelRegistry) -> None:
        """Read the registry from the disk. Raises StorageError if that fails."""
        root = registry.files.root
        stored_nets = registry.versions(ConfigKey.parse(learner.game)) if root.exists() else ()
        self._learner = learner
        self.stored = {net.sha256: net for net in stored_nets}
        self.generations = {net.sha256: max(0, net.label) for net in stored_nets}
        self.generations |= {net.sha256: net.version for net in learner.nets.values()}

    def resolve_digest(self, version: int | None, prefix: str | None) -> str | None:
        """Find the digest of the net that has a version number, a digest prefix, or both.

        Returns None if neither is given. An unknown prefix is returned as it is, because the leader may know more nets.
        Raises InvalidArgumentError for an unknown number, or if a former champion is one of several possible nets.
        """
        if version is None and prefix is None:
            return None
        game = self._learner.game
        former_champions = self._former_champions()
        matches = {
            sha256
            for sha256, generation in self.generations.items()
            if sha256.startswith(prefix or "") and version in {None, generation}
        }
        if prefix is None:  # candidates share the generations of champions, but cannot be rolled back to
            matches = (matches & former_champions) or matches

        target = f"version {version}" if prefix is None else f"the digest {prefix[:DIGEST_DIGITS]}"
        if not matches:
            if version is None:
                return prefix
            raise InvalidArgumentError(f"{game} has no former champion with {target}; `ringrift models` lists the nets")
        if len(matches) > 1 and matches & former_champions:
            choices = ", ".join(sha256[:DIGEST_DIGITS] for sha256 in sorted(matches))
            raise InvalidArgumentError(
                f"{len(matches)} nets of {game} have {target}; choose one by its digest (--to-version DIGEST, or "
                f"to_sha256): {choices}"
            )
        return min(matches)

    def _former_champions(self) -> set[str]:
        return {reign.sha256 for reign in self._learner.reigns if reign.sha256 != self._learner.champion}
