"""Folders by the names that settings give them."""

from pathlib import Path
from unicodedata import normalize

import pytest

from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import load_settings


def test_a_folder_whose_name_is_not_utf_8_is_refused_in_one_line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    folder = tmp_path / "m\udcfcll"
    with pytest.raises(ConfigError, match=r"node\.data_dir is .*m\\udcfcll' is not UTF-8; rename it") as raised:
        load_settings(overrides={"node.data_dir": str(folder)}, environment={})
    assert str(raised.value).isprintable()
    folder.mkdir()
    monkeypatch.chdir(folder)
    with pytest.raises(ConfigError, match=r"^node\.data_dir: the name .* is not UTF-8"):
        load_settings(environment={})


def test_accents_of_macos_name_the_folder_that_is_there(tmp_path: Path):
    composed, apart = tmp_path / "m\u00fcll", tmp_path / "mu\u0308ll"
    assert normalize("NFC", str(apart)) == str(composed)

    def meant(path: Path) -> Path:
        return load_settings(overrides={"node.data_dir": str(path)}, environment={}).settings.node.data_dir

    assert meant(apart / "new") == composed / "new"
    composed.mkdir()
    assert meant(apart) == composed
    apart.mkdir()
    assert (meant(apart), meant(composed)) == (apart, composed)
    assert meant(apart / "u\u0308") == apart / "\u00fc"


def test_a_name_longer_than_a_path_is_refused_at_once():
    with pytest.raises(ConfigError, match=r"use a folder$"):
        load_settings(overrides={"node.data_dir": "\u00fc/" * 100_000}, environment={})
