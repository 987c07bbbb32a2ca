"""Rates all players by the latest matches in a folder, in the format of job reports.

This joint fit is the old scale, which a cluster uses only until state schema 3; rating.py rates on the ladder.
"""

import logging
from collections.abc import Iterator
from pathlib import Path

from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.evaluation.matches.match_file import StoredMatch, list_rated_files, read_match
from ringrift_core.evaluation.ratings.joint_fit import fit_ratings
from ringrift_core.evaluation.ratings.outcomes import GameTally, tally_one_config
from ringrift_core.game.config_key import ConfigKey

MATCH_BYTES_MAX = 32 << 20  # the most that is read: about 30,000 games on a small board, or seconds of work

logger = logging.getLogger(__name__)


def rate_recent_matches(
    folder: Path, key: ConfigKey, bytes_max: int = MATCH_BYTES_MAX, *, search: int = 1
) -> list[dict[str, object]]:
    """The ratings of a configuration from its latest readable matches, as `compute_rating_dicts` gives them."""
    return compute_rating_dicts(tally_recent_matches(folder, key, bytes_max), search)


def tally_recent_matches(folder: Path, key: ConfigKey, bytes_max: int = MATCH_BYTES_MAX) -> GameTally | None:
    """Count the latest readable matches of a configuration. Return None if there are none.

    Only the latest `bytes_max` of match files are read: the folder grows without limit, the work for a report must not.
    """
    try:
        return tally_one_config(_read_recent_matches(folder, bytes_max), key)
    except RingriftError as error:
        if isinstance(error, StorageError):
            logger.warning("cannot compute the ratings: %s", error)
        return None


def compute_rating_dicts(tally: GameTally | None, search: int) -> list[dict[str, object]]:
    """Fit ratings to all games, best first. To be comparable, only agents with one search version are listed."""
    if tally is None:
        return []
    try:
        ratings = fit_ratings(tally).ratings()
    except RingriftError as error:
        logger.warning("cannot compute the ratings: %s", error)
        return []
    agents = [tally.agents[rating.agent] for rating in ratings]
    return [
        {
            "sha256": agent.sha256,
            "sims": agent.sims,
            "name": agent.name,
            "version": agent.version,
            "elo": round(rating.elo, 2),
            "se": round(rating.se, 2),
            "margin": round(rating.confidence_half_width, 2),
            "games": rating.games,
            "wins": rating.wins,
            "link": rating.link.value,
        }
        for rating, agent in zip(ratings, agents, strict=True)
        if agent.uses_default_search(search)
    ]


def _read_recent_matches(folder: Path, bytes_max: int) -> Iterator[StoredMatch]:
    """The latest matches, without those that are damaged or were played by other rules."""
    for path in _recent_match_files(folder, bytes_max):
        try:
            yield read_match(path)
        except StorageError as error:
            logger.warning("the ratings leave out a match: %s", error)


def _recent_match_files(folder: Path, bytes_max: int) -> Iterator[Path]:
    try:
        files = [(path.stat().st_mtime_ns, path.name, path.stat().st_size) for path in list_rated_files(folder)]
    except OSError as error:
        raise StorageError(f"{folder}: cannot be listed: {error.strerror}") from error
    bytes_left = bytes_max
    for _, name, size in sorted(files, reverse=True):
        bytes_left -= size
        if bytes_left < 0:
            return
        yield folder / name
