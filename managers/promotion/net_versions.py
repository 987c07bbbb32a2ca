"""NetVersionResolver: the number that this node lists for a net, and the net that a number selects.

Releases 0.1 and 0.2 list a net's number in the node's registry, later ones its generation. Programs and notes hold
both kinds, so a number that may mean two nets selects neither (docs/formats/numbering.md).
"""

from managers.machine.node_folder import NodeFolder
from managers.state.records.learners import Learner
from ringrift_core.errors import InvalidArgumentError, RulesError
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.registry import ModelRegistry, RollbackEvent, Stage
from ringrift_core.registry.numbering import VersionNumbering, read_numbering, write_numbering

DIGEST_DIGITS = 16  # digits of a digest in messages


class NetVersionResolver:
    """Knows the registry number and the generation of each net of a game, by digest."""

    def __init__(self, learner: Learner, registry: ModelRegistry) -> None:
        """Read the registry from the disk. Raises StorageError if that fails."""
        root = registry.files.root
        stored_nets = registry.versions(ConfigKey.parse(learner.game)) if root.exists() else ()
        self._learner = learner
        self._numbering = read_numbering(root)
        self.stored = {net.sha256: net for net in stored_nets}
        self.registered = {net.sha256: net.version for net in stored_nets}
        self.generations = {net.sha256: max(0, net.label) for net in stored_nets}
        self.generations |= {net.sha256: net.version for net in learner.nets.values()}
        self.listed = self.registered if self._numbering is VersionNumbering.REGISTRY else self.generations

    def resolve_digest(self, version: int | None, prefix: str | None) -> str | None:
        """Find the digest of the net that has a version number, a digest prefix, or both.

        Returns None if neither is given. An unknown prefix is returned as it is, because the leader may know more nets.
        Raises InvalidArgumentError for an unknown number, or if a former champion is one of several possible nets.
        """
        if version is None and prefix is None:
            return None
        game = self._learner.game
        former_champions = self._former_champions()
        if version is not None and prefix is None:
            matches = self._matching_nets(version)
        else:
            matches = {
                sha256 for sha256, generation in self.generations.items()
                if sha256.startswith(prefix or "") and version in {None, generation, self.registered.get(sha256)}
            }  # fmt: skip

        target = f"version {version}" if prefix is None else f"the digest {prefix[:DIGEST_DIGITS]}"
        if not matches:
            if version is None:
                return prefix
            raise InvalidArgumentError(f"{game} has no former champion with {target}; `ringrift models` lists the nets")
        if len(matches) > 1 and matches & former_champions:
            raise self._ambiguity_error(f"{len(matches)} nets of {game} have {target}", matches)
        return min(matches)

    def _matching_nets(self, version: int) -> set[str]:
        """Return the nets that a user may mean by a number."""
        registry_matches = {sha256 for sha256, number in self.registered.items() if number == version}
        generation_matches = {sha256 for sha256, number in self.generations.items() if number == version}
        former_champions = generation_matches & self._former_champions()

        # The user may mean a registry number whose net is not here. Do not restore another net in its place.
        was_assigned = 0 < version < max(self.registered.values(), default=0)
        lists_registry = self._numbering is VersionNumbering.REGISTRY
        may_be_registry_number = was_assigned if self._numbering is None else lists_registry
        if former_champions and not registry_matches and may_be_registry_number:
            game = self._learner.game
            text = f"version {version} of {game} may also mean a net that this node has deleted or never had"
            raise self._ambiguity_error(text, former_champions)

        generation_matches = former_champions or generation_matches
        if self._numbering is None:
            return registry_matches | generation_matches

        # The listed numbering wins, but a champion under the other numbering keeps the number ambiguous.
        listed_matches = registry_matches if lists_registry else generation_matches
        other_matches = generation_matches if lists_registry else registry_matches
        if not listed_matches:
            return other_matches
        return listed_matches | set(filter(self._has_been_champion, other_matches))

    def _former_champions(self) -> set[str]:
        return {reign.sha256 for reign in self._learner.reigns if reign.sha256 != self._learner.champion}

    def _has_been_champion(self, sha256: str) -> bool:
        was_installed = sha256 in self.stored and self.stored[sha256].stage is Stage.ARCHIVED
        return was_installed or any(reign.sha256 == sha256 for reign in self._learner.reigns)

    def _ambiguity_error(self, problem: str, digests: set[str]) -> RulesError:
        choices = ", ".join(
            f"{sha256[:DIGEST_DIGITS]} (generation {self.generations[sha256]}, "
            f"registry number {self.registered.get(sha256, 'none')})"
            for sha256 in sorted(digests)
        )
        return InvalidArgumentError(
            f"{problem}; choose one by its digest (--to-version DIGEST, or to_sha256): {choices}"
        )


def record_numbering_scheme(folder: NodeFolder, registry: ModelRegistry, history: tuple[RollbackEvent, ...]) -> None:
    """Record the numbering of a folder at start-up, if it has none and its files show which one its users know.

    No release before 0.4 names itself in its folder. But 0.3 deletes the list of announced shards and renumbers the
    rollback `history`, so either trace proves an upgrade from 0.1 or 0.2.
    """
    if read_numbering(folder.models) is not None:
        return
    stored_nets = {net.sha256: net for key in CONFIG_KEYS for net in registry.versions(key)}
    mentions = [
        (stored_nets[sha256], number)
        for event in history
        for sha256, number in ((event.from_sha256, event.from_version), (event.to_sha256, event.to_version))
        if sha256 in stored_nets and number > 1  # every release writes 1 for a number that it does not know
    ]
    if folder.announced.exists() or any(number == net.version != net.label for net, number in mentions):
        write_numbering(folder.models, VersionNumbering.REGISTRY)
    elif not stored_nets:
        write_numbering(folder.models, VersionNumbering.GENERATION)
