"""Settings from arbitrary files: understood or refused in a line per error; the last source that speaks is believed."""

from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import LoadedSettings, load_settings
from ringrift_core.config.settings_catalog import all_sections, all_settings, get_setting
from tests.property import SCALE

LAYERS = ("default", "file", "variable", "command line")
SCALARS = st.one_of(st.none(), st.booleans(), st.integers(), st.floats(), st.text(max_size=8))
VALUES = st.recursive(
    SCALARS, lambda it: st.lists(it, max_size=3) | st.dictionaries(st.text(max_size=8), it, max_size=3), max_leaves=6
)
PATHS = st.sampled_from([*all_settings(), *all_sections(), "slurm", "nothing"])
# pieces of which files are made that are nearly YAML settings
PIECES = st.sampled_from([
    "training:", "steps: ", "games: [hex8_2p]", "\n", "\n  ", "- ", "? ", "!!int ", "&a ", "*a", "{", "}", "[", "]",
    "'", '"', "#", "|", ">", "1e3", "0x", "1:30", ".nan", "<<: ", "---", "...", "%YAML 1.1", "\t", "\ufeff",
    "\x85", "\u2028", ": ",
])  # fmt: skip


def load_file(content: bytes) -> LoadedSettings | None:
    with TemporaryDirectory() as folder:
        path = Path(folder) / "s.yaml"
        path.write_bytes(content)
        try:
            return load_settings(path, environment={})
        except ConfigError as error:
            message = str(error)
    assert all(line.isprintable() and line.startswith(str(path)) for line in message.split("\n"))
    return None


@given(st.one_of(st.binary(max_size=80), st.lists(PIECES, max_size=12).map(lambda it: "".join(it).encode())))
@settings(max_examples=300 * SCALE, deadline=None)
def test_any_bytes_are_settings_or_refused_in_a_line_per_error(content: bytes):
    load_file(content)


@given(st.dictionaries(PATHS, VALUES, max_size=3))
@settings(max_examples=150 * SCALE, deadline=None)
def test_any_values_are_settings_that_load_again_or_refused_in_a_line_per_error(tree):
    loaded = load_file(yaml.safe_dump(tree).encode())
    if loaded is not None:
        meant: dict[str, Any] = {path: get_setting(loaded.settings, path) for path in tree if path in all_settings()}
        assert all(value == tree[path] for path, value in meant.items() if isinstance(tree[path], int | float))
        assert load_settings(overrides=meant, environment={}).settings == loaded.settings


@given(st.sets(st.sampled_from(LAYERS[1:])), st.booleans())
@settings(max_examples=40, deadline=None)
def test_the_last_source_that_speaks_is_believed(speaking, by_profile):
    games = {"file": 61, "variable": 62, "command line": 63}
    with TemporaryDirectory() as folder:
        path = Path(folder) / "s.yaml"
        path.write_text("evaluation: {games: 61}" if "file" in speaking else "")
        loaded = load_settings(
            path,
            profile="demo" if by_profile else None,
            environment={"RINGRIFT_GAUNTLET_GAMES": "62"} if "variable" in speaking else {},
            overrides={"evaluation.games": 63} if "command line" in speaking else {},
        )
    believed = max(speaking, key=LAYERS.index, default="default")
    sources = {"file": f"{path}:1", "variable": "RINGRIFT_GAUNTLET_GAMES"}
    assert loaded.settings.evaluation.games == games.get(believed, 50)
    assert loaded.provenance["evaluation.games"] == sources.get(believed, believed)
