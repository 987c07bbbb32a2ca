"""Settings for a test, written as plain data."""

from collections.abc import Mapping

from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME


def build_settings(*games: str, **sections: Mapping[str, object]) -> Settings:
    """Settings of some games, sections as plain data."""
    return Settings.model_validate({"games": games or (GAME,), **sections})
